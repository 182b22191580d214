//! Defaults, named checks and pools, and configurations that span several files.

use crate::{
    Files,
    cluster::{parse, parse_files, to_toml},
};
use lvs_model::{
    ForwardMethod, Service,
    state::{RuleSet, fixture::name},
};

const VIP: &str = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n";

/// In the form that `export` prints.
const SHORT: &str = r#"
[defaults]
vip = "web"
check = "up"
scheduler = "wrr"
slow_start = "10s"

[check.up]
type = "http"
path = "/up"

[[pool]]
name = "web"
weight = 2

  [[pool.server]]
  name = "r1"
  address = "10.0.0.21"

  [[pool.server]]
  name = "r2"
  address = "10.0.0.22"
  weight = 5

[[service]]
name = "http"
port = 80
pool = "web"

  [[service.server]]
  name = "r3"
  address = "10.0.0.23"
  check = { port = 81 }

[[service]]
name = "mail"
port = 25
pool = "web"
check = false
forward = "tun"
scheduler = "sh"
slow_start = false
"#;

const LONG: &str = r#"
[[service]]
name = "http"
vip = "web"
port = 80
scheduler = "wrr"
slow_start = "10s"
check = { type = "http", path = "/up" }
server = [
  { name = "r1", address = "10.0.0.21", weight = 2 },
  { name = "r2", address = "10.0.0.22", weight = 5 },
  { name = "r3", address = "10.0.0.23", check = { port = 81 } },
]

[[service]]
name = "mail"
vip = "web"
port = 25
forward = "tun"
scheduler = "sh"
server = [
  { name = "r1", address = "10.0.0.21", weight = 2 },
  { name = "r2", address = "10.0.0.22", weight = 5 },
]
"#;

fn rules(text: &str) -> RuleSet {
    parse("c.toml", &format!("{VIP}{text}")).unwrap()
}

fn problems(text: &str) -> String {
    parse("c.toml", &format!("{VIP}{text}")).unwrap_err().to_string()
}

fn resolved(rules: &RuleSet) -> Vec<Service> {
    let plain = |service: &Service| {
        let mut service = Service { written: None, ..service.clone() };
        service.servers.values_mut().for_each(|server| server.origin = Default::default());
        service
    };
    rules.services.values().map(|service| plain(service)).collect()
}

fn files(texts: &[(&str, &str)]) -> Result<RuleSet, String> {
    let mut owned = texts.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
    let files = Files::new(owned.next().unwrap(), owned);
    parse_files(&files, false).map_err(|problems| problems.to_string())
}

#[test]
fn definitions_resolve_to_the_long_form() {
    assert_eq!(resolved(&rules(SHORT)), resolved(&rules(LONG)));
}

#[test]
fn export_keeps_definitions_as_written() {
    assert_eq!(to_toml(&rules(SHORT)), format!("{VIP}{SHORT}"));
}

#[test]
fn layout_and_quotes_do_not_matter() {
    let other = SHORT
        .replace("type = \"http\"\npath = \"/up\"", "path='/up' # a comment\ntype='http'")
        .replace("check = { port = 81 }", "[service.server.check]\nport = 81");
    assert_eq!(rules(&other), rules(SHORT));
}

#[test]
fn own_method_drops_the_keys_of_the_default_one() {
    let text = "[defaults]\nvip = 'web'\nforward = 'nat'\nsource_nat = true\npool = 'p'\n\
        [[pool]]\nname = 'p'\nserver = [{ name = 'r1', address = '10.0.0.21' }]\n\
        [[service]]\nname = 'a'\nport = 1\nforward = 'dr'\n\
        [[service]]\nname = 'b'\nport = 2\nforward = 'nat'\n";
    let rules = rules(text);
    let method = |service| rules.services[&name(service)].servers[&name("r1")].forward;
    assert_eq!([method("a"), method("b")], [ForwardMethod::Dr, ForwardMethod::SourceNat]);
}

#[test]
fn read_only_export_hides_credentials_everywhere() {
    let check = "{ type = 'http', headers = { Authorization = 'Bearer s3cret' } }";
    let mut rules = rules(&format!(
        "[defaults]\nvip = 'web'\ncheck = {check}\n[check]\nunused = {check}\n\
         [[pool]]\nname = 'p'\nselect = {{ a = 'b' }}\ncheck = {check}\n\
         server = [{{ name = 'r1', address = '10.0.0.21', check = [{check}, {check}] }}]\n\
         [[service]]\nname = 'a'\nport = 1\npool = 'p'\ncheck = {check}\n\
         server = [{{ name = 'r2', address = '10.0.0.22', check = {{ path = '/?token=s3cret' }} }}]\n"
    ));
    assert_eq!(to_toml(&rules).matches("s3cret").count(), 7);
    rules.hide_secrets();
    assert!(!format!("{rules:?}").contains("s3cret"));
    let export = to_toml(&rules);
    assert!(export.contains("[[pool]]") && export.contains("[check.unused]"), "{export}");
    let refusal = parse("export", &export).unwrap_err().to_string();
    assert!(refusal.contains("is a placeholder for a hidden value"), "{refusal}");
}

#[test]
fn read_only_export_hides_the_vrrp_password() {
    let mut rules =
        rules("[vip.vrrp]\nvrid = 51\nversion = 2\npassword = 's3cret'\npriorities = { d1 = 9 }\n");
    rules.hide_secrets();
    let export = to_toml(&rules);
    assert!(!export.contains("s3cret"), "{export}");
    let refusal = parse("export", &export).unwrap_err().to_string();
    assert!(refusal.contains("is a placeholder for a hidden value"), "{refusal}");
}

#[test]
fn faults_are_reported_once_where_they_are_written() {
    for (from, to, expected) in [
        ("\"/up\"", "\"/up\"\nfall = 0", "c.toml:15:8: `fall`: 0 is out of range"),
        ("\"wrr\"", "\"wrr\"\nshceduler = 1", "c.toml:10:1: [defaults] has no key `shceduler`"),
        ("\"wrr\"", "\"wrr\"\nname = 'x'", "[defaults] cannot have `name`"),
        ("check = \"up\"", "check = \"upp\"", "c.toml:8:9: no check is named `upp`: did you mean"),
        ("25\npool = \"web\"", "25\npool = \"db\"", "no pool is named `db`: add a [[pool]]"),
        ("slow_start = false", "", "(used by service mail)"),
        ("weight = 2", "select = {}", "`select` needs 1 to 32 labels"),
        ("weight = 2", "address = '10.0.0.9'", "[[pool]] cannot have `address`"),
        ("weight = 2", "port = 80", "`forward = \"nat\"` (used by service mail)"),
        ("\"r3\"", "\"r1\"", "another server of this service is already named `r1`"),
    ] {
        let found = problems(&SHORT.replace(from, to).replace("check = { port = 81 }", ""));
        assert!(found.contains(expected) && found.lines().count() == 1, "{found}");
    }
}

#[test]
fn default_port_conflicts_between_services() {
    let text =
        "[defaults]\nvip = 'web'\nport = 80\n[[service]]\nname = 'a'\n[[service]]\nname = 'b'\n";
    assert!(problems(text).contains("already has a service (line 8)"), "{}", problems(text));
}

#[test]
fn shared_pool_counts_towards_the_server_limit() {
    let server = |n| {
        format!("[[pool.server]]\nname = 's{n}'\naddress = '10.1.{}.{}'\n", n / 250, n % 250 + 1)
    };
    let service = |n| format!("[[service]]\nname = 's{n}'\nvip = 'web'\nport = {n}\npool = 'p'\n");
    let servers: String = (0..600).map(server).collect();
    let services: String = (1..600).map(service).collect();
    assert!(
        problems(&format!("[[pool]]\nname = 'p'\n{servers}{services}"))
            .contains("above 262144 servers")
    );
}

#[test]
fn several_files_form_one_configuration_in_any_order() {
    let (definitions, services) = SHORT.split_at(SHORT.find("[[service]]").unwrap());
    let mut parts = [("a", VIP.trim_end()), ("b", definitions), ("c", services), ("d", "")];
    for _ in 0..parts.len() {
        parts.rotate_left(1);
        assert_eq!(files(&parts), Ok(rules(SHORT)));
    }
}

#[test]
fn problems_name_their_file_and_line() {
    let service = "[[service]]\nname = 'a'\nvip = 'web'\nport = 80\n";
    for (second, expected) in [
        ("\n[[vip]]\nname = ", "b.toml:3:"),
        (
            "\n\n[[service]]\nname = 'a'\nvip = 'web'\nport = 81",
            "b.toml:4:8: another service is already named `a` (a.toml:6)",
        ),
        ("[[service.server]]\nname = 'r1'", "b.toml:1:1: [[service.server]] comes before any"),
        ("weight = 1", "b.toml:1:1: a cluster file has no key `weight`"),
        ("[nodes]", "b.toml:1:2: [nodes] is already at a.toml:9"),
    ] {
        let first = format!("{VIP}{service}[nodes]\n");
        let found = files(&[("a.toml", &first), ("b.toml", second)]).unwrap_err();
        assert!(found.starts_with(expected), "{found}");
    }
}

#[test]
fn false_cancels_a_default_of_0_or_1() {
    for value in ["0", "1", "'1'"] {
        let text = format!(
            "defaults.floor = {value}\n\
             vip = [{{ name = 'web', addresses = ['10.0.0.100'], interface = 'eth0' }}]\n\
             service = [{{ name = 'http', vip = 'web', port = 80, floor = false }}]"
        );
        let rules = parse("c.toml", &text).unwrap();
        assert!(rules.services.values().all(|service| service.when_down.floor.is_none()));
    }
}
