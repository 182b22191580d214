//! Decides which sd_notify(3) notifications to send to the service manager.

use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, Ownership};
use std::time::Duration;

/// VIP groups listed by name in the status line.
const NAMED: usize = 8;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Word {
    /// The worker serves the admin API.
    Ready,
    /// The status line for `systemctl status`.
    Status(String),
    /// A watchdog ping.
    Alive,
}

/// A snapshot of the guard's state.
#[derive(Clone, Copy, Debug)]
pub struct Standing<'a> {
    /// True once any worker has responded.
    pub served: bool,
    /// True if the worker is alive or may still recover; see `Supervisor::is_worker_alive`.
    pub tended: bool,
    /// True if a worker is running now.
    pub worker: bool,
    /// The binary on disk is incompatible with this guard.
    pub other_build: bool,
    /// An operator withdrew the node.
    pub withdrawn: bool,
    /// Node id and cluster id, if in a cluster.
    pub node: Option<(NodeId, &'a str)>,
    /// The reason why this node cannot start as a member.
    pub not_started: Option<&'a str>,
    pub held: &'a Ownership,
}

/// Tracks what has been sent so far.
#[derive(Clone, Debug)]
pub struct Report {
    every: Option<Duration>,
    next: BootInstant,
    ready: bool,
    status: String,
}

impl Report {
    /// `watchdog_timeout` is the service manager's, if enabled.
    pub fn new(patience: Option<Duration>, now: BootInstant) -> Self {
        Self { every: patience.map(|patience| patience / 2), next: now, ready: false, status: String::new() }
    }

    /// Latest time for the next [`StatusReporter::step`].
    pub fn deadline(&self) -> Option<BootInstant> {
        self.every.map(|_| self.next)
    }

    /// Returns the notifications that are due. Call it from the event loop on every non-routine
    /// turn, so that a stuck loop triggers the watchdog.
    pub fn step(&mut self, standing: Standing<'_>, now: BootInstant) -> Vec<Word> {
        let mut words = Vec::new();
        if standing.served && !self.ready {
            self.ready = true;
            words.push(Word::Ready);
        }
        let status = status(standing);
        if status != self.status {
            self.status.clone_from(&status);
            words.push(Word::Status(status));
        }
        if let Some(every) = self.every
            && now >= self.next
        {
            self.next = now + every;
            words.extend(standing.tended.then_some(Word::Alive));
        }
        words
    }
}

fn status(standing: Standing<'_>) -> String {
    let doing = match (standing.not_started, standing.node) {
        (Some(why), _) => format!("not started: {}", why.replace(char::is_control, " ")),
        (None, Some((id, cluster))) if standing.withdrawn => {
            format!(
                "{id} of cluster {cluster}, withdrawn by an operator: run systemctl restart lvs-agent to return it to service"
            )
        }
        (None, None) => "not in a cluster: waiting for init or join".to_owned(),
        (None, Some((id, cluster))) => format!("{id} of cluster {cluster}, {}", holding(standing.held)),
    };
    match (standing.other_build, standing.worker) {
        (true, _) => format!(
            "{doing}; no worker, because the binary on disk is a different build than the running guard: run systemctl restart lvs-agent"
        ),
        (false, true) => doing,
        (false, false) => format!("{doing}; worker is down, restarting it"),
    }
}

fn holding(ownership: &Ownership) -> String {
    let held = ownership.iter().filter(|(_, holding)| holding.is_held());
    let names: Vec<&str> = held.map(|(vip, _)| vip.as_str()).collect();
    let more = if names.len() > NAMED { ", …" } else { "" };
    match names.len() {
        0 => "no active VIP groups".to_owned(),
        count => format!("active for {count} of {} VIP groups: {}{more}", ownership.len(), names[..count.min(NAMED)].join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Holding;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn standing(ownership: &Ownership) -> Standing<'_> {
        Standing {
            served: true,
            tended: true,
            worker: true,
            other_build: false,
            withdrawn: false,
            node: Some((NodeId(3), "blue")),
            not_started: None,
            held: ownership,
        }
    }

    #[test]
    fn ready_is_sent_once_after_worker_responds() {
        let (none, mut report) = (Ownership::new(), Report::new(None, at(0)));
        let waits = Standing { served: false, node: None, ..standing(&none) };
        assert_eq!(report.step(waits, at(0)), [Word::Status("not in a cluster: waiting for init or join".to_owned())]);
        assert_eq!(report.step(Standing { served: true, ..waits }, at(1)), [Word::Ready]);
        assert_eq!(report.step(Standing { served: true, ..waits }, at(2)), []);
        assert_eq!(report.deadline(), None);
    }

    #[test]
    fn status_is_sent_only_on_change() {
        let held = Holding::Held { epoch: 1, since_unix_ms: 0 };
        let ownership = Ownership::from([("web".parse().unwrap(), held), ("db".parse().unwrap(), Holding::NotHeld)]);
        let mut report = Report::new(None, at(0));
        let told = Word::Status("n3 of cluster blue, active for 1 of 2 VIP groups: web".to_owned());
        assert_eq!(report.step(standing(&ownership), at(0)), [Word::Ready, told]);
        assert_eq!(report.step(standing(&ownership), at(1)), []);
        let told = Word::Status("n3 of cluster blue, active for 1 of 2 VIP groups: web; worker is down, restarting it".to_owned());
        assert_eq!(report.step(Standing { worker: false, ..standing(&ownership) }, at(2)), [told]);
    }

    #[test]
    fn startup_blocker_is_one_line_and_still_ready() {
        let (none, mut report) = (Ownership::new(), Report::new(None, at(0)));
        let waits = Standing { node: None, not_started: Some("waiting for address 10.0.0.11\nREADY=0"), ..standing(&none) };
        let told = Word::Status("not started: waiting for address 10.0.0.11 READY=0".to_owned());
        assert_eq!(report.step(waits, at(0)), [Word::Ready, told]);
        let told = Word::Status("n3 of cluster blue, no active VIP groups".to_owned());
        assert_eq!(report.step(standing(&none), at(1)), [told]);
    }

    #[test]
    fn build_mismatch_is_reported_across_restarts() {
        let none = Ownership::new();
        let other = Standing { other_build: true, ..standing(&none) };
        let mut report = Report::new(None, at(0));
        let told = "n3 of cluster blue, no active VIP groups; no worker, because the binary on disk is a different build than the running guard: run systemctl restart lvs-agent";
        assert_eq!(report.step(other, at(0)), [Word::Ready, Word::Status(told.to_owned())]);
        assert_eq!(report.step(Standing { worker: false, ..other }, at(1)), []);
        assert_eq!(report.step(standing(&none), at(2)), [Word::Status("n3 of cluster blue, no active VIP groups".to_owned())]);
    }

    #[test]
    fn withdrawn_status_names_the_way_back() {
        let none = Ownership::new();
        let told = "n3 of cluster blue, withdrawn by an operator: run systemctl restart lvs-agent to return it to service";
        assert_eq!(status(Standing { withdrawn: true, ..standing(&none) }), told);
    }

    #[test]
    fn long_group_list_is_truncated() {
        let held = Holding::Held { epoch: 1, since_unix_ms: 0 };
        let ownership: Ownership = (0..20).map(|n| (format!("vip{n:02}").parse().unwrap(), held)).collect();
        assert_eq!(holding(&ownership), "active for 20 of 20 VIP groups: vip00, vip01, vip02, vip03, vip04, vip05, vip06, vip07, …");
    }

    #[test]
    fn watchdog_is_pinged_while_worker_is_alive() {
        let none = Ownership::new();
        let mut report = Report::new(Some(Duration::from_secs(10)), at(0));
        let alive = |report: &mut Report, tended, now| {
            report.step(Standing { tended, ..standing(&none) }, at(now)).contains(&Word::Alive)
        };
        assert!(alive(&mut report, true, 0));
        assert_eq!(report.deadline(), Some(at(5)));
        assert!(!alive(&mut report, true, 4));
        assert!(alive(&mut report, true, 5));
        assert!(!alive(&mut report, false, 10));
        // A skipped ping still advances the deadline, so the loop does not spin.
        assert_eq!(report.deadline(), Some(at(15)));
        assert!(alive(&mut report, true, 15));
    }
}
