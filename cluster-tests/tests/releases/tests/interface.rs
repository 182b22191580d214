//! Every command, flag, route, JSON field, event kind, condition code and configuration key of the
//! previous release still exists. A separate test replays the commands to check their output and exit codes,
//! and the metrics are tested with `lvs-web`.

use crate::fixtures::{
    Exchange, assert_none, list, losses, previous_release, recordings, releases, text,
};
use clap::CommandFactory;
use lvs_api::{
    AdminListener,
    fake::{Fake, SocketDir},
    verification::Verification,
};
use lvs_base::io::test_clock;
use lvs_cli::Args;
use lvs_config::{AgentConfig, cluster};
use lvs_events::EventHistory;
use lvs_model::EventKind;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, LazyLock},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
};
use tokio_util::sync::CancellationToken;

/// The recorded traffic, which takes seconds to read.
static EXCHANGES: LazyLock<Vec<Exchange>> = LazyLock::new(|| {
    recordings(&previous_release()).into_iter().flat_map(|recording| recording.exchanges).collect()
});

/// The lines of `interface.tsv`: the command, the kind of item, and the item.
fn items(release: &Path) -> Vec<[String; 3]> {
    let columns =
        |line: &str| line.split('\t').map(str::to_owned).collect::<Vec<_>>().try_into().unwrap();
    text(&release.join("interface.tsv")).lines().map(columns).collect()
}

fn has_item(command: &clap::Command, kind: &str, item: &str) -> bool {
    let is_named = |arg: &clap::Arg| {
        let longs = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        let shorts =
            arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
        longs
            .map(|long| format!("--{long}"))
            .chain(shorts.map(|short| format!("-{short}")))
            .any(|name| name == item)
    };
    let mut args = command.get_arguments();
    match kind {
        "command" => command.find_subcommand(item).is_some(),
        "switch" => args.any(|arg| {
            is_named(arg) && arg.get_num_args().is_some_and(|count| count.min_values() == 0)
        }),
        "value" => args.any(|arg| is_named(arg) && arg.get_action().takes_values()),
        "env" => args.any(|arg| arg.get_env().is_some_and(|name| name == item)),
        "choice" => {
            args.flat_map(clap::Arg::get_possible_values).any(|value| value.matches(item, false))
        }
        "exit" => command
            .clone()
            .render_long_help()
            .to_string()
            .lines()
            .any(|line| line.starts_with(&format!("  {item} "))),
        "event" => EventKind::ALL
            .iter()
            .any(|kind| kind.text() == item && serde_json::to_value(kind).unwrap() == item),
        _ => panic!("unknown kind of item: {kind}"),
    }
}

#[test]
fn the_command_line_loses_nothing() {
    let mut root = Args::command();
    root.build();
    let release = previous_release();
    let lost = items(&release).into_iter().filter(|[path, kind, item]| {
        let command =
            path.split_whitespace().try_fold(&root, |command, name| command.find_subcommand(name));
        let is_tested_elsewhere =
            matches!(kind.as_str(), "route" | "condition") || kind.starts_with("metric");
        !is_tested_elsewhere && !command.is_some_and(|command| has_item(command, kind, item))
    });
    assert_none(
        &release,
        lost.map(|[path, kind, item]| format!("lvs-agent {path}: {kind} {item} is gone")).collect(),
    );
}

#[test]
fn condition_codes_are_still_defined() {
    let retired = [
        "vip_probe_disputed",
        "vip_probe_never_passed",
        "vip_probe_slowed",
        "sync_daemon_down",
        "sync_not_flowing",
    ];
    let release = previous_release();
    let lost = items(&release).into_iter().filter(|[_, kind, code]| {
        kind == "condition"
            && !retired.contains(&code.as_str())
            && lvs_model::Code::from_name(code).is_none()
    });
    assert_none(&release, lost.map(|[.., code]| format!("condition {code} is gone")).collect());
}

#[test]
fn recorded_configuration_files_are_accepted() {
    for release in releases() {
        let problems = list(&release.join("config")).into_iter().filter_map(|path| {
            let name = path.file_name()?.to_str()?;
            let text = text(&path);
            if name.ends_with(".conf") {
                // The input of a recorded import.
                None
            } else if name.starts_with("agent-") {
                AgentConfig::parse(name, &text, "host").err()
            } else {
                cluster::parse(name, &text).err()
            }
        });
        assert_none(
            &release,
            problems
                .flat_map(|problems| problems.lines().into_iter().collect::<Vec<_>>())
                .collect(),
        );
    }
}

/// Sends a request to a fresh fake agent, and returns the status code.
async fn status_of(request: &str, body: &str) -> u16 {
    let place = SocketDir::new("released-routes");
    let fake = Arc::new(Fake::default());
    let shutdown = CancellationToken::new();
    // Lets a join finish.
    fake.gate.notify_one();
    let server = tokio::spawn(lvs_api::serve(
        AdminListener::bind(&place.socket()).unwrap(),
        fake,
        shutdown.clone(),
    ));
    let head =
        "host: agent\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length";
    let mut stream = UnixStream::connect(place.socket()).await.unwrap();
    stream
        .write_all(format!("{request} HTTP/1.1\r\n{head}: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    shutdown.cancel();
    server.await.unwrap();
    response.split(' ').nth(1).unwrap().parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn routes_exist_and_accept_recorded_requests() {
    let _clock = test_clock::stop();
    // Most requests recur.
    let mut sent_requests = BTreeSet::new();
    let release = &previous_release();
    let mut problems = Vec::new();
    for [_, _, route] in items(release).iter().filter(|[_, kind, _]| kind == "route") {
        if matches!(status_of(&route.replace(['{', '}'], ""), "").await, 404 | 405) {
            problems.push(format!("{route} is gone"));
        }
    }
    for exchange in &*EXCHANGES {
        if !sent_requests.insert((&exchange.request, &exchange.request_body)) {
            continue;
        }
        let status = status_of(&exchange.request, &exchange.request_body).await;
        if matches!(status, 400 | 404 | 405) {
            problems
                .push(format!("{} {:.200} gets {status}", exchange.request, exchange.request_body));
        }
    }
    assert_none(release, problems);
}

/// Round-trips a response through the current type, which drops any field that the type has lost.
fn response_losses(exchange: &Exchange) -> Vec<String> {
    fn through<T: Serialize + DeserializeOwned>(json: &Value) -> serde_json::Result<Value> {
        serde_json::to_value(T::deserialize(json)?)
    }
    let route = exchange.request.split('?').next().unwrap();
    let convert = match route {
        _ if exchange.status >= 400 => through::<lvs_api::ErrorBody>,
        "GET /v1/status" => through::<lvs_api::Status>,
        "GET /v1/version" => through::<lvs_api::Version>,
        "GET /v1/verify" => through::<Verification>,
        "GET /v1/ipvs" => through::<Vec<lvs_api::NodeTable>>,
        "GET /v1/ipvs/state" => through::<Vec<lvs_api::NodeIpvs>>,
        "GET /v1/events" => through::<EventHistory>,
        "GET /v1/maintenance" => through::<lvs_api::MaintenanceList>,
        "GET /v1/next-holder" => through::<Option<lvs_api::NextHolder>>,
        "GET /v1/tokens" => through::<Vec<lvs_api::TokenStatus>>,
        "GET /v1/identities" => through::<Vec<lvs_api::IdentityStatus>>,
        "POST /v1/plan" => through::<lvs_api::PlanResponse>,
        "POST /v1/apply" => through::<lvs_api::ApplyResponse>,
        "POST /v1/ipvs/zero" => through::<Vec<lvs_api::NodeZeroed>>,
        "POST /v1/maintenance" => through::<lvs_api::MaintenanceResponse>,
        "POST /v1/switchover" => through::<lvs_api::SwitchoverResponse>,
        "POST /v1/node-maintenance" => through::<lvs_api::NodeMaintenanceResponse>,
        "POST /v1/tokens" => through::<lvs_api::CreatedToken>,
        "POST /v1/identities" => through::<lvs_api::CreatedIdentity>,
        "POST /v1/init" => through::<lvs_api::InitResponse>,
        "POST /v1/join" => through::<lvs_api::JoinClusterResponse>,
        "POST /v1/withdraw" => through::<lvs_api::WithdrawResponse>,
        // Text and empty objects. The responses of newer routes are checked through their commands.
        _ => return Vec::new(),
    };
    let recorded: Value = serde_json::from_str(&exchange.response_body).unwrap();
    match convert(&recorded) {
        Ok(current) => losses(&format!("{route}: "), &recorded, &current, Value::eq),
        Err(error) => vec![format!("{route}: {error}")],
    }
}

#[test]
fn responses_keep_their_fields() {
    assert_none(&previous_release(), EXCHANGES.iter().flat_map(response_losses).collect());
}
