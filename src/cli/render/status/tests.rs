//! Snapshot and width tests for `status`.

use super::*;
use crate::render::text::columns;
use lvs_api::status::{
    Health, ObservationStatus, PoolCounts, Rotation, VerdictStatus, sample, states,
};
use lvs_model::{Condition, Scope, Severity, TrackHealth};

const PLAIN: Palette = Palette { colours: false };
const BRIEF: StatusView = StatusView {
    verbose: false,
    advice: false,
    width: WIDTH,
    palette: PLAIN,
    now_unix_ms: 1_800_000_009_000,
};
const VERBOSE: StatusView = StatusView { verbose: true, advice: true, ..BRIEF };

fn healthy() -> Status {
    let mut healthy = states::healthy();
    let busy = sample::status_with_traffic();
    healthy.services[0].traffic = busy.services[0].traffic;
    for server in &mut healthy.services[0].servers {
        server.traffic = busy.services[0].traffic;
        server.votes = Vec::new();
    }
    healthy.counts.servers_in = 3;
    Status { foreign: Vec::new(), notes: Vec::new(), no_fence: None, ..healthy }
}

fn on_a_small_screen(shown: &Status) -> String {
    let text = status(shown, StatusView { width: 80, ..BRIEF });
    assert!(text.lines().count() < 24 && text.lines().all(|line| columns(line) <= 80), "{text}");
    text
}

fn condition(code: &str, severity: Severity, scope: Scope, subject: &str) -> Condition {
    let message = format!("{code} {subject}");
    let code = code.into();
    let subject = subject.into();
    Condition { code, severity, scope, subject, message, ..sample::status().conditions.remove(0) }
}

#[test]
fn healthy_cluster_fits_a_small_screen() {
    insta::assert_snapshot!(on_a_small_screen(&healthy()));
}

#[test]
fn dead_server_takes_one_line() {
    let mut shown = healthy();
    let lines = on_a_small_screen(&shown).lines().count();
    let mut dead = sample::status().services.remove(0).servers.remove(1);
    dead.votes[1].state = ObservationStatus::Down;
    shown.services[0].servers[1] = dead;
    let text = on_a_small_screen(&shown);
    assert_eq!(text.lines().count(), lines);
    assert!(text.contains("10.0.0.22:80  out: connection refused (2 of 3 checkers)\n"), "{text}");
    shown.services[0].servers[1].votes.iter_mut().for_each(|vote| vote.reason = "no ".repeat(50));
    assert_eq!(on_a_small_screen(&shown).lines().count(), lines);
}

#[test]
fn starting_cluster_says_so_and_gives_no_advice() {
    let mut shown = healthy();
    for server in &mut shown.services[0].servers {
        server.state = Rotation::Out;
        server.verdict = VerdictStatus::Undecided;
        server.why = "waiting for the first health check results".to_owned();
    }
    shown.conditions = vec![
        condition("service_starting", Severity::Info, Scope::Service, "http"),
        condition("vip_not_in_place", Severity::Info, Scope::Vip, "web"),
    ];
    let text = on_a_small_screen(&shown);
    assert!(text.starts_with("STARTING: waiting for the first health checks of http\n\nVIPS\n"));
    shown.conditions.insert(0, condition("service_down", Severity::Critical, Scope::Service, "a"));
    shown.health = Health::Critical;
    assert!(status(&shown, BRIEF).starts_with("CRITICAL: service_down a\n\nPROBLEMS\n"));
}

#[test]
fn effects_stand_below_their_cause() {
    let covered = |code, cause: &str| Condition {
        covered_by: Some(cause.to_owned()),
        ..condition(code, Severity::Warning, Scope::Vip, "web")
    };
    let mut shown = sample::status();
    shown.conditions.extend([covered("orphan", "not listed"), covered("b", "node_unreachable r3")]);
    let expected = "\nPROBLEMS\n  warning: node r3 is unreachable (for 9s): check the machine\n    \
                    also: b web (for 9s)\n  warning: orphan web (for 9s): check the machine\n\n";
    assert!(status(&shown, BRIEF).contains(expected), "{}", status(&shown, BRIEF));
}

#[test]
fn verbose_view_shows_codes_of_faults_effects_and_notes() {
    let mut shown = sample::status();
    for code in ["effect", "effect_of_effect"] {
        let cause = shown.problem_conditions().last().unwrap().clone();
        let covered_by = Some(cause.name());
        shown.conditions.push(Condition { code: code.to_owned(), covered_by, ..cause });
    }
    let brief = status(&shown, BRIEF);
    let verbose = status(&shown, VERBOSE);
    for code in shown.conditions.iter().map(|condition| format!("[{}] ", condition.code)) {
        assert!(verbose.contains(&code) && !brief.contains(&code), "{code}: {verbose}");
    }
}

#[test]
fn internals_and_advice_are_shown_on_request() {
    let brief = status(&sample::status(), BRIEF);
    let verbose = status(&sample::status(), VERBOSE);
    for part in ["term 3", "gossip key", "r1 (third voter)", "epoch 4", "quorum depends on real"] {
        assert!(verbose.contains(part) && !brief.contains(part), "{part}");
    }
}

#[test]
fn degraded_cluster() {
    insta::assert_snapshot!(status(&sample::status(), BRIEF));
}

#[test]
fn long_names_fit_the_terminal() {
    let text = status(&sample::status_with_long_names(), BRIEF);
    for line in text.lines().chain(status(&sample::status_with_long_names(), VERBOSE).lines()) {
        let is_one_name = !line.trim().contains(' ') && line.contains('/');
        assert!(columns(line) <= WIDTH || is_one_name, "{} columns: {line}", columns(line));
    }
    insta::assert_snapshot!(text);
}

#[test]
fn zones_and_key_rotation() {
    let mut sample = sample::status();
    for (node, zone) in sample.nodes.iter_mut().zip(["rack-a", "rack-b", "rack-a"]) {
        node.zone = Some(zone.parse().unwrap());
    }
    let security = &mut sample.cluster.as_mut().unwrap().security;
    security.other_keys = vec![lvs_model::KeyId(2)];
    security.other_authorities = vec![lvs_model::Fingerprint([0xb2; 32])];
    security.rotating = Some("gossip key k2 is being distributed".to_owned());
    sample.services.clear();
    sample.vips.clear();
    insta::assert_snapshot!(status(&sample, VERBOSE));
    sample.cluster.as_mut().unwrap().security.authority = None;
    assert!(status(&sample, VERBOSE).contains("external CA"));
}

#[test]
fn colours_change_no_text() {
    for sample in [sample::status(), sample::status_with_long_names()] {
        let coloured =
            status(&sample, StatusView { palette: Palette { colours: true }, ..VERBOSE });
        assert!(coloured.contains("\x1b[31mout\x1b[0m"));
        let mut bare = coloured;
        for code in ["0", "1", "2", "31", "32", "33"] {
            bare = bare.replace(&format!("\x1b[{code}m"), "");
        }
        let strip_ends =
            |text: &str| text.lines().map(str::trim_end).collect::<Vec<_>>().join("\n");
        assert_eq!(strip_ends(&bare), strip_ends(&status(&sample, VERBOSE)));
    }
}

#[test]
fn vip_only_cluster_shows_tracks_and_no_ipvs() {
    let mut shown = sample::status();
    (shown.services, shown.counts) = Default::default();
    let track = lvs_model::TrackReport {
        no_answer: false,
        state: TrackHealth::Passing,
        weight: Some(2),
        priority_change: 2,
        selects_role: false,
        vips: [].into(),
        unsteady: false,
        last_test: None,
    };
    shown.nodes[0].tracks.insert("proxy".parse().unwrap(), track);
    let text = status(&shown, VERBOSE);
    let has_row =
        text.lines().any(|line| line.split_whitespace().eq(["proxy", "d1", "passing", "+2"]));
    assert!(has_row && !shown.foreign.is_empty() && !text.contains("IPVS"), "{text}");
}

#[test]
fn status_outside_a_cluster_gives_the_next_step() {
    let text = status(&Status::not_in_cluster("d9".parse().unwrap()), VERBOSE);
    let expected = format!(
        "UNKNOWN: not in a cluster\nno cluster, as seen by d9, lvs-agent {}\n\n\
         PROBLEMS\n  warning: [not_in_cluster] not in a cluster\n    run `lvs-agent init`, or \
         `lvs-agent join SEED --token TOKEN`\n",
        lvs_base::build_info::version()
    );
    assert_eq!(text, expected);
}

#[test]
fn failed_start_differs_from_no_cluster() {
    let why = lvs_api::AdminError::NotStarted("set `node = \"d1\"` in agent.toml".to_owned());
    let text = status(&Status::without_member("d9".parse().unwrap(), &why), VERBOSE);
    let expected = format!(
        "UNKNOWN: this node has not started: set `node = \"d1\"` in agent.toml\n\
         NOT STARTED, as seen by d9, lvs-agent {}\n\nPROBLEMS\n  critical: [member_not_started] \
         this node has not started: set `node = \"d1\"` in agent.toml\n    the agent keeps \
         retrying; see `journalctl -u lvs-agent`\n",
        lvs_base::build_info::version()
    );
    assert_eq!(text, expected);
}

#[test]
fn lost_quorum_and_vip_conflicts_stand_out() {
    let mut sample = sample::status();
    let cluster = sample.cluster.as_mut().unwrap();
    cluster.quorum = false;
    cluster.leader = None;
    let vip = &mut sample.vips[0];
    vip.holder = None;
    vip.epoch = None;
    vip.held_ms = None;
    vip.holders = ["d1", "d2"].map(|name| name.parse().unwrap()).to_vec();
    vip.why_unheld = Some("d1: no interface eth9; d2: unreachable".to_owned());
    let text = status(&sample, VERBOSE);
    for part in [
        "NO QUORUM",
        "leader none",
        "web  none",
        "no active director: d1: no interface eth9; d2: unreachable",
        "several nodes claim to be active: d1, d2",
    ] {
        assert!(text.contains(part), "{part} is missing in\n{text}");
    }
}

#[test]
fn a_probe_result_cannot_move_the_cursor() {
    let mut sample = sample::status();
    sample.services[0].servers[1].why = "\x1b[2J\nall is well".to_owned();
    let text = status(&sample, VERBOSE);
    assert!(!text.contains('\x1b') && text.contains("out: ?[2J?all is well"), "{text}");
}

#[test]
fn large_cluster_shows_only_affected_services() {
    let mut sample = sample::status();
    sample.counts = PoolCounts { services: 65536, servers: 262_144, servers_in: 262_140 };
    let mut healthy = sample.services[0].clone();
    healthy.name = "well".parse().unwrap();
    healthy.servers.iter_mut().for_each(|server| server.state = Rotation::In);
    sample.services.push(healthy.clone());
    let mut wide = sample.services[0].clone();
    wide.name = "wide".parse().unwrap();
    wide.servers = vec![wide.servers[1].clone(); services::SHOWN_SERVERS];
    sample.services.push(wide);
    let text = status(&sample, VERBOSE);
    let shown: Vec<&str> = text.lines().filter(|line| line.starts_with("SERVICE")).collect();
    assert_eq!(shown, ["SERVICE http: tcp port 80 on web (10.0.0.100), wlc, dr", "SERVICES"]);
    let summary = "  65536 services, 262140 of 262144 servers in rotation; 1 more have servers out";
    assert!(text.contains(summary), "{text}");
    // A requested service is shown even if it is healthy.
    sample.services = vec![healthy];
    assert!(status(&sample, VERBOSE).contains("SERVICE well: "));
}

#[test]
fn traffic_is_shown_for_groups_services_and_servers() {
    let mut busy = sample::status_with_traffic();
    busy.traffic[0].counters_frozen = true;
    insta::assert_snapshot!(status(&busy, VERBOSE));
}
