//! Tests of the metrics, and of the manual, alerts and dashboard that name them.

use super::{METRICS, render};
use crate::source::{NodeReadings, Scrape, TableLoad};
use lvs_api::status::{BgpDirector, Status, Traffic, VipProbeState, VipProbeStatus, sample};
use lvs_base::io::scratch::repository_root;
use lvs_health::ServiceProbeStats;
use lvs_model::{
    TrackHealth, TrackReport,
    bgp::Route,
    state::fixture::{name, target},
};
use std::{collections::BTreeSet, fs, time::Duration};

/// A scrape of `node` that has every metric that the node can have.
fn scrape(node: &str) -> Scrape {
    let mut status = Status { this: name(node), ..sample::status() };
    let traffic = Some(Traffic { active: 4, connections: 90, ..Traffic::default() });
    let group = &mut status.vips[0];
    group.traffic = [(name("d1"), Traffic { open: 4, ..Traffic::default() })].into();
    group.bgp = vec![BgpDirector {
        evidence: Default::default(),
        node: name("d1"),
        route: Some(Route::LastResort),
        session_up: true,
        draining: false,
        why: None,
        excluded: false,
    }];
    let service = &mut status.services[0];
    service.traffic = traffic;
    service.servers.iter_mut().for_each(|server| server.traffic = traffic);
    service.vip_probe =
        Some(VipProbeStatus { state: VipProbeState::Passing, probers: Vec::new(), reason: None });
    status.nodes.iter_mut().for_each(|node| node.certificate_expires_unix_s = Some(1_800_000_000));
    status.nodes[0].tracks = [
        (name("api"), track(TrackHealth::Failing)),
        (name("new"), track(TrackHealth::Pending)),
        (name("uplink"), track(TrackHealth::Passing)),
    ]
    .into();
    let table = Some(TableLoad { entries: 4, size: 4096 });
    let mut readings = NodeReadings { ipvs: table, conntrack: table, ..NodeReadings::default() };
    let buckets = [1, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    let probes =
        ServiceProbeStats { passed: 2, failed: 1, buckets, ..ServiceProbeStats::default() };
    readings.probes.services.insert(name("http"), probes);
    readings.probes.latest.insert(target("http", "r1"), Duration::from_millis(250));
    readings.events.takeovers.insert("web".to_owned(), 2);
    Scrape { status, readings: Some(readings) }
}

fn track(state: TrackHealth) -> TrackReport {
    TrackReport {
        state,
        weight: None,
        priority_change: 0,
        selects_role: false,
        no_answer: false,
        vips: BTreeSet::new(),
        unsteady: false,
        last_test: None,
    }
}

fn assert_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.lines().any(|found| found == *line), "no {line} in\n{text}");
    }
}

#[test]
fn active_director_reports_health_votes_and_traffic() {
    assert_lines(
        &render(scrape("d1"), None),
        &[
            "lvs_member_running 1",
            r#"lvs_health{state="warning"} 1"#,
            r#"lvs_peer_reachable{node="r3",roles="real-server"} 0"#,
            r#"lvs_vip_active{vip="web",director="d1"} 1"#,
            r#"lvs_vip_active{vip="web",director="d2"} 0"#,
            r#"lvs_vip_fitness_ratio{vip="web",director="d2"} 0.333"#,
            r#"lvs_vip_takeovers_total{vip="web"} 2"#,
            r#"lvs_vip_connections_open{vip="web",director="d1"} 4"#,
            r#"lvs_vip_bgp_route{vip="web",director="d1",route="announced"} 0"#,
            r#"lvs_vip_bgp_route{vip="web",director="d1",route="last-resort"} 1"#,
            r#"lvs_service_servers{service="http",state="out"} 2"#,
            r#"lvs_server_up{service="http",server="r2"} 0"#,
            r#"lvs_server_check_up{service="http",server="r1"} 0"#,
            r#"lvs_server_votes{service="http",server="r1",vote="up"} 2"#,
            r#"lvs_server_connections_total{service="http",server="r1"} 90"#,
            r#"lvs_service_connections_active{service="http"} 4"#,
            r#"lvs_probe_duration_seconds_bucket{service="http",le="0.0025"} 2"#,
            r#"lvs_probe_duration_seconds_bucket{service="http",le="+Inf"} 3"#,
        ],
    );
}

#[test]
fn tracks_with_a_result_are_reported() {
    let text = render(scrape("d2"), None);
    assert_eq!(
        Vec::from_iter(text.lines().filter(|line| line.starts_with("lvs_track_up"))),
        [
            r#"lvs_track_up{director="d1",track="api"} 0"#,
            r#"lvs_track_up{director="d1",track="uplink"} 1"#,
        ]
    );
}

#[test]
fn standby_keeps_its_counters_but_reports_no_connections() {
    assert_lines(
        &render(scrape("d2"), None),
        &[
            r#"lvs_service_connections_total{service="http"} 90"#,
            r#"lvs_service_connections_active{service="http"} 0"#,
        ],
    );
}

#[test]
fn real_server_reports_only_directors_and_servers_that_it_checks() {
    let text = render(scrape("r2"), None);
    let starting = |prefix| text.lines().filter(|line| line.starts_with(prefix)).count();
    assert_eq!((starting("lvs_peer_reachable"), starting("lvs_server_up")), (2, 1));
    assert_eq!(starting("lvs_vip_takeovers"), 0);
}

#[test]
fn agent_outside_a_cluster_reports_why() {
    let text = render(Scrape { status: Status::not_in_cluster(name("d1")), readings: None }, None);
    assert_lines(&text, &["lvs_member_running 0", r#"lvs_health{state="unknown"} 1"#]);
    assert!(text.contains(r#"code="not_in_cluster""#) && !text.contains("lvs_raft"));
}

#[test]
fn labels_are_escaped_and_series_are_unique() {
    let mut scrape = scrape("d1");
    scrape.status.conditions[0].subject = "a\"} 1\nb\\".to_owned();
    scrape.status.conditions.push(scrape.status.conditions[0].clone());
    let text = render(scrape, None);
    assert!(text.contains(r#"subject="a\"} 1\nb\\""#), "{text}");
    let series = text.lines().filter(|line| !line.starts_with('#'));
    let series: Vec<&str> = series.map(|line| line.rsplit_once(' ').unwrap().0).collect();
    assert_eq!(series.iter().collect::<BTreeSet<_>>().len(), series.len());
}

fn read(path: &str) -> String {
    fs::read_to_string(repository_root().join(path)).unwrap()
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names = words.filter(|word| word.starts_with("lvs_") && *word != "lvs_");
    names.map(|name| name.trim_suffix("_bucket")).collect()
}

#[test]
fn catalogue_lists_the_exported_metrics_and_types() {
    let text = render(scrape("d1"), Some(1));
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let listed: BTreeSet<_> = METRICS.iter().map(|metric| (metric.name, metric.kind)).collect();
    assert_eq!(types.collect::<BTreeSet<_>>(), listed);
    assert_lines(&text, &["# HELP lvs_conditions The number of conditions."]);
}

#[test]
fn manual_alerts_and_dashboard_name_existing_metrics() {
    let text = render(scrape("d1"), Some(1));
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let exported: BTreeSet<&str> = types.collect();
    for path in
        ["docs/metrics.md", "examples/prometheus/alerts.yml", "examples/grafana/dashboard.json"]
    {
        let file = read(path);
        let unknown: Vec<_> = metric_names(&file).difference(&exported).copied().collect();
        assert!(unknown.is_empty(), "{path}: {unknown:?}");
    }
}

/// The metrics of a scrape with their types and labels, as the lines of a release's `interface.tsv`.
fn interface_lines(text: &str) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let mut metric = "";
    for line in text.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|of| of.split_once(' ')) {
            metric = name;
            lines.extend([format!("\tmetric\t{name}"), format!("{name}\tmetric-type\t{kind}")]);
        } else if !line.starts_with('#') {
            let labels = line.split(['{', ',']).filter_map(|pair| pair.split_once("=\""));
            lines.extend(labels.map(|(label, _)| format!("{metric}\tmetric-label\t{label}")));
        }
    }
    lines
}

#[test]
fn released_metrics_keep_their_names_types_and_labels() {
    let current = interface_lines(&render(scrape("d1"), Some(1)));
    let releases = fs::read_dir(repository_root().join("cluster-tests/releases")).unwrap();
    let recorded: String = releases
        .filter_map(|release| {
            fs::read_to_string(release.unwrap().path().join("interface.tsv")).ok()
        })
        .collect();
    let mut lines: Vec<&str> = recorded.lines().filter(|line| line.contains("\tmetric")).collect();
    assert!(!lines.is_empty(), "the fixtures are missing");
    lines.retain(|line| !current.contains(*line));
    assert!(lines.is_empty(), "gone:\n{}", lines.join("\n"));
}

#[test]
fn every_alert_has_a_linked_section_and_a_test() {
    let rules = read("examples/prometheus/alerts.yml");
    let manual = read("docs/alerts.md");
    let tests = read("examples/prometheus/alerts-test.yml");
    let alerts: Vec<_> =
        rules.split("- alert: ").skip(1).filter_map(|of| of.split_once('\n')).collect();
    assert_eq!(alerts.len(), manual.matches("\n### ").count());
    for (alert, rule) in alerts {
        assert!(manual.contains(&format!("\n### {alert}\n")), "{alert}");
        assert!(rule.contains(&format!("/alerts.md#{}\n", alert.to_lowercase())), "{alert}");
        assert!(tests.contains(&format!("alertname=\"{alert}\"")), "{alert}");
    }
}
