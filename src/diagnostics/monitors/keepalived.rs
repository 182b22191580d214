//! Reports a keepalived that runs again after a takeover, as when configuration management starts
//! it. Clients notice nothing until a VIP moves, and keepalived takes it back.

use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use lvs_kernel::io::replaced_keepalived;
use lvs_model::{Code, Fault, Subject};
use std::{path::Path, time::Duration};

fn runs_again(data_dir: &Path) -> Fault {
    Fault::warning(
        Code::KernelContested,
        Subject::ThisNode,
        "connections may fail when a VIP moves: keepalived runs again after the takeover",
        format!(
            "remove it from configuration management, and stop it; if it now serves other \
             addresses, delete {}",
            replaced_keepalived::path(data_dir).display()
        ),
    )
}

#[derive(Default)]
pub(super) struct ReplacedKeepalived;

impl Monitor for ReplacedKeepalived {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(10));
    const FOLLOWS: &[Fact] = &[Fact::State];

    fn applies(facts: &Facts) -> bool {
        facts.is_director()
    }

    fn needs(&self, _: &Facts, _: &Readings) -> Vec<Reading> {
        vec![Reading::Keepalived]
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        Vec::from_iter(readings.keepalived_runs_again.then(|| runs_again(&facts.config.data_dir)))
    }
}
