//! Notices that a member's data directory was emptied. The Raft log stays open, so changes still
//! succeed, and are lost with the next restart.

use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use lvs_model::{Code, Problem, Severity, Subject};
use std::{path::PathBuf, time::Duration};

#[derive(Debug, thiserror::Error)]
#[error("this node would lose its state at a restart: the files in {} were deleted", .0.display())]
pub(super) struct DataDeleted(PathBuf);

impl Problem for DataDeleted {
    fn code(&self) -> Code {
        Code::DataDeleted
    }

    fn severity(&self) -> Severity {
        Severity::Critical
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        "save the configuration with `lvs-agent export` first; then let this node join again with a \
         new token"
            .to_owned()
    }
}

#[derive(Default)]
pub(super) struct DataDir {
    /// A node that is joining has no identity file yet.
    has_existed: bool,
}

impl Monitor for DataDir {
    type Problem = DataDeleted;
    const PERIOD: Option<Duration> = Some(Duration::from_secs(10));
    const FOLLOWS: &[Fact] = &[];

    fn applies(_: &Facts) -> bool {
        true
    }

    fn needs(&self, _: &Facts, _: &Readings) -> Vec<Reading> {
        vec![Reading::IdentityFile]
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<DataDeleted> {
        self.has_existed |= readings.has_identity_file == Some(true);
        let is_deleted = self.has_existed && readings.has_identity_file == Some(false);
        Vec::from_iter(is_deleted.then(|| DataDeleted(facts.config.data_dir.clone())))
    }
}
