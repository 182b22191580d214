//! Hints for misplaced tables, and the valid port range.

pub(super) const PORTS: std::ops::RangeInclusive<i64> = 1..=65535;

/// Hints for tables that appear under the wrong parent.
pub(super) const MISPLACED_TABLE_HINTS: [(&str, &str); 13] = [
    ("check", "did you mean [service.check], below its [[service]]?"),
    ("defaults", "did you mean the top-level [defaults]?"),
    ("ipvs", "did you mean the top-level [ipvs]?"),
    ("persistence", "did you mean [service.persistence], below its [[service]]?"),
    ("placement", "did you mean the top-level [placement]?"),
    ("pool", "did you mean the top-level [[pool]]?"),
    ("route", "did you mean [[vip.route]], below its [[vip]]?"),
    ("rule", "did you mean [[vip.rule]], below its [[vip]]?"),
    ("server", "did you mean [[service.server]], below its [[service]]?"),
    ("service", "did you mean the top-level [[service]]?"),
    ("sync", "did you mean `sync` in [ipvs], for connection sync?"),
    ("vip", "did you mean the top-level [[vip]]?"),
    ("vrrp", "did you mean [vip.vrrp], below its [[vip]]?"),
];
