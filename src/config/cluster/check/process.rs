//! Keys of `process` checks.

use super::strings;
use crate::{
    account::process_user,
    document::{Decoded, TableReader, clip, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::{CheckKind, check::process::ProcessCheck};

pub(super) fn read(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    let has_name = table.has("name");
    let has_pidfile = table.has("pidfile");
    let by_name = table.optional("name", text(value::process_name), problems);
    let by_file = table.optional("pidfile", text(pidfile), problems);
    let user = process_user(table, problems);
    if has_name == has_pidfile {
        let what =
            "needs `name`, for example \"nginx\", or `pidfile`, for example \"/run/nginx.pid\"";
        let both = if has_name { ", but not both" } else { "" };
        problems.add(table.at, format!("{} of type \"process\" {what}{both}", table.title));
        return None;
    }
    let by_name = by_name.map(|name| ProcessCheck::named(name.value, user));
    by_name.or(by_file.map(|path| ProcessCheck::Pidfile(path.value))).map(CheckKind::Process)
}

fn pidfile(text: &str) -> Decoded<String> {
    let path = strings::file_on(text, "the servers")?;
    if path.ends_with('/') {
        Err(format!("`{}` is a directory: name a file in it", clip(text)))
    } else {
        Ok(path)
    }
}
