//! Keys of `file` checks.

use super::strings;
use crate::{
    document::{Decoded, TableReader, clip, text},
    problem::ProblemCollector,
};
use lvs_model::CheckKind;

pub(super) fn read(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    if !table.has("path") {
        let what = "needs `path`: the file on each checker, for example \"/run/shop/{server}\"";
        problems.add(table.at, format!("{} of type \"file\" {what}", table.title));
    }
    let path = table.optional("path", text(path), problems);
    Some(CheckKind::File { path: path?.value })
}

fn path(text: &str) -> Decoded<String> {
    let path = strings::file(text)?;
    if path.ends_with(['/', '.']) {
        Err(format!("`{}` is a directory: name a file in it", clip(text)))
    } else {
        Ok(path)
    }
}
