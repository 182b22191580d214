//! Parses the texts of passwd(5) and group(5).
//!
//! libc would load NSS modules (nsswitch.conf(5)) into a privileged process, would block on them at
//! boot, and crashes on them in a static binary.

/// A valid line of passwd(5).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct User<'a> {
    pub name: &'a str,
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
}

/// Lists the users in the file's order. Malformed lines are skipped.
pub fn users(passwd: &str) -> impl Iterator<Item = User<'_>> {
    entries(passwd).filter_map(|[name, _, uid, gid]| {
        (!name.is_empty()).then_some(User { name, uid: parse_id(uid)?, gid: parse_id(gid)? })
    })
}

/// The ID of the first valid group with this name, as libc finds it.
pub fn group_id(groups: &str, name: &str) -> Option<u32> {
    entries(groups).filter(|[listed, ..]| *listed == name).find_map(|[_, _, gid, _]| parse_id(gid))
}

/// Parses the ID of a user or group. -1 is none: it tells setresuid(2) to keep the current ID.
pub fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id != u32::MAX)
}

/// The first fields of every line: name, password, ID, and a user's primary group or a group's
/// members. Missing fields are empty.
pub(crate) fn entries(text: &str) -> impl Iterator<Item = [&str; 4]> {
    text.lines().map(|line| {
        let mut fields = line.split(':');
        std::array::from_fn(|_| fields.next().unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_users_and_minus_one_are_skipped() {
        let passwd = "broken\n:x:5:5::/:\nshort:x:997\nu:x:4294967295:4::/:\ng:x:4:4294967295::/:\n\
                      n:x:-1:4::/:\nweb:x:997:996::/:\n";
        assert_eq!(users(passwd).collect::<Vec<_>>(), [User { name: "web", uid: 997, gid: 996 }]);
    }

    #[test]
    fn group_needs_its_whole_name_and_a_valid_id() {
        let groups = "root:x:0:\nnagios-old:x:7:nagios\nbroken\nnagios:x:112:ann,bob\n\
                      minus:x:4294967295:\n";
        assert_eq!(
            ["nagios", "root", "ann", "broken", "minus"].map(|name| group_id(groups, name)),
            [Some(112), Some(0), None, None, None]
        );
    }
}
