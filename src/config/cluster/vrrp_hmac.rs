//! Parses and writes `[vip.vrrp.auth_hmac]`. Error messages never show a key.

use crate::{
    document::{Decoded, TableReader, clip, integer, text},
    problem::ProblemCollector,
    value::quoted,
};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use lvs_model::{DurationText, VrrpHmac, VrrpHmacMode, VrrpKey};
use std::{
    fmt::{self, Write},
    time::Duration,
};

/// Placeholder for a key in a read-only export.
const HIDDEN: &str = "hidden";
/// keepalived's maximum time window, in seconds.
const MAX_WINDOW_S: u64 = 300;

/// Returns `None` if the table is invalid. The advertisement `interval` determines the default time
/// window.
pub(super) fn read(
    mut table: TableReader<'_>,
    interval: Duration,
    problems: &mut ProblemCollector<'_>,
) -> Option<VrrpHmac> {
    let at = table.at;
    let before = problems.count();
    let keys = table.table("keys", "[vip.vrrp.auth_hmac.keys]", problems);
    let keys = keys.map_or_default(|table| table.each(id, text(key), problems));
    if keys.is_empty() && problems.count() == before {
        problems.add(
            at,
            "[vip.vrrp.auth_hmac] needs `keys`, like { 1 = \"hex:…\" }: generate the digits \
                 with `openssl rand -hex 32`",
        );
    }
    let keys_are_valid = problems.count() == before;
    let active_key = table.optional("active_key", integer::<u8>(1..=255), problems);
    let only = keys.keys().next().copied().filter(|_| keys.len() == 1);
    match &active_key {
        Some(active) if keys_are_valid && !keys.contains_key(&active.value) => {
            problems.add(active.at, format!("`active_key`: `keys` has no key {}", active.value));
        }
        None if keys_are_valid && only.is_none() && !table.has("active_key") => {
            problems.add(at, "[vip.vrrp.auth_hmac] needs `active_key`: the id of the signing key");
        }
        Some(_) | None => {}
    }
    let mode = table.with_default("mode", text(mode), VrrpHmacMode::default(), problems);
    let by_time = table.with_default("anti_replay", text(anti_replay), true, problems);
    let time_window = table.optional("time_window", text(time_window), problems);
    if let (Some(false), Some(window)) = (by_time, &time_window) {
        problems.add(
            window.at,
            "`time_window` has no effect with `anti_replay = \"monotonic\"`: remove one of them",
        );
    }
    table.finish(problems);
    let time_window = time_window.map_or_else(|| default_window(interval), |window| window.value);
    Some(VrrpHmac {
        keys,
        active_key: active_key.map(|active| active.value).or(only)?,
        mode: mode?,
        time_window: by_time?.then_some(time_window),
    })
}

/// Three intervals and at least 5 s, as in keepalived.
fn default_window(interval: Duration) -> Duration {
    Duration::from_secs((interval * 3).as_secs().clamp(5, MAX_WINDOW_S))
}

fn id(text: &str) -> Decoded<u8> {
    let id = text.parse().ok().filter(|id: &u8| *id > 0 && id.to_string() == text);
    id.ok_or_else(|| format!("`{}` is not a key id: use 1 to 255", clip(text)))
}

/// As in keepalived.conf(5): hexadecimal digits after `hex:`, otherwise the text itself.
fn key(text: &str) -> Decoded<VrrpKey> {
    let bytes = match text.strip_prefix("hex:") {
        Some(digits) => HEXLOWER_PERMISSIVE
            .decode(digits.as_bytes())
            .map_err(|_| "`hex:` must be followed by pairs of hex digits")?,
        None if text == HIDDEN => {
            return Err(
                "this is a placeholder from a read-only export: put the real key here".to_owned()
            );
        }
        None if text.starts_with("file:") => {
            return Err("`file:` is not supported: put the key itself here".to_owned());
        }
        None => text.as_bytes().to_vec(),
    };
    let length = bytes.len();
    let limits = VrrpKey::BYTES;
    VrrpKey::new(bytes).ok_or_else(|| {
        format!(
            "the key has {length} bytes: use {} to {}; `openssl rand -hex 32` generates digits \
             for \"hex:…\"",
            limits.start(),
            limits.end()
        )
    })
}

fn mode(text: &str) -> Decoded<VrrpHmacMode> {
    let all = [VrrpHmacMode::ReceiveOnly, VrrpHmacMode::Permissive, VrrpHmacMode::Enforce];
    let found = all.into_iter().find(|mode| mode.to_string() == text);
    found.ok_or_else(|| {
        format!("`{}` is not a mode: use receive-only, permissive or enforce", clip(text))
    })
}

/// Returns true for time-based replay protection.
fn anti_replay(text: &str) -> Decoded<bool> {
    match text {
        "time" => Ok(true),
        "monotonic" => Ok(false),
        other => {
            Err(format!("`{}` is not an anti-replay method: use time or monotonic", clip(other)))
        }
    }
}

fn time_window(text: &str) -> Decoded<Duration> {
    let DurationText(window) = clip(text).parse()?;
    let fits = (1..=MAX_WINDOW_S).contains(&window.as_secs()) && window.subsec_nanos() == 0;
    fits.then_some(window).ok_or_else(|| {
        format!(
            "{} is not a valid time window: use whole seconds from 1s to {MAX_WINDOW_S}s",
            clip(text)
        )
    })
}

pub(super) fn write(out: &mut String, hmac: &VrrpHmac, interval: Duration) -> fmt::Result {
    let VrrpHmac { keys, active_key, mode, time_window } = hmac;
    let text = |key: &VrrpKey| {
        key.expose()
            .map_or_else(|| HIDDEN.to_owned(), |bytes| format!("hex:{}", HEXLOWER.encode(bytes)))
    };
    let keys: Vec<String> =
        keys.iter().map(|(id, key)| format!("{id} = {}", quoted(&text(key)))).collect();
    writeln!(
        out,
        "\n  [vip.vrrp.auth_hmac]\n  keys = {{ {} }}\n  active_key = {active_key}",
        keys.join(", ")
    )?;
    if *mode != VrrpHmacMode::default() {
        writeln!(out, "  mode = {}", quoted(&mode.to_string()))?;
    }
    match time_window {
        None => writeln!(out, "  anti_replay = \"monotonic\""),
        Some(window) if *window == default_window(interval) => Ok(()),
        Some(window) => {
            writeln!(out, "  time_window = {}", quoted(&DurationText(*window).to_string()))
        }
    }
}
