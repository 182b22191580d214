//! String decoders shared by several check types: names, paths and regular expressions.

use crate::{
    document::{Decoded, Located, TableReader, clip, text},
    problem::ProblemCollector,
};
use lvs_model::check::pattern;

const MAX_NAME_BYTES: usize = 253;
const MAX_QUERY_BYTES: usize = 1024;
const MAX_FILE_BYTES: usize = 1024;
/// Bounds the time for compiling a file's regular expressions.
const MAX_PATTERN_EFFORT: usize = 8192;

/// A value sent within a protocol line, such as a user name.
pub(super) fn name(text: &str) -> Decoded<String> {
    single_line(text, MAX_NAME_BYTES)
}

/// A database query.
pub(super) fn query(text: &str) -> Decoded<String> {
    single_line(text, MAX_QUERY_BYTES)
}

fn single_line(text: &str, max_bytes: usize) -> Decoded<String> {
    if !text.is_empty() && text.len() <= max_bytes && !text.chars().any(char::is_control) {
        return Ok(text.to_owned());
    }
    let shown = text.escape_debug().to_string();
    Err(format!(
        "`{}` cannot be sent: use 1 to {max_bytes} bytes without control characters",
        clip(&shown)
    ))
}

/// A host name, for a `Host` header or SNI.
pub(super) fn host(text: &str) -> Decoded<String> {
    let legal =
        |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_' | ':' | '[' | ']');
    if !text.is_empty() && text.len() <= MAX_NAME_BYTES && text.chars().all(legal) {
        return Ok(text.to_owned());
    }
    Err(format!("`{}` is not a host name", clip(text)))
}

/// An absolute path on each observer.
pub(super) fn file(text: &str) -> Decoded<String> {
    file_on(text, "the checkers")
}

/// An absolute path on other nodes, which `nodes` describes in the error.
pub(super) fn file_on(text: &str, nodes: &str) -> Decoded<String> {
    if text.starts_with('/') && text.len() <= MAX_FILE_BYTES && !text.chars().any(char::is_control)
    {
        return Ok(text.to_owned());
    }
    let shown = text.escape_debug().to_string();
    Err(format!("`{}` is not a file: give its absolute path on {nodes}", clip(&shown)))
}

/// A regular expression. Compiling takes time, so a file pays once for each different one.
pub(super) fn regex(
    table: &mut TableReader<'_>,
    key: &'static str,
    problems: &mut ProblemCollector<'_>,
) -> Option<Located<String>> {
    let written = table.optional(key, text(|text| Ok(text.to_owned())), problems)?;
    if problems.patterns.valid.contains(&written.value) {
        return Some(written);
    }
    // The excess has been reported.
    if problems.patterns.effort > MAX_PATTERN_EFFORT {
        return None;
    }
    let effort = pattern::effort_of_compiling(&written.value);
    problems.patterns.effort += effort.as_ref().unwrap_or(&0);
    if let Err(why) = effort {
        let shown = written.value.escape_debug().to_string();
        problems.add(written.at, format!("`{key}`: `{}`: {why}", clip(&shown)));
        return None;
    }
    if problems.patterns.effort > MAX_PATTERN_EFFORT {
        let excess = format!(
            "too many different regular expressions: {MAX_PATTERN_EFFORT} at most, and fewer if \
             they are long or have long repetitions"
        );
        problems.add(written.at, excess);
        return None;
    }
    problems.patterns.valid.insert(written.value.clone());
    Some(written)
}
