//! Plays random histories of three databases and two directors, against a model of the rule.

use super::*;
use RoleAnswer::{Claims, Standby};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::collections::BTreeSet;

const NAMES: [&str; 3] = ["a", "b", "c"];
const DOWN: RoleAnswer = RoleAnswer::None;
const DETECTION_TIME: Duration = Duration::from_secs(3);

fn role() -> RoleOf {
    RoleOf::Group("db".parse().unwrap())
}

struct Director {
    primaries: Primaries,
    /// On disk, so they outlast a restart.
    records: RoleRecords,
}

/// One director is active. Each has heard the other whenever it acts.
struct Site {
    directors: [Director; 2],
    active: usize,
    is_conclusive: bool,
    now: BootInstant,
}

impl Site {
    fn new() -> Self {
        let now = BootInstant::default();
        let director = || Director { primaries: Primaries::new(now), records: RoleRecords::new() };
        Self { directors: [director(), director()], active: 0, is_conclusive: true, now }
    }

    fn record(&self) -> RoleRecord {
        self.directors[self.active].records.get(&role()).cloned().unwrap_or_default()
    }

    /// Lets a second pass, and returns the server that gets clients.
    fn second(&mut self, answers: [RoleAnswer; 3]) -> Option<usize> {
        self.now = self.now + Duration::from_secs(1);
        for nth in [self.active, 1 - self.active] {
            let contender = |(name, answer): (&str, _)| Contender {
                name: name.to_owned(),
                answer,
                is_in_service: true,
            };
            let contest = Contest {
                role: role(),
                contenders: NAMES.into_iter().zip(answers).map(contender).collect(),
                author: if nth == self.active { Author::Everything } else { Author::Nothing },
                is_conclusive: self.is_conclusive,
                detection_time: DETECTION_TIME,
            };
            let heard = self.directors[1 - nth].records.clone();
            let Director { primaries, records } = &mut self.directors[nth];
            primaries.step(records, &heard, &[contest], self.now);
        }
        let record = self.record();
        (0..3).find(|nth| answers[*nth] == Claims && record.primary() == Some(NAMES[*nth]))
    }

    fn play(&mut self, seconds: &[[RoleAnswer; 3]]) -> Vec<Option<usize>> {
        seconds.iter().map(|answers| self.second(*answers)).collect()
    }
}

/// The rule as the manual words it, applied to the whole history of answers and of served clients.
#[derive(Default)]
struct Model {
    served_last: Option<usize>,
    were_standbys: BTreeSet<usize>,
    /// Standbys that have been down since they last answered as such.
    stopped: BTreeSet<usize>,
    stale: BTreeSet<usize>,
    /// The seconds for which each has claimed the role beside the primary, as one director saw it.
    beside: [u64; 3],
}

impl Model {
    fn judge(&mut self, answers: [RoleAnswer; 3], served: Option<usize>, seed: u64) {
        let primary_works = self.served_last.is_some_and(|last| answers[last] == Claims);
        for (nth, answer) in answers.into_iter().enumerate() {
            if answer == Standby {
                self.stale.remove(&nth);
                self.stopped.remove(&nth);
                self.were_standbys.insert(nth);
            } else if answer == DOWN {
                self.stopped.insert(nth);
            } else if primary_works && self.stopped.contains(&nth) {
                self.were_standbys.remove(&nth);
            }
        }
        self.stopped.retain(|nth| self.were_standbys.contains(nth));
        let able: Vec<usize> =
            (0..3).filter(|nth| answers[*nth] == Claims && !self.stale.contains(nth)).collect();
        match (served, self.served_last) {
            (None, _) => assert_eq!(able, [0; 0], "seed {seed}: a primary is not served"),
            (Some(served), _) if !able.contains(&served) => {
                panic!("seed {seed}: a stale one is served")
            }
            (Some(served), Some(last)) if served != last => {
                assert_ne!(answers[last], Claims, "seed {seed}: clients left a working primary");
                if answers[last] != Standby {
                    self.were_standbys.remove(&last);
                    self.stale.extend(self.were_standbys.contains(&served).then_some(last));
                }
            }
            (Some(_), _) => {}
        }
        self.served_last = served.or(self.served_last);
        self.were_standbys.retain(|nth| Some(*nth) != served);
        for nth in 0..3 {
            let is_beside = served.is_some_and(|served| served != nth)
                && answers[nth] == Claims
                && !self.were_standbys.contains(&nth);
            self.beside[nth] = if is_beside { self.beside[nth] + 1 } else { 0 };
            self.stale.extend((self.beside[nth] > DETECTION_TIME.as_secs()).then_some(nth));
        }
    }
}

#[test]
fn stale_servers_stay_out_and_other_primaries_are_served() {
    let mut kept_out = 0;
    for seed in 0..500 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (mut site, mut model) = (Site::new(), Model::default());
        // Each database's role while it runs, and the seconds until it runs again.
        let mut roles = [Claims, Standby, Standby];
        let mut absent = [0_u32; 3];
        for _ in 0..200 {
            let nth = random.random_range(0..3);
            match random.random_range(0..24) {
                // A stall, and a crash after which it returns as it was.
                0 | 1 => absent[nth] = 2,
                2 | 3 => absent[nth] = random.random_range(5..30),
                4 | 5 => roles[nth] = Claims,
                6 | 7 => roles[nth] = Standby,
                // An agent restarts, perhaps with a lost disk, and the other may take the VIP.
                8 | 9 => {
                    let restarted = &mut site.directors[nth % 2];
                    restarted.primaries = Primaries::new(site.now);
                    restarted.records.retain(|_, _| random.random_bool(0.7));
                    if nth % 2 == site.active {
                        site.active = random.random_range(0..2);
                        model.beside = [0; 3];
                    }
                }
                // The operator overrides on either director.
                10 if model.stale.remove(&nth) => {
                    model.were_standbys.insert(nth);
                    model.beside[nth] = 0;
                    let director = &mut site.directors[random.random_range(0..2)];
                    director.records.get_mut(&role()).unwrap().readmit(NAMES[nth]);
                }
                _ => {}
            }
            let answers = [0, 1, 2].map(|nth| if absent[nth] > 0 { DOWN } else { roles[nth] });
            absent = absent.map(|seconds| seconds.saturating_sub(1));
            let served = site.second(answers);
            model.judge(answers, served, seed);
            kept_out += usize::from(served.is_none() && answers.contains(&Claims));
        }
    }
    assert!(kept_out > 1000, "only {kept_out} seconds had a stale server as the only primary");
}

#[test]
fn standby_that_is_promoted_early_takes_over() {
    let mut site = Site::new();
    site.second([Claims, Standby, DOWN]);
    assert_eq!(site.play(&[[Claims, Claims, DOWN]; 10]), [Some(0); 10]);
    assert_eq!(site.play(&[[DOWN, Claims, DOWN], [Claims, DOWN, DOWN]]), [Some(1), None]);
}

#[test]
fn standby_that_restarts_writable_stays_out() {
    let mut site = Site::new();
    site.play(&[[Claims, Standby, DOWN], [Claims, DOWN, DOWN]]);
    site.play(&[[Claims, Claims, DOWN]; 5]);
    assert_eq!(site.play(&[[DOWN, Claims, DOWN], [Claims, Claims, DOWN]]), [None, Some(0)]);
}

#[test]
fn standby_that_restarts_to_replace_a_dead_primary_takes_over() {
    let mut site = Site::new();
    site.play(&[[Claims, Standby, DOWN], [DOWN, DOWN, DOWN]]);
    assert_eq!(site.play(&[[DOWN, Claims, DOWN], [Claims, DOWN, DOWN]]), [Some(1), None]);
}

#[test]
fn halves_of_a_shared_disk_take_turns() {
    for (is_conclusive, idle) in [(true, DOWN), (false, Standby)] {
        let mut site = Site { is_conclusive, ..Site::new() };
        // The check notices a failure later than the start of the other half.
        let turns = [
            [Claims, idle, DOWN],
            [Claims, Claims, DOWN],
            [DOWN, Claims, DOWN],
            [Claims, DOWN, DOWN],
        ];
        assert_eq!(site.play(&turns), [Some(0), Some(0), Some(1), Some(0)]);
    }
}

#[test]
fn renamed_role_keeps_its_history() {
    let mut site = Site::new();
    site.play(&[[Claims, Standby, DOWN], [DOWN, Claims, DOWN]]);
    for director in &mut site.directors {
        let record = director.records.remove(&role()).unwrap();
        director.records.insert(RoleOf::Group("former".parse().unwrap()), record);
    }
    assert_eq!(site.second([Claims, DOWN, DOWN]), None);
    assert_eq!(site.directors[0].records.len(), 1);
}

#[test]
fn removed_role_remembers_its_stale_server_for_a_rollback() {
    let mut site = Site::new();
    site.play(&[[Claims, Standby, DOWN], [DOWN, Claims, DOWN]]);
    for Director { primaries, records } in &mut site.directors {
        primaries.step(records, &RoleRecords::new(), &[], site.now);
    }
    assert_eq!(site.play(&[[Claims, DOWN, DOWN], [Claims, Claims, DOWN]]), [None, Some(1)]);
}
