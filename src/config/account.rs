//! Decoders for the users that commands, tracks and process checks name.

use super::{
    document::{Decoded, TableReader, clip, integer, text},
    problem::ProblemCollector,
};
use lvs_model::{RunAs, ScriptUser};
use toml::de::DeValue;

/// Longest user name (`LOGIN_NAME_MAX` without the NUL).
const MAX_USER_BYTES: usize = 255;

/// A user name or ID. Its existence is checked when the agent starts.
pub(super) fn script_user(value: &DeValue<'_>) -> Decoded<ScriptUser> {
    const ROOT: &str =
        "scripts cannot run as root: create a dedicated user (useradd --system lvs-check)";
    if let DeValue::Integer(_) = value {
        return match integer(0..=i64::from(u32::MAX - 1))(value)? {
            0 => Err(ROOT.to_owned()),
            id => Ok(ScriptUser::Id(id)),
        };
    }
    text(|name| match name {
        "root" | "0" => Err(ROOT.to_owned()),
        name if !is_account_name(name) => Err(format!("`{}` is not a valid user name", clip(name))),
        name => Ok(ScriptUser::Name(name.to_owned())),
    })(value)
}

pub(super) fn run_as(value: &DeValue<'_>) -> Decoded<RunAs> {
    let is_root = value.as_str().is_some_and(|name| name.trim_matches(' ') == "root")
        || integer::<u32>(0..=0)(value).is_ok();
    if is_root { Ok(RunAs::Root) } else { script_user(value).map(RunAs::User) }
}

/// Reads the `user` of a process check or track.
pub(super) fn process_user(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<String> {
    let user = table.optional("user", run_as, problems)?;
    if table.has("pidfile") {
        problems.add(user.at, "`user` is for a process by name: a `pidfile` needs none");
    }
    Some(match user.value {
        RunAs::Root => "root".to_owned(),
        RunAs::User(account) => account.to_string(),
    })
}

pub(super) fn is_account_name(name: &str) -> bool {
    (1..=MAX_USER_BYTES).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_graphic() && !matches!(c, ':' | '/'))
}
