//! Keys of `script` checks.

use super::secret::{SecretSource, inline_or_file};
use crate::{
    document::{Decoded, List, TableReader, boolean, parsed},
    problem::ProblemCollector,
};
use lvs_model::{
    CheckKind, ScriptName,
    check::{MAX_ARG_BYTES, MAX_ARGS, is_script_arg, secret_file::SecretFile},
};
use std::collections::BTreeMap;

pub(super) fn read(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    if !table.has("script") {
        problems.add(table.at, format!("{} of type \"script\" needs `script`", table.title));
    }
    let script = table.optional("script", parsed::<ScriptName>, problems);
    let args = table.list("args", inline_or_file(arg), problems);
    let (args, arg_files) = split_args(args, problems);
    let dynamic_weight = table.with_default("dynamic_weight", boolean, false, problems);
    Some(CheckKind::Script {
        script: script?.value,
        args,
        dynamic_weight: dynamic_weight?,
        arg_files,
    })
}

fn split_args(
    listed: Option<List<SecretSource<String>>>,
    problems: &mut ProblemCollector<'_>,
) -> (Vec<String>, BTreeMap<usize, SecretFile>) {
    let mut args = Vec::new();
    let mut files = BTreeMap::new();
    let Some(listed) = listed else { return (args, files) };
    if listed.items.len() > MAX_ARGS {
        problems.add(listed.at, format!("`args`: at most {MAX_ARGS}"));
    }
    for arg in listed.items {
        match arg.value {
            SecretSource::Inline(text) => args.push(text),
            SecretSource::File(file) => {
                files.insert(args.len(), file);
                args.push(String::new());
            }
        }
    }
    (args, files)
}

fn arg(text: &str) -> Decoded<String> {
    if is_script_arg(text) {
        return Ok(text.to_owned());
    }
    Err(format!("an argument has at most {MAX_ARG_BYTES} bytes and no control characters"))
}
