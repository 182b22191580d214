//! Runs the table of docs/internals/revisions.md: every command in every state of a change.

use super::{STEP, WEB, exit};
use crate::Exit;
use lvs_api::{
    AdminListener, Change, PendingPart,
    fake::{Fake, SocketDir},
};
use lvs_base::io::test_clock;
use lvs_model::state::{
    ChangeNote, ChangeSource, ClusterState, Command, HISTORY_LEVEL, Revise, RuleSet,
};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// An agent at revision 1, with the files `eth0`, `eth1` and `eth2`, of which it runs the first.
struct Agent {
    dir: SocketDir,
    fake: Arc<Fake>,
    first: RuleSet,
}

impl Agent {
    async fn start(name: &str) -> Self {
        let dir = SocketDir::new(name);
        let fake = Arc::new(Fake::default());
        let listener = AdminListener::bind(&dir.socket()).unwrap();
        tokio::spawn(lvs_api::serve(listener, fake.clone(), CancellationToken::new()));
        for file in ["eth0", "eth1", "eth2"] {
            std::fs::write(dir.socket().with_file_name(file), WEB.replace("eth0", file)).unwrap();
        }
        let mut agent = Self { dir, fake, first: RuleSet::default() };
        assert_eq!(agent.run("apply ./eth0").await, Exit::Ok);
        agent.first = RuleSet::clone(&agent.fake.rules.lock().unwrap().1);
        agent
    }

    async fn run(&self, line: &str) -> Exit {
        let folder = self.dir.socket().with_file_name("").display().to_string();
        exit(&self.dir, &line.replace("./", &folder)).await
    }

    /// Rolls revision 2 back, as the leader does at its deadline.
    fn expire(&self) {
        let mut current = self.fake.rules.lock().unwrap();
        let mut revisions = self.fake.revisions.lock().unwrap();
        let mut state = ClusterState { revisions: revisions.clone(), ..ClusterState::default() };
        (state.revision, state.rules) = current.clone();
        let note =
            ChangeNote::automatic(&"d1".parse().unwrap(), ChangeSource::Unconfirmed { to: 1 });
        let revise = Revise::new(2, (&state.rules, &self.first), note, HISTORY_LEVEL).unwrap();
        state.apply(&Command::Revise(revise.into())).unwrap();
        *current = (state.revision, state.rules);
        *revisions = state.revisions;
    }

    /// Makes revision 2, with `eth1`, and brings it into `state`.
    async fn reach(&self, state: &str) {
        if state == "theirs" {
            let mut rules = self.first.clone();
            rules.vips.values_mut().for_each(|group| group.interface = "eth1".to_owned());
            let change = Change {
                guard: Default::default(),
                author: "a colleague".to_owned(),
                source: ChangeSource::File,
                message: None,
                confirm_within: Some(Duration::from_secs(60)),
                drain: None,
            };
            self.fake.revise(&rules, None, change).unwrap();
            return;
        }
        assert_eq!(self.run("apply --confirm-within 1m ./eth1").await, Exit::Ok);
        match state {
            "settled" => assert_eq!(self.run("confirm").await, Exit::Ok),
            "expired" => self.expire(),
            "rejected" => assert_eq!(self.run("rollback").await, Exit::Ok),
            _ => {}
        }
    }

    /// The file that is in force, with `?` if it is pending.
    fn in_force(&self) -> String {
        let rules = self.fake.rules.lock().unwrap().1.clone();
        let mark = self.fake.revisions.lock().unwrap().unconfirmed.map_or("", |_| "?");
        format!("{}{mark}", rules.vips.values().next().unwrap().interface)
    }
}

#[tokio::test(start_paused = true)]
async fn every_command_in_every_state() {
    let _clock = test_clock::step_by(STEP);
    const STATES: [&str; 5] = ["settled", "pending", "theirs", "expired", "rejected"];
    // Each cell has the exit code, and the file that is in force afterwards.
    const TABLE: &str = "\
        apply ./eth2                      | 0 eth2  | 5 eth1? | 5 eth1? | 0 eth2  | 0 eth2
        apply ./eth2 --confirm-within 1m  | 0 eth2? | 5 eth1? | 5 eth1? | 0 eth2? | 0 eth2?
        apply ./eth2 --verify             | 0 eth2  | 5 eth1? | 5 eth1? | 0 eth2  | 0 eth2
        vip set web interface=eth2        | 0 eth2  | 5 eth1? | 5 eth1? | 0 eth2  | 0 eth2
        apply ./eth1                      | 0 eth1  | 0 eth1? | 0 eth1? | 0 eth1  | 0 eth1
        apply ./eth1 --confirm-within 1m  | 0 eth1  | 0 eth1? | 0 eth1? | 0 eth1? | 0 eth1?
        apply ./eth1 --wait               | 0 eth1  | 0 eth1? | 0 eth1? | 0 eth1  | 0 eth1
        apply ./eth1 --verify             | 0 eth1  | 5 eth1? | 5 eth1? | 0 eth1  | 0 eth1
        vip set web interface=eth1        | 0 eth1  | 0 eth1? | 0 eth1? | 0 eth1  | 0 eth1
        plan ./eth1 --exit-code           | 0 eth1  | 0 eth1? | 0 eth1? | 10 eth0 | 10 eth0
        confirm                           | 0 eth1  | 0 eth1  | 5 eth1? | 5 eth0  | 5 eth0
        confirm 2                         | 0 eth1  | 0 eth1  | 0 eth1  | 5 eth0  | 5 eth0
        rollback                          | 0 eth0  | 0 eth0  | 0 eth0  | 5 eth0  | 5 eth0
        rollback 1                        | 0 eth0  | 0 eth0  | 0 eth0  | 0 eth0  | 0 eth0
        rollback 2                        | 0 eth1  | 0 eth1? | 0 eth1? | 0 eth1  | 0 eth1
        rollback 1 --confirm-within 1m    | 0 eth0? | 5 eth1? | 5 eth1? | 0 eth0  | 0 eth0
        upgrade finish                    | 0 eth1  | 0 eth1? | 0 eth1? | 0 eth0  | 0 eth0";
    for (row, text) in TABLE.lines().enumerate() {
        let cells: Vec<_> = text.split('|').map(str::trim).collect();
        let mut found = Vec::new();
        for state in STATES {
            let agent = Agent::start(&format!("standing-{row}-{state}")).await;
            agent.reach(state).await;
            found.push(format!("{} {}", agent.run(cells[0]).await as u8, agent.in_force()));
        }
        assert_eq!(found, cells[1..], "{}", cells[0]);
    }
}

#[tokio::test(start_paused = true)]
async fn rollback_during_a_wait_fails_the_command() {
    let _clock = test_clock::step_by(STEP);
    let agent = Agent::start("standing-wait").await;
    let late = PendingPart { subject: "node r1".to_owned(), why: String::new() };
    agent.fake.pending.lock().unwrap().push(late);
    let expire = async {
        while agent.in_force() != "eth1?" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        agent.expire();
        agent.fake.pending.lock().unwrap().clear();
    };
    let (code, ()) = tokio::join!(agent.run("apply --confirm-within 1m --wait ./eth1"), expire);
    assert_eq!(code, Exit::RolledBack);
}
