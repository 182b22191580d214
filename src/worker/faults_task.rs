//! Posts the faults of the worker process, which outlast its member.

use lvs_base::build_info;
use lvs_host::ConditionBoard;
use lvs_model::{Code, Fault, Subject};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

const WORKER: &str = "worker";
pub const RELOAD: &str = "reload";
/// The sources on the board that do not belong to the member.
pub const LASTING_SOURCES: [&str; 2] = [WORKER, RELOAD];

/// The inputs from which the faults follow.
pub struct WorkerFaults {
    pub board: ConditionBoard,
    /// The version of the guard that started this worker.
    pub guard_version: String,
    /// The reason why the `[http]` listener does not work, if any.
    pub http_problem: watch::Receiver<Option<String>>,
    /// True while an administrator has withdrawn this node.
    pub withdrawn: watch::Receiver<bool>,
}

impl WorkerFaults {
    pub async fn run(mut self, stop: CancellationToken) {
        loop {
            self.post();
            // All arms are cancel-safe.
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = self.http_problem.changed() => {}
                Ok(()) = self.withdrawn.changed() => {}
            }
        }
    }

    pub fn post(&mut self) {
        let warning =
            |code, message: &str, fix| Fault::warning(code, Subject::ThisNode, message, fix);
        let mut faults = Vec::new();
        let guard = &self.guard_version;
        let program = build_info::version();
        if guard != program {
            let message =
                format!("the guard process runs version {guard}, but the worker runs {program}");
            let fix = "run `lvs-agent restart` on that node";
            faults.push(warning(Code::GuardOutdated, &message, fix));
        }
        if let Some(error) = &*self.http_problem.borrow_and_update() {
            let message = format!("the [http] listener has failed: {error}");
            let fix = "see [http] in agent.toml of that node";
            faults.push(warning(Code::HttpListenerFailed, &message, fix));
        }
        if *self.withdrawn.borrow_and_update() {
            let fix = "`systemctl restart lvs-agent` (or a reboot) puts it back in service";
            faults.push(warning(Code::NodeWithdrawn, "withdrawn", fix));
        }
        self.board.set(WORKER, faults);
    }
}
