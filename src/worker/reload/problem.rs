//! The condition for a file that differs from what is in force.

use lvs_api::AdminError;
use lvs_model::{Code, Fault, NodeName, Severity, Subject};
use std::path::Path;

#[derive(Clone, Debug)]
pub enum FileProblemCause {
    /// The file awaits a reload.
    Edited,
    /// The cluster file is unchanged, but the cluster has another configuration.
    Superseded,
    /// The cluster file is an earlier revision, and no revert.
    Outdated,
    Failed(AdminError),
}

pub fn not_loaded(node: &NodeName, file: &Path, cause: &FileProblemCause) -> Fault {
    let reload = "run `lvs-agent reload` there";
    let apply =
        "run `lvs-agent apply` if the file is right, or else update it from `lvs-agent export`";
    let retry = "`lvs-agent reload` there tries again, and shows the details";
    let (severity, state, fix) = match cause {
        FileProblemCause::Edited => {
            (Severity::Info, "has an edit that is not loaded".to_owned(), reload)
        }
        FileProblemCause::Superseded => {
            (Severity::Info, "differs from the cluster's configuration".to_owned(), apply)
        }
        FileProblemCause::Outdated => (
            Severity::Warning,
            "is not in force, because it would undo later changes".to_owned(),
            apply,
        ),
        // Every member and reader sees this, and a parser's message may quote a secret.
        FileProblemCause::Failed(AdminError::InvalidFile(problems)) => {
            let place = match problems.list.first() {
                Some(first) => format!(" at {}:{}:{}", first.file, first.line, first.column),
                None => String::new(),
            };
            (Severity::Warning, format!("is not loaded, because of an error{place}"), retry)
        }
        FileProblemCause::Failed(error) => {
            (Severity::Warning, format!("is not loaded ({error})"), retry)
        }
    };
    let message = format!("{} on {node} {state}", file.display());
    Fault::new(severity, Code::FileNotLoaded, Subject::Node(node.clone()), message, fix)
}
