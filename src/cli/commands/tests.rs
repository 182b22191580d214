//! Runs every command against a fake agent and checks its exit code.

mod standing;

use super::*;
use clap::{CommandFactory, FromArgMatches, Parser};
use lvs_api::{
    AdminListener, SecurityAdmin, TokenRequest,
    fake::{Fake, SocketDir},
};
use lvs_base::io::test_clock;
use lvs_model::{Role, Roles, state::Warning};
use lvs_transport::files;
use std::{cell::RefCell, os::unix::fs::PermissionsExt, sync::Arc, time::Duration};
use tokio::net::{TcpListener, TcpSocket};
use tokio_util::sync::CancellationToken;

/// The time that a message between a command and the agent takes.
const STEP: Duration = Duration::from_millis(2);
const WEB: &str = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n";

fn parse(dir: &SocketDir, line: &str) -> Args {
    thread_local! {
        /// Building the parser takes longer than most commands.
        static PARSER: RefCell<clap::Command> = RefCell::new(Args::command());
    }
    let socket = dir.socket();
    let argv =
        ["lvs-agent", "--socket", socket.to_str().unwrap()].into_iter().chain(line.split(' '));
    let matches = PARSER.with_borrow_mut(|parser| parser.try_get_matches_from_mut(argv));
    Args::from_arg_matches(&matches.unwrap()).unwrap()
}

/// Runs a command line, without the program name, against the agent in `dir`.
async fn exit(dir: &SocketDir, line: &str) -> Exit {
    dispatch(&parse(dir, line)).await.unwrap_or_else(|failure| failure.exit)
}

#[tokio::test(start_paused = true)]
async fn revisions_are_verified_confirmed_and_rolled_back() {
    let _clock = test_clock::step_by(STEP);
    use lvs_api::{PendingPart, ProbeResult, ServiceProbe, ServiceProbes};
    let dir = SocketDir::new("revisions");
    let fake = Arc::new(Fake::default());
    let listener = AdminListener::bind(&dir.socket()).unwrap();
    tokio::spawn(lvs_api::serve(listener, fake.clone(), CancellationToken::new()));
    let [first, second] = ["eth0", "eth1"].map(|interface| {
        let path = dir.socket().with_file_name(interface);
        std::fs::write(&path, WEB.replace("eth0", interface)).unwrap();
        path.display().to_string()
    });
    let round = |result| {
        let probe =
            ServiceProbe { listens: String::new(), result, why: String::new(), servers: [].into() };
        ServiceProbes { services: [("http".parse().unwrap(), probe)].into(), ..Default::default() }
    };
    let state = || {
        let (revision, rules) = fake.rules.lock().unwrap().clone();
        let interface = rules.vips.values().next().unwrap().interface.clone();
        (revision, interface, fake.revisions.lock().unwrap().unconfirmed.is_some())
    };
    *fake.probes.lock().unwrap() = vec![round(ProbeResult::Passed)];
    assert_eq!(exit(&dir, &format!("apply --verify --wait {first}")).await, Exit::Ok);
    assert_eq!(state(), (1, "eth0".to_owned(), false));
    assert_eq!(exit(&dir, "rollback").await, Exit::Invalid, "revision 0 is empty");

    fake.probes.lock().unwrap().push(round(ProbeResult::Failed));
    assert_eq!(exit(&dir, &format!("apply --verify --json {second}")).await, Exit::RolledBack);
    assert_eq!(state(), (3, "eth0".to_owned(), false));

    assert_eq!(exit(&dir, "rollback 2 --confirm-within 1m").await, Exit::Ok);
    assert_eq!(exit(&dir, "confirm 3").await, Exit::Refused);
    assert_eq!(state(), (4, "eth1".to_owned(), true));
    assert_eq!(exit(&dir, "confirm").await, Exit::Ok);
    assert_eq!(state(), (4, "eth1".to_owned(), false));

    let late = PendingPart { subject: "node r1".to_owned(), why: String::new() };
    fake.pending.lock().unwrap().push(late);
    assert_eq!(exit(&dir, "rollback 3 --wait --timeout 0").await, Exit::NotInForce);
    assert_eq!(state(), (5, "eth0".to_owned(), false));
    for (line, code) in [
        ("history --diff", Exit::Ok),
        ("history 6", Exit::Invalid),
        ("diff 0 5", Exit::Ok),
        ("diff 6", Exit::Invalid),
        ("export --revision 6", Exit::Invalid),
        ("rollback --if-revision 4", Exit::Refused),
    ] {
        assert_eq!(exit(&dir, line).await, code, "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn commands_exit_as_documented() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("commands");
    let fake = Arc::new(Fake::default());
    assert_eq!(exit(&dir, "status").await, Exit::NotReachable);
    assert_eq!(exit(&dir, "version --json").await, Exit::Ok, "version needs no agent");
    let listener = AdminListener::bind(&dir.socket()).unwrap();
    tokio::spawn(lvs_api::serve(listener, fake.clone(), CancellationToken::new()));

    let file = |name: &str, text: &str| {
        let path = dir.socket().with_file_name(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let good = file("good.toml", WEB);
    let bad = file("bad.toml", "colour = 1\n");
    assert_eq!(exit(&dir, &format!("plan --exit-code {good}")).await, Exit::Changes);
    assert_eq!(exit(&dir, &format!("plan {good}")).await, Exit::Ok);
    assert_eq!(exit(&dir, &format!("plan {bad}")).await, Exit::Invalid);
    assert_eq!(exit(&dir, &format!("plan --offline {bad}")).await, Exit::Invalid);
    assert_eq!(exit(&dir, &format!("check {bad}")).await, Exit::Invalid);
    assert_eq!(
        exit(&dir, &format!("check {good}")).await,
        Exit::Invalid,
        "the file has no health checks"
    );
    assert_eq!(exit(&dir, &format!("apply {bad}")).await, Exit::Invalid);
    assert_eq!(exit(&dir, &format!("apply {good}.missing")).await, Exit::Invalid);
    assert_eq!(exit(&dir, &format!("apply --if-revision 9 {good}")).await, Exit::Refused);
    assert_eq!(fake.rules.lock().unwrap().0, 0, "nothing was applied");
    assert_eq!(exit(&dir, &format!("apply --if-revision 0 {good}")).await, Exit::Ok);
    assert_eq!(fake.rules.lock().unwrap().0, 1);
    let exported = dir.socket().with_file_name("exported.toml").display().to_string();
    assert_eq!(exit(&dir, &format!("export --output {exported}")).await, Exit::Ok);
    assert_eq!(
        std::fs::metadata(&exported).unwrap().permissions().mode() & 0o777,
        0o600,
        "the file may contain keys"
    );
    assert_eq!(
        exit(&dir, &format!("plan --exit-code --json {exported}")).await,
        Exit::Ok,
        "an export has no changes"
    );
    assert_eq!(exit(&dir, "init").await, Exit::Refused);
    assert_eq!(exit(&dir, "init --if-needed").await, Exit::Ok);
    assert_eq!(exit(&dir, "join --if-needed 10.0.0.12").await, Exit::Ok);
    assert_eq!(exit(&dir, "join").await, Exit::NoQuorum);
    assert_eq!(exit(&dir, "leave").await, Exit::NoQuorum);
    assert_eq!(exit(&dir, "leave --force").await, Exit::Ok, "no other node is contacted");
    assert_eq!(exit(&dir, "leave --force --json").await, Exit::Ok);
    assert_eq!(exit(&dir, "withdraw").await, Exit::Ok);
    assert_eq!(exit(&dir, "withdraw --json").await, Exit::Ok);
    fake.gate.notify_one();
    assert_eq!(exit(&dir, "join 10.0.0.11").await, Exit::Ok);
    assert_eq!(*fake.joined_with.lock().unwrap(), None);
    assert_eq!(exit(&dir, "status --json").await, Exit::Ok);
    assert_eq!(exit(&dir, "status").await, Exit::Ok);
}

#[tokio::test(start_paused = true)]
async fn drain_wait_has_its_own_timeout_exit_code() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("drain");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    assert_eq!(exit(&dir, "drain r9").await, Exit::Invalid);
    assert_eq!(exit(&dir, "drain http/r1 --service mail").await, Exit::Invalid);
    assert_eq!(exit(&dir, "drain r1 --wait --json").await, Exit::Ok);
    fake.connections.store(3, std::sync::atomic::Ordering::SeqCst);
    assert_eq!(exit(&dir, "drain r1").await, Exit::Ok, "without --wait it returns immediately");
    assert_eq!(exit(&dir, "drain r1 --wait --until-conns 3").await, Exit::Ok);
    assert_eq!(
        exit(&dir, "drain r1 --wait --until-conns 2 --timeout 1s").await,
        Exit::ConnectionsRemain
    );
    let is_drained = |fake: &Fake| {
        fake.maintenance.lock().unwrap().values().all(|expected| expected.halt.is_some())
    };
    assert!(is_drained(&fake), "it stays drained");
    for line in ["disable 10.0.0.21", "undrain r1", "weight r1 5", "weight r1 --reset"] {
        assert_eq!(exit(&dir, line).await, Exit::Ok, "{line}");
    }
    assert!(!is_drained(&fake));
}

#[tokio::test(start_paused = true)]
async fn lists_events_and_enable_exit_codes() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("lists");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    for (line, code) in [
        ("server list --json", Exit::Ok),
        ("service list", Exit::Ok),
        ("vip list", Exit::Ok),
        ("pool list", Exit::Ok),
        ("events 10.0.0.100:80 --since yesterday --until 1m", Exit::Ok),
        ("events nothing", Exit::Invalid),
        ("events --since 1h --until 2h", Exit::Invalid),
        ("drain 10.0.0.22:80", Exit::Ok),
        ("drain 10.0.0.22:81", Exit::Invalid),
        ("enable r2 --wait --timeout 0s", Exit::NotInForce),
        // It is healthy, but no director has it in IPVS.
        ("enable r1 --wait --timeout 0s", Exit::NotInForce),
    ] {
        assert_eq!(exit(&dir, line).await, code, "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn switchover_and_maintenance_exit_codes() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("switchover");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    assert_eq!(exit(&dir, "switchover").await, Exit::Refused);
    assert_eq!(
        exit(&dir, "switchover --wait --timeout 1s").await,
        Exit::Refused,
        "no director becomes available"
    );
    for line in [
        "switchover --to d2",
        "switchover web --to d1 --json",
        "maintenance on --wait",
        "maintenance on d2 --json",
    ] {
        assert_eq!(exit(&dir, line).await, Exit::Ok, "{line}");
    }
    let in_maintenance = |fake: &Fake| -> Vec<String> {
        let status = fake.status.lock().unwrap();
        status
            .nodes
            .iter()
            .filter(|node| node.maintenance_since_unix_s.is_some())
            .map(|node| node.name.to_string())
            .collect()
    };
    assert_eq!(in_maintenance(&fake), ["d1", "d2"]);
    assert_eq!(exit(&dir, "maintenance off d1 --wait").await, Exit::Ok);
    assert_eq!(in_maintenance(&fake), ["d2"]);
}

#[tokio::test(start_paused = true)]
async fn anothers_address_needs_yes_and_fails_strict() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("warnings");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    let file = dir.socket().with_file_name("web.toml");
    std::fs::write(&file, WEB).unwrap();
    let file = file.display();
    assert_eq!(
        exit(&dir, &format!("plan --strict {file}")).await,
        Exit::Ok,
        "there are no warnings"
    );
    let vip = "web".parse().unwrap();
    let address = "10.0.0.100".parse().unwrap();
    fake.warnings.lock().unwrap().push(Warning::VipIsAHostsAddress {
        vip,
        address,
        node: "r1".parse().unwrap(),
    });
    for (line, expected_exit) in [
        ("plan", Exit::Ok),
        ("plan --exit-code", Exit::Changes),
        ("plan --strict", Exit::Refused),
        ("plan --strict --exit-code --json", Exit::Refused),
        ("apply", Exit::Refused),
        ("apply --strict --yes", Exit::Refused),
        ("apply --strict --json", Exit::Refused),
    ] {
        assert_eq!(exit(&dir, &format!("{line} {file}")).await, expected_exit, "{line}");
    }
    assert_eq!(fake.rules.lock().unwrap().0, 0, "nothing was applied");
    assert_eq!(exit(&dir, &format!("apply --yes {file}")).await, Exit::Ok);
    assert_eq!(fake.rules.lock().unwrap().0, 1);
}

fn serve(dir: &SocketDir, fake: &Arc<Fake>) {
    let listener = AdminListener::bind(&dir.socket()).unwrap();
    tokio::spawn(lvs_api::serve(listener, fake.clone(), CancellationToken::new()));
}

#[tokio::test(start_paused = true)]
async fn restart_stops_at_an_internal_error_or_a_broken_file() {
    let _clock = test_clock::step_by(STEP);
    let restart_error = Some(AdminError::Internal("a task panicked".to_owned()));
    let dir = SocketDir::new("restart");
    let fake = Fake { restart_error, ..Fake::default() };
    // Otherwise the address would be a new one, whose ports are tried.
    fake.status.lock().unwrap().nodes.clear();
    fake.status.lock().unwrap().cluster.as_mut().unwrap().level = lvs_model::Level::MAX;
    serve(&dir, &Arc::new(fake));
    let socket = dir.socket();
    let config = dir.socket().with_file_name("agent.toml");
    let data_dir = socket.parent().unwrap();
    let fails = async |keys: &str, wanted: Exit, words: &str| {
        let text =
            format!("roles = ['director']\naddress = '127.0.0.1'\ndata_dir = {data_dir:?}\n");
        std::fs::write(&config, text + keys).unwrap();
        let argv = ["lvs-agent", "--config", config.to_str().unwrap(), "restart", "--force"];
        let args = Args::try_parse_from(argv).unwrap();
        let CliCommand::Restart(opts) = &args.command else { panic!("it is a restart") };
        let failure = restart::run(&Client::new(&socket), data_dir, &args, opts).await.unwrap_err();
        let CommandFailure { exit, lines } = failure;
        assert!(exit == wanted && lines.concat().contains(words), "{exit:?}: {lines:?}");
    };
    fails("colour = 1", Exit::Refused, "colour").await;
    fails("node = 'd1'", Exit::Refused, "does not have the identity of d1").await;
    let identity = lvs_cluster::members::NodeIdentity {
        cluster_id: "c1".to_owned(),
        node_id: lvs_model::NodeId(1),
        name: "d1".parse().unwrap(),
        timing: Default::default(),
        bootstrap_peers: Vec::new(),
    };
    identity.save(data_dir).unwrap();
    fails("node = 'd7'", Exit::Refused, "`node` is d7").await;
    fails("node = 'd1'", Exit::Failed, "the agent failed: a task panicked").await;
}

#[tokio::test(start_paused = true)]
async fn ipvs_zero_targets_the_named_nodes() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("zero");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    assert_eq!(exit(&dir, "ipvs zero --all").await, Exit::Ok);
    assert_eq!(exit(&dir, "ipvs zero -t 10.0.0.100:80 --node d1").await, Exit::Ok);
    assert_eq!(exit(&dir, "ipvs zero -t 10.0.0.100:nosuch --node d1").await, Exit::Invalid);
    let failed = failure(&dir, "ipvs zero -f 8 --node d2").await;
    assert_eq!(
        (failed.exit, &failed.lines[..]),
        (Exit::Failed, &["cannot zero the IPVS counters on d2: no IPVS".to_owned()][..])
    );
}

#[tokio::test(start_paused = true)]
async fn join_token_is_read_from_argument_or_file() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("token");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    let request = TokenRequest {
        ttl_s: 60,
        uses: 1,
        roles: Roles::new([Role::RealServer]).unwrap(),
        labels: Default::default(),
    };
    let secret = fake.create_token(request).await.unwrap().token;
    let token = secret.as_str();
    let file = dir.socket().with_file_name("token");
    std::fs::write(&file, format!("{token}\n")).unwrap();
    for option in [format!("--token {token}"), format!("--token-file {}", file.display())] {
        fake.gate.notify_one();
        assert_eq!(exit(&dir, &format!("join 10.0.0.11 {option} --json")).await, Exit::Ok);
        assert_eq!(fake.joined_with.lock().unwrap().take().as_ref(), Some(&secret));
    }
    std::fs::write(&file, &token[..token.len() - 1]).unwrap();
    for invalid in [
        format!("--token {token}x"),
        format!("--token-file {}", file.display()),
        "--token secret".to_owned(),
    ] {
        assert_eq!(
            exit(&dir, &format!("join 10.0.0.11 {invalid}")).await,
            Exit::Invalid,
            "{invalid}"
        );
    }
    assert_eq!(exit(&dir, "join 10.0.0.11 --token-file /nowhere").await, Exit::Invalid);
    assert_eq!(*fake.joined_with.lock().unwrap(), None, "a malformed token is never sent");
}

#[tokio::test(start_paused = true)]
async fn security_commands_exit_as_documented() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("security");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    assert_eq!(
        exit(&dir, "token create --uses 3 --ttl 2d --roles director,real-server").await,
        Exit::Ok
    );
    assert_eq!(exit(&dir, "token list").await, Exit::Ok);
    let id = fake.tokens().await.unwrap()[0].id;
    assert_eq!(exit(&dir, &format!("token revoke {id}")).await, Exit::Ok);
    assert_eq!(exit(&dir, &format!("token revoke {id}")).await, Exit::Refused);
    assert_eq!(exit(&dir, "node list").await, Exit::Ok);
    assert_eq!(exit(&dir, "node rename-roles r3 --roles witness").await, Exit::Ok);
    assert_eq!(exit(&dir, "node remove r3 --yes").await, Exit::Ok);
    assert_eq!(exit(&dir, "node remove r3 --yes --json").await, Exit::Refused);
    assert_eq!(exit(&dir, "node list").await, Exit::Ok);
    assert_eq!(exit(&dir, "node allow r3 --json").await, Exit::Ok);
    assert_eq!(exit(&dir, "node allow r3").await, Exit::Refused, "r3 is no longer barred");
    assert_eq!(exit(&dir, "keys rotate --json").await, Exit::Ok);
    assert_eq!(exit(&dir, "ca rotate --no-wait").await, Exit::Ok);
    assert_eq!(exit(&dir, "ca rotate").await, Exit::Refused, "a rotation is in progress");
    assert_eq!(exit(&dir, "init").await, Exit::Refused);
    let dir = SocketDir::new("founder");
    let fake = Arc::new(Fake { outside: true, ..Fake::default() });
    serve(&dir, &fake);
    assert_eq!(exit(&dir, "init --json").await, Exit::Ok);
}

/// Runs a command that is expected to fail.
async fn failure(dir: &SocketDir, line: &str) -> CommandFailure {
    dispatch(&parse(dir, line)).await.unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn single_edits_change_one_item_each() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("edits");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    for (line, expected) in [
        ("vip add web addresses=10.0.0.100 interface=eth0", Exit::Ok),
        ("pool add app weight=3", Exit::Ok),
        ("service add http vip=web port=80 pool=app", Exit::Ok),
        ("server add --pool app/r1 10.0.0.21", Exit::Ok),
        ("server add http/r2 10.0.0.22 --json", Exit::Ok),
        ("server add http/r2 10.0.0.23", Exit::Refused),
        ("server add r3 10.0.0.23", Exit::Invalid),
        ("server set http/r2 5", Exit::Invalid),
        ("server set http/r2 weight=5 --if-revision 1", Exit::Refused),
        ("server remove http/r9 --if-exists", Exit::Ok),
        ("vip remove web", Exit::Refused),
    ] {
        assert_eq!(exit(&dir, line).await, expected, "{line}");
    }
    let (_, rules) = fake.rules.lock().unwrap().clone();
    let weights: Vec<u16> = rules.targets().map(|(.., server)| server.weight.0).collect();
    assert_eq!(weights, [3, 1]);
}

/// Sample command lines for every command. Add new commands here.
fn every_command(file: &str, output: &str) -> Vec<String> {
    let lines = "init;join 10.0.0.11;leave;leave --force;leave --yes --json;withdraw;withdraw \
        --json;restart;restart --force --json;status;status --json;plan FILE;plan --exit-code \
        --json FILE;apply FILE;apply --json FILE;apply --prune FILE;export;export --output OUTPUT;\
        node list;node list --json;node remove r3 --yes;node remove r3 --yes --json;node allow r3;\
        node set-roles r3 --roles witness;node label r3 role=web;\
        server add http/r4 10.0.0.24;server set http/r1 weight=2;server remove http/r1;service add a \
        port=1;service set http port=1;service remove http;pool add a;pool set a weight=1;pool remove \
        a;vip add a;vip set web preempt=true;vip remove web;stats;token create;token create --json;token list;token \
        list --json;token revoke 5f0c2a9e11d3b7a4;identity create ann --output OUTPUT;identity \
        create ann --output -;identity list;identity list --json;identity revoke ann;keys rotate;\
        keys rotate --no-wait;timing;timing wan;upgrade status;upgrade status --json;upgrade finish;backup OUTPUT;ca \
        rotate;ca rotate --no-wait --json;explain r1;explain http/r1 --json;events;events --since \
        1h --kind server --json;drain r1;drain r1 --wait --json;disable r1;enable r1 --json;weight \
        r1 5;switchover web;maintenance on;verify;verify --node d2 --json;ipvs list --all;ipvs \
        save --node d1;ipvs zero --all;version;version --json;top r1 --json;history;diff;rollback;\
        confirm;server list;service list --json;pool list;vip list;events r1;enable r1 --wait;reload";
    lines.split(';').map(|line| line.replace("FILE", file).replace("OUTPUT", output)).collect()
}

#[tokio::test(start_paused = true)]
async fn commands_outside_a_cluster_fail_alike() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("outside");
    let fake = Arc::new(Fake { outside: true, ..Fake::default() });
    serve(&dir, &fake);
    let file = dir.socket().with_file_name("web.toml");
    std::fs::write(&file, WEB).unwrap();
    let output = dir.socket().with_file_name("output");
    let lines = every_command(&file.display().to_string(), &output.display().to_string());
    let has_line = |name: &str| {
        lines.iter().any(|line| *line == name || line.starts_with(&format!("{name} ")))
    };
    let needs_agent = |command: &&clap::Command| {
        !command.is_hide_set()
            && ![
                "run",
                "configure",
                "check",
                "validate",
                "schema",
                "notify",
                "ipvs",
                "realserver-script",
                "recover",
                "health",
                "doctor",
                "takeover",
                "import",
                "bgp-config",
            ]
            .contains(&command.get_name())
    };
    for command in Args::command().get_subcommands().filter(needs_agent) {
        let inner: Vec<String> = command
            .get_subcommands()
            .map(|inner| format!("{} {}", command.get_name(), inner.get_name()))
            .collect();
        let names = if inner.is_empty() { vec![command.get_name().to_owned()] } else { inner };
        names.iter().for_each(|name| assert!(has_line(name), "{name} is not tested"));
    }
    // Skip the commands that work outside a cluster.
    for line in lines.iter().filter(|line| {
        !["init", "join", "withdraw", "restart", "reload", "status", "version"]
            .contains(&line.split(' ').next().unwrap())
    }) {
        let failed = failure(&dir, line).await;
        let expected =
            ["not in a cluster: run `lvs-agent init`, or `lvs-agent join SEED --token TOKEN`"];
        assert_eq!(
            (failed.exit, &failed.lines[..]),
            (Exit::Refused, &expected.map(str::to_owned)[..]),
            "{line}"
        );
    }
    assert!(!output.exists(), "a failed command leaves no file");
    assert_eq!(exit(&dir, "status").await, Exit::Ok, "status works outside a cluster");
    assert_eq!(exit(&dir, "withdraw").await, Exit::Ok, "there is nothing to withdraw");
}

#[tokio::test(start_paused = true)]
async fn validate_checks_both_kinds_of_file_without_an_agent() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("validate");
    let file = |name: &str, text: &str| {
        let path = dir.socket().parent().unwrap().with_file_name(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let agent = "node = \"d1\"\nroles = [\"director\"]\naddress = \"10.0.0.11\"\n";
    for (name, text, error) in [
        ("a.toml", WEB, None),
        ("b.toml", agent, None),
        ("agent.toml", WEB, None),
        ("c.toml", &format!("{WEB}colour = 1\n"), Some("c.toml:5:1")),
        ("d.toml", &format!("{agent}colour = 1\n"), Some("d.toml:4:1")),
        ("e.toml", "", Some("--prune")),
        ("agent.toml", "", Some("`roles`")),
    ] {
        let line = format!("validate {}", file(name, text));
        let Some(error) = error else {
            assert_eq!(exit(&dir, &line).await, Exit::Ok, "{line}");
            continue;
        };
        let failed = failure(&dir, &line).await;
        assert_eq!(failed.exit, Exit::Invalid, "{line}");
        assert!(failed.lines.concat().contains(error), "{failed:?}");
    }
    let own = file("own.toml", agent);
    let empty = file("empty.toml", "");
    assert_eq!(exit(&dir, &format!("--config {own} validate")).await, Exit::Ok);
    assert_eq!(exit(&dir, &format!("validate --prune {empty}")).await, Exit::Ok);
    assert_eq!(exit(&dir, &format!("validate {own}.missing")).await, Exit::Invalid);
}

#[tokio::test(start_paused = true)]
async fn empty_file_needs_prune() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("empty");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    let file = |name: &str, text: &str| {
        let path = dir.socket().with_file_name(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let empty = file("empty.toml", "# nothing\n");
    let good = file("good.toml", WEB);
    for rules in 0..2 {
        // The file is refused whether or not the cluster has a configuration.
        for line in [
            "plan",
            "plan --json",
            "plan --exit-code",
            "plan --offline",
            "apply",
            "apply --json",
            "apply --if-revision 0",
        ] {
            let failed = failure(&dir, &format!("{line} {empty}")).await;
            assert_eq!((failed.exit, failed.lines.len()), (Exit::Invalid, 2), "{line}");
            assert!(
                failed.lines[1].starts_with(&format!("{empty}:1:1: the file has no [[vip]]")),
                "{line}: {:?}",
                failed.lines
            );
            assert!(failed.lines[1].contains("--prune"), "{line}: {:?}", failed.lines);
        }
        assert_eq!(fake.rules.lock().unwrap().0, rules);
        assert_eq!(exit(&dir, &format!("apply {good}")).await, Exit::Ok);
    }
    assert_eq!(exit(&dir, &format!("plan --prune --exit-code {empty}")).await, Exit::Changes);
    assert_eq!(exit(&dir, &format!("plan --prune --offline {empty}")).await, Exit::Ok);
    assert_eq!(exit(&dir, &format!("apply --prune {empty}")).await, Exit::Ok);
    assert!(fake.rules.lock().unwrap().1.vips.is_empty(), "everything was deleted");
    let exported = file("exported.toml", "");
    assert_eq!(exit(&dir, &format!("export --output {exported}")).await, Exit::Ok);
    assert!(
        std::fs::read_to_string(&exported).unwrap().contains("--prune"),
        "an empty export mentions --prune"
    );
}

#[tokio::test(start_paused = true)]
async fn only_node_needs_yes_to_leave() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("only");
    let fake = Arc::new(Fake::default());
    fake.status.lock().unwrap().nodes.truncate(1);
    serve(&dir, &fake);
    for line in ["leave", "leave --json"] {
        let failed = failure(&dir, line).await;
        assert_eq!(failed.exit, Exit::Invalid);
        let expected = failed.lines.join(" ");
        assert!(
            expected.contains("this is the only node; pass --yes to ")
                && expected.contains("no terminal to prompt on"),
            "{expected}"
        );
    }
    assert_eq!(exit(&dir, "leave --yes").await, Exit::Ok);
    assert_eq!(exit(&dir, "leave --force").await, Exit::Ok, "no prompt is needed");
}

#[tokio::test(start_paused = true)]
async fn rotation_timeout_exits_with_no_quorum() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("rotation");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    assert_eq!(exit(&dir, "ca rotate --timeout 30").await, Exit::NoQuorum);
}

#[tokio::test(start_paused = true)]
async fn identity_file_is_enough_for_remote_use() {
    let _clock = test_clock::stop();
    let dir = SocketDir::new("remote");
    let fake = Arc::new(Fake::default());
    serve(&dir, &fake);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = listener.local_addr().unwrap();
    tokio::spawn(lvs_api::serve_remote(
        listener,
        fake.credentials(),
        fake.clone(),
        fake.clone(),
        CancellationToken::new(),
    ));
    let file = |name: &str| dir.socket().with_file_name(name).display().to_string();
    let ann = file("ann.pem");
    let eve = file("eve.pem");
    assert_eq!(exit(&dir, &format!("identity create ann --admin --output {ann}")).await, Exit::Ok);
    assert_eq!(std::fs::metadata(&ann).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(
        exit(&dir, &format!("identity create ann --output {ann}")).await,
        Exit::Invalid,
        "nothing is overwritten"
    );
    let remote = |line: &str| format!("--server {server} --cert {ann} {line}");
    assert_eq!(exit(&dir, &remote("status")).await, Exit::Ok);
    assert_eq!(
        exit(&dir, &remote(&format!("identity create eve --read-only --json --output {eve}")))
            .await,
        Exit::Ok
    );
    assert_eq!(exit(&dir, &remote("token create")).await, Exit::Ok);
    assert_eq!(exit(&dir, &remote("leave")).await, Exit::Invalid, "leave is local only");
    assert_eq!(exit(&dir, &remote("withdraw")).await, Exit::Invalid);
    assert_eq!(
        exit(&dir, &format!("--server {server} status")).await,
        Exit::Invalid,
        "no certificate"
    );
    assert_eq!(
        exit(&dir, &format!("--server {server} --cert {ann} --ca {ann}.none status")).await,
        Exit::Invalid
    );
    assert_eq!(exit(&dir, &format!("--server {server} --cert {eve} export")).await, Exit::Ok);
    assert_eq!(
        exit(&dir, &format!("--server {server} --cert {eve} keys rotate")).await,
        Exit::Refused
    );
    assert_eq!(
        exit(&dir, &format!("--server localhost:{} --cert {eve} status", server.port())).await,
        Exit::Ok
    );
    assert_eq!(exit(&dir, "identity revoke eve").await, Exit::Ok);
    assert_eq!(exit(&dir, &format!("--server {server} --cert {eve} status")).await, Exit::Refused);
    let other = Fake::default();
    let ca = file("other.pem");
    std::fs::write(&ca, files::identity_bundle(&[], other.authority.certificate(), &[])).unwrap();
    assert_eq!(
        exit(&dir, &format!("--server {server} --cert {ann} --ca {ca} status")).await,
        Exit::Refused,
        "wrong ca"
    );
    let not_listening = TcpSocket::new_v4().unwrap();
    not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let closed = not_listening.local_addr().unwrap();
    assert_eq!(
        exit(&dir, &format!("--server {closed} --cert {ann} status")).await,
        Exit::NotReachable
    );
}

#[tokio::test(start_paused = true)]
async fn failed_identity_create_leaves_no_file() {
    let _clock = test_clock::step_by(STEP);
    let dir = SocketDir::new("unmade");
    let file = dir.socket().parent().unwrap().with_file_name("nobody.pem");
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    assert_eq!(
        exit(&dir, &format!("identity create nobody --output {}", file.display())).await,
        Exit::NotReachable
    );
    assert!(!file.exists());
}
