//! Finds the scripts and files that this node would deny to a check, without running it.

use super::check_files::{FileContent, refusal};
use crate::script_runner::{messages::SECRET_VARIABLE, reserved::Reserved};
use lvs_config::AgentConfig;
use lvs_model::{
    CheckKind,
    check::{secret_file::SecretFile, steps::Step},
};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Returns each refusal with its remedy. Call `restrict_check_files` first, and expand the path of a
/// `file` check.
pub fn check_refusals(config: &AgentConfig, kind: &CheckKind) -> Vec<String> {
    let mut refusals = Vec::new();
    if let CheckKind::Script { script, args, arg_files, .. } = kind
        && let Some(scripts) = &config.scripts
    {
        let file = scripts.directory.join(script.as_str());
        refusals.extend(Reserved::by(config).admit(script, &file, args).err());
        if let Some(number) = arg_files.keys().next().map(|index| index + 1)
            && ignores_secret_variables(&file)
        {
            refusals.push(format!(
                "{} would get an empty argument in place of a secret file's content: make it read \
                 ${{{SECRET_VARIABLE}{number}:-${{{number}}}}}, which works with both versions",
                file.display()
            ));
        }
    }
    for (path, content) in files(kind) {
        refusals.extend(refusal(&path, content));
    }
    refusals
}

fn ignores_secret_variables(script: &Path) -> bool {
    let name = SECRET_VARIABLE.as_bytes();
    fs::read(script).is_ok_and(|text| !text.windows(name.len()).any(|part| part == name))
}

fn files(kind: &CheckKind) -> Vec<(PathBuf, FileContent)> {
    let secret = |file: &SecretFile| (file.path(), FileContent::Secret);
    let mut files = Vec::new();
    match kind {
        CheckKind::Http(check) => {
            for request in check.requests() {
                files.extend(request.header_files.values().chain(&request.send_file).map(secret));
            }
        }
        CheckKind::Steps(check) => {
            for step in &check.steps {
                if let Step::SendFile(file) = step {
                    files.push(secret(file));
                }
            }
        }
        CheckKind::Protocol(check) => {
            for path in check.password_file.iter().chain(&check.secret_file) {
                files.push((path.into(), FileContent::Secret));
            }
        }
        CheckKind::Script { arg_files, .. } => files.extend(arg_files.values().map(secret)),
        CheckKind::File { path } => files.push((path.into(), FileContent::Number)),
        CheckKind::Tcp | CheckKind::Ping | CheckKind::Dns(_) | CheckKind::Process(_) => {}
    }
    if let Some(tls) = kind.tls() {
        if let Some(path) = &tls.ca {
            files.push((path.into(), FileContent::Certificates));
        }
        if let Some(client) = &tls.client {
            files.push((PathBuf::from(&client.certificate), FileContent::Certificates));
            files.push((PathBuf::from(&client.key), FileContent::Key));
        }
    }
    files
}
