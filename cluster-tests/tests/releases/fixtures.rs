//! Reads the fixtures of released versions, and compares recorded JSON with current output.

use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The folder of every recorded release.
pub fn releases() -> Vec<PathBuf> {
    let releases = list(&lvs_base::io::scratch::repository_root().join("cluster-tests/releases"));
    assert!(releases.len() >= 2, "the fixtures are missing");
    releases
}

/// The only release that runs beside this build, and so the only one with a recorded interface.
pub fn previous_release() -> PathBuf {
    let mut found = releases();
    found.retain(|release| release.join("interface.tsv").exists());
    let [release] = &found[..] else { panic!("one release must have an interface: {found:?}") };
    release.clone()
}

/// The entries of a folder, sorted.
pub fn list(folder: &Path) -> Vec<PathBuf> {
    let entries =
        fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut paths: Vec<PathBuf> =
        entries.map(|entry| entry.expect("a readable folder").path()).collect();
    paths.sort();
    paths
}

/// A file's content, decompressed if its name ends in `.zst`.
pub fn read(path: &Path) -> Vec<u8> {
    let bytes = fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    if is_compressed(path) { zstd::decode_all(&bytes[..]).expect("a zstd file") } else { bytes }
}

pub fn text(path: &Path) -> String {
    String::from_utf8(read(path)).expect("a text file")
}

fn is_compressed(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "zst")
}

/// Copies the files of a folder, decompressing them.
pub fn unpack(folder: &Path, to: &Path) {
    for path in list(folder) {
        let name = if is_compressed(&path) { path.file_stem() } else { path.file_name() };
        fs::write(to.join(name.expect("a file name")), read(&path)).expect("a writable folder");
    }
}

/// One line of `commands.jsonl`.
pub struct Recording {
    /// The command's arguments, exit code and output. They are absent if only a request was
    /// recorded.
    #[allow(dead_code, reason = "only tests/released_commands.rs reads it")]
    pub command: Value,
    /// Its traffic with the agent.
    pub exchanges: Vec<Exchange>,
}

/// An HTTP request and its response.
#[derive(Clone)]
pub struct Exchange {
    /// Method and target, as in `GET /v1/status`.
    pub request: String,
    pub request_body: String,
    pub status: u16,
    pub response_body: String,
}

/// The recorded commands of a release.
pub fn recordings(release: &Path) -> Vec<Recording> {
    let recording = |line: &str| {
        let command: Value = serde_json::from_str(line).expect("a line of JSON");
        let [requests, responses] = ["requests", "responses"]
            .map(|key| http_messages(command[key].as_str().expect("a string")));
        assert_eq!(requests.len(), responses.len());
        let exchanges =
            requests.into_iter().zip(responses).map(|((request, request_body), (status, body))| {
                Exchange {
                    request: request.trim_end_matches(" HTTP/1.1").to_owned(),
                    request_body,
                    status: status
                        .split(' ')
                        .nth(1)
                        .and_then(|code| code.parse().ok())
                        .expect("a status line"),
                    response_body: body,
                }
            });
        let exchanges = exchanges.collect();
        Recording { command, exchanges }
    };
    text(&release.join("commands.jsonl.zst")).lines().map(recording).collect()
}

/// The first line and the body of each message in an HTTP/1.1 stream.
fn http_messages(mut stream: &str) -> Vec<(String, String)> {
    let mut messages = Vec::new();
    while let Some((head, rest)) = stream.split_once("\r\n\r\n") {
        let body;
        (body, stream) = rest.split_at(content_length(head));
        messages.push((head.lines().next().expect("a first line").to_owned(), body.to_owned()));
    }
    messages
}

/// The length of the body that follows an HTTP head.
pub fn content_length(head: &str) -> usize {
    head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0)
}

/// Lists where `current` lacks something that `recorded` has. Extra fields are allowed. `is_same`
/// compares leaf values.
pub fn losses(
    place: &str,
    recorded: &Value,
    current: &Value,
    is_same: fn(&Value, &Value) -> bool,
) -> Vec<String> {
    match (recorded, current) {
        (Value::Object(recorded), Value::Object(current)) => {
            let of_field = |(key, value)| match current.get(key) {
                Some(current_value) => {
                    losses(&format!("{place}.{key}"), value, current_value, is_same)
                }
                None => vec![format!("{place}.{key} is gone")],
            };
            recorded.iter().flat_map(of_field).collect()
        }
        (Value::Array(recorded), Value::Array(current)) if recorded.len() == current.len() => {
            recorded
                .iter()
                .zip(current)
                .flat_map(|(recorded, current)| {
                    losses(&format!("{place}[]"), recorded, current, is_same)
                })
                .collect()
        }
        _ if is_same(recorded, current) => Vec::new(),
        _ => vec![format!("{place} was {recorded} and is {current}")],
    }
}

/// Fails with the list of problems found in a release, if any.
#[track_caller]
pub fn assert_none(release: &Path, mut problems: Vec<String>) {
    problems.sort();
    problems.dedup();
    assert!(
        problems.is_empty(),
        "incompatible with {}:\n{}",
        release.display(),
        problems.join("\n")
    );
}
