//! Tests of valid and invalid checks.

use crate::{
    cluster::{parse, to_toml},
    diff,
};
use lvs_model::{
    Check, CheckKind, ProbeAddress, ProbeSource, ServerName, StatusRange,
    check::{
        dns::DnsCheck,
        http::{HttpCheck, HttpRequest, HttpVersion},
        process::ProcessCheck,
        protocol::{AppProtocol, ProtocolCheck},
        proxy::ProxyProtocol,
        secret_file::SecretFile,
        steps::{Step, StepsCheck, Transport},
        tls::{ClientCertificate, TlsCheck},
    },
    state::RuleSet,
};
use proptest::{collection, option, prelude::*, sample::select};
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

fn duration(range: std::ops::RangeInclusive<u64>) -> impl Strategy<Value = Duration> {
    range.prop_map(Duration::from_millis)
}

fn secret_file() -> impl Strategy<Value = SecretFile> {
    "[a-zA-Z][a-z0-9._-]{0,9}".prop_map(|name| name.parse().unwrap())
}

fn tls() -> impl Strategy<Value = TlsCheck> {
    let client = ("/[ -~]{1,9}", "/[a-z]{1,9}")
        .prop_map(|(certificate, key)| ClientCertificate { certificate, key });
    let expiry =
        option::of((1_u64..9999).prop_map(|hours| Duration::from_secs(hours.min(8784) * 3600)));
    (
        option::of("[a-z0-9.]{1,9}"),
        option::of("/[ -~é]{1,9}"),
        option::of(client),
        expiry,
        any::<bool>(),
    )
        .prop_map(|(server_name, ca, client, expiry, any_name)| TlsCheck {
            server_name,
            any_name: any_name && ca.is_some(),
            ca,
            client,
            expiry,
        })
}

fn request() -> impl Strategy<Value = HttpRequest> {
    let status = (100u16..=599, 100u16..=599)
        .prop_map(|(a, b)| StatusRange { first: a.min(b), last: a.max(b) });
    let status = prop_oneof![
        Just(vec![StatusRange { first: 200, last: 299 }]),
        collection::vec(status, 1..5)
    ];
    let headers = collection::btree_map("x-[a-z0-9-]{1,9}", "([!-~]([ -~]{0,9}[!-~])?)?", 0..3);
    let path = "(http://[a-z.]{1,9}(:[0-9]{1,4})?)?/[!-\"$-~]{0,30}";
    let request_parts =
        (select(vec!["GET", "POST"]), path, option::of("[a-z0-9.-]{1,20}"), headers, status);
    let text = || {
        option::of("[ a-z\"\\r\\n\t\u{7f}é']{0,9}".prop_map(|text: String| regex::escape(&text)))
    };
    (
        request_parts,
        text(),
        text(),
        option::of("[0-9a-f]{32}"),
        option::of("[0-9a-f]{64}"),
        option::of(secret_file()),
        any::<bool>(),
    )
        .prop_map(
            |(
                (method, path, host, headers, status),
                body,
                body_not,
                md5,
                sha256,
                file,
                follow_redirects,
            )| HttpRequest {
                header_files: file.iter().map(|file| ("cookie".to_owned(), file.clone())).collect(),
                send_file: file.filter(|_| method == "POST" && body.is_none()),
                follow_redirects,
                method: method.to_owned(),
                path,
                host,
                headers,
                send: body.clone().filter(|_| method == "POST"),
                status,
                body,
                body_not,
                md5,
                sha256,
            },
        )
}

fn steps() -> impl Strategy<Value = StepsCheck> {
    let pattern = || select(vec!["^250 .*\n", "\\d+", "\"é\"", "(?i)ok$"]).prop_map(str::to_owned);
    let step = prop_oneof![
        collection::vec(any::<u8>(), 1..9).prop_map(Step::Send),
        "[ -~é\r\n\t]{1,9}".prop_map(|text| Step::Send(text.into_bytes())),
        secret_file().prop_map(Step::SendFile),
        (pattern(), option::of(pattern()))
            .prop_map(|(pattern, unless)| Step::Expect { pattern, unless }),
        "([0-9a-f?]{2}){1,9}".prop_map(|hex| Step::ExpectBytes(hex.parse().unwrap())),
    ];
    (collection::vec(step, 1..5), any::<bool>(), option::of(tls()), any::<bool>()).prop_map(
        |(mut steps, udp, tls, upgrades)| {
            if udp {
                steps.insert(0, Step::Send(b"?".to_vec()));
                return StepsCheck { transport: Transport::Udp, tls: None, steps };
            }
            if upgrades && tls.is_some() {
                steps.push(Step::StartTls);
            }
            StepsCheck { transport: Transport::Tcp, tls, steps }
        },
    )
}

fn protocol() -> impl Strategy<Value = ProtocolCheck> {
    (
        select(AppProtocol::ALL.to_vec()),
        option::of(tls()),
        any::<bool>(),
        any::<bool>(),
        "[ -~é]{1,9}",
    )
        .prop_map(|(protocol, tls, starttls, full, text)| {
            let plain = ProtocolCheck::new(protocol);
            let (with_user, with_password) = protocol.login();
            let tls = tls.filter(|_| {
                plain.transport == Transport::Tcp && (starttls || !protocol.has_queries())
            });
            ProtocolCheck {
                starttls: starttls && tls.is_some() && protocol.has_starttls(),
                tls,
                name: (full && matches!(protocol, AppProtocol::Smtp | AppProtocol::Grpc))
                    .then(|| text.clone()),
                user: (full && with_user).then(|| text.clone()),
                password_file: (full && with_password).then(|| format!("/{text}")),
                secret_file: (protocol == AppProtocol::Radius).then(|| format!("/{text}")),
                database: (full && protocol.has_queries()).then(|| text.clone()),
                query: (full && protocol.has_queries()).then(|| text.clone()),
                ..plain
            }
        })
}

fn kind() -> impl Strategy<Value = CheckKind> {
    let http = (
        option::of(tls()),
        select(HttpVersion::ALL.to_vec()),
        request(),
        collection::vec(request(), 0..3),
    )
        .prop_map(|(tls, version, request, further)| {
            CheckKind::Http(HttpCheck { tls, version, request, further })
        });
    let script = (
        "[a-z0-9][a-z0-9._-]{0,20}",
        collection::vec("[ -~é]{0,20}", 0..4),
        any::<bool>(),
        option::of(secret_file()),
    )
        .prop_map(|(script, mut args, dynamic_weight, file)| {
            let arg_files: BTreeMap<usize, SecretFile> =
                file.map(|file| (args.len(), file)).into_iter().collect();
            args.extend(arg_files.values().map(|_| String::new()));
            CheckKind::Script { script: script.parse().unwrap(), args, dynamic_weight, arg_files }
        });
    let dns = (
        "[a-z]{1,9}(\\.[a-z]{1,9}){0,2}",
        select(vec!["A", "MX"]),
        option::of("[ -~]{1,9}"),
        any::<bool>(),
    );
    let dns = dns.prop_map(|(name, record, answer, tcp)| {
        let transport = if tcp { Transport::Tcp } else { Transport::Udp };
        CheckKind::Dns(DnsCheck { transport, name, record: record.to_owned(), answer })
    });
    let file = "/[ -~é]{0,9}[a-z}]".prop_map(|path| CheckKind::File { path });
    let process = prop_oneof![
        "[ -.0-~]{1,15}".prop_map(|name| {
            let user = (name.len() > 8).then(|| "4000".to_owned());
            ProcessCheck::named(name, user)
        }),
        "/[ -~é]{0,9}[a-z}]".prop_map(ProcessCheck::Pidfile)
    ];
    prop_oneof![
        Just(CheckKind::Tcp),
        Just(CheckKind::Ping),
        Just(CheckKind::Http(HttpRequest::get("/").into())),
        http,
        steps().prop_map(CheckKind::Steps),
        protocol().prop_map(CheckKind::Protocol),
        dns,
        script,
        file,
        process.prop_map(CheckKind::Process),
    ]
}

/// An arbitrary check, without `connect_address`, which depends on the servers.
pub(super) fn check() -> impl Strategy<Value = Check> {
    let timing = duration(100..=3_600_000).prop_flat_map(|interval| {
        let ms = interval.as_millis().try_into().unwrap();
        let timeout =
            prop_oneof![duration(10..=ms), Just(interval.min(Duration::from_millis(500)))];
        (Just(interval), timeout, option::of(duration(10..=ms)))
    });
    let bind = (any::<u8>(), 0_u8..=32)
        .prop_map(|(last, prefix)| ProbeAddress { address: [10, 0, 9, last].into(), prefix });
    let source =
        (option::of(bind), option::of("[a-km-z][a-z0-9]{0,9}"), option::of(1_u32..), any::<bool>())
            .prop_map(|(bind, interface, mark, leaves_out_vip)| ProbeSource {
                bind,
                interface,
                mark,
                leaves_out_vip,
                proxy_protocol: None,
            });
    (kind(), option::of(1u16..), source, timing, 1u8..=10, 1u8..=10, 0u8..=20).prop_map(
        |(kind, port, source, (interval, timeout, retry), fall, rise, witnesses)| Check {
            port,
            source,
            interval,
            timeout,
            retry,
            fall,
            rise,
            witnesses,
            ..Check::new(kind)
        },
    )
}

/// A cluster file with these lines in `[service.check]`.
fn file(lines: &str) -> String {
    format!(
        "[[vip]]\nname = \"v\"\ninterface = \"eth0\"\naddresses = [\"10.0.0.100\"]\n[[service]]\n\
         name = \"s\"\nvip = \"v\"\nport = 80\n[service.check]\n{lines}"
    )
}

/// The problems of a `[service.check]` with these lines, without positions.
fn messages(lines: &str) -> Vec<String> {
    let lines = parse("c.toml", &file(lines)).err().map_or_default(|problems| problems.lines());
    lines
        .into_iter()
        .map(|line| line.splitn(4, ':').last().unwrap_or_default().trim().to_owned())
        .collect()
}

fn rules(lines: &str) -> RuleSet {
    parse("c.toml", &file(lines))
        .unwrap_or_else(|problems| panic!("{}", problems.lines().join("\n")))
}

#[test]
fn proxy_versions_have_several_spellings() {
    for (text, version) in [("'V1'", ProxyProtocol::V1), ("2", ProxyProtocol::V2)] {
        let rules = rules(&format!("type = 'smtp'\nproxy_protocol = {text}"));
        assert_eq!(
            rules.services.values().next().unwrap().check.as_ref().unwrap().source.proxy_protocol,
            Some(version)
        );
    }
}

#[test]
fn inline_credentials_are_never_shown() {
    for lines in [
        "type = 'http'\nheaders = { X-Anything = 'S3CRET' }",
        "type = 'http'\nurl = [{ path = '/?token=S3CRET' }]",
        "type = 'http'\nmethod = 'POST'\nsend = 'S3CRET'",
        "type = 'udp'\nsteps = [{ send = 'S3CRET' }]",
        "type = 'script'\nscript = 'a'\nargs = ['-pS3CRET']",
        "type = 'tcp'\n[[service.server]]\nname = 'r'\naddress = '10.0.0.1'\ncheck = { steps = [{ \
         send = 'S3CRET' }] }",
    ] {
        let rotated = rules(&lines.replace("S3CRET", "S3CRET2"));
        let mut rules = rules(lines);
        let changes = [diff(&RuleSet::default(), &rules), diff(&rules, &rotated)];
        assert!(changes[1].len() == 1 && !format!("{changes:?}").contains("S3CRET"), "{changes:?}");
        assert!(to_toml(&rules).contains("S3CRET"));
        rules.hide_secrets();
        let export = to_toml(&rules);
        let refusal = parse("c.toml", &export).unwrap_err().lines().concat();
        assert!(
            !export.contains("S3CRET") && refusal.contains("export as an administrator"),
            "{export}{refusal}"
        );
    }
}

#[test]
fn errors_do_not_quote_credentials() {
    for lines in [
        "type = 'http'\nheaders = { cookie = \"S3CRET\\r\\nX: y\" }",
        "type = 'http'\npath = '/a b?token=S3CRET'",
        "type = 'http'\npath = 'http://me:S3CRET@host/'",
        "type = 'script'\nscript = 'a'\nargs = [\"S3CRET\\n\"]",
        "type = 'http'\nheaders = { cookie = { file = '/S3CRET' } }",
    ] {
        let problems = parse("c.toml", &file(lines)).unwrap_err();
        assert!(!format!("{problems} {:?}", problems.details()).contains("S3CRET"), "{problems:?}");
    }
}

/// The effective checks of server `r1`, given lines for its service and for itself.
fn server_checks(service: &str, server: &str) -> Result<Vec<Check>, Vec<String>> {
    let text = format!(
        "[[vip]]\nname = \"v\"\ninterface = \"eth0\"\naddresses = [\"10.0.0.100\"]\n[[service]]\n\
         name = \"s\"\nvip = \"v\"\nport = 80\n{service}\n[[service.server]]\nname = \"r1\"\n\
         address = \"10.0.0.21\"\n{server}\n"
    );
    let rules = parse("c.toml", &text).map_err(|problems| problems.lines())?;
    let service = &rules.services[&"s".parse().unwrap()];
    Ok(service.checks_of(service.servers.values().next().unwrap()).cloned().collect())
}

#[test]
fn server_checks_replace_or_inherit_the_services() {
    let http = "[service.check]\ntype = \"http\"\npath = \"/up\"\ninterval = \"2s\"\n\
         connect_address = { r1 = \"10.1.0.21\" }";
    let both = "[[service.check]]\ntype = \"tcp\"\n[[service.check]]\ntype = \"ping\"";
    let tcp = Check::new(CheckKind::Tcp);
    let ping = Check::new(CheckKind::Ping);
    let at = |last: u8| {
        BTreeMap::from([("r1".parse::<ServerName>().unwrap(), IpAddr::from([10, 1, 0, last]))])
    };
    assert_eq!(server_checks(both, ""), Ok(vec![tcp.clone(), ping.clone()]));
    assert_eq!(server_checks(both, "check = { type = \"ping\" }"), Ok(vec![ping.clone()]));
    assert_eq!(
        server_checks(
            "",
            "[[service.server.check]]\ntype = \"ping\"\n[[service.server.check]]\ntype = \"tcp\""
        ),
        Ok(vec![ping, tcp.clone()])
    );
    let other = "check = { type = \"tcp\", connect_address = \"10.1.0.9\" }";
    assert_eq!(server_checks(http, other), Ok(vec![Check { connect: at(9), ..tcp }]));
    let by_http = Check::new(CheckKind::Http(HttpRequest::get("/r1").into()));
    let expected =
        Check { port: Some(8080), interval: Duration::from_secs(2), connect: at(21), ..by_http };
    assert_eq!(
        server_checks(http, "check = { port = 8080, path = \"/r1\" }"),
        Ok(vec![expected]),
        "other keys are inherited"
    );
    let untyped = "c.toml:16:9: [service.server.check] needs `type`".to_owned();
    assert_eq!(
        server_checks(both, "check = { port = 8080 }"),
        Err(vec![untyped]),
        "there is no single check to inherit from"
    );
}

#[test]
fn check_errors_name_the_fix() {
    for (lines, expected) in [
        ("type = \"https\"", "`type`: `https` is not a check type: use http with `tls = true`"),
        ("type = \"smpt\"", "`type`: `smpt` is not a check type: did you mean smtp?"),
        (
            "type = \"ping\"\nsteps = []",
            "`steps` is for checks of type \"tcp\" and \"udp\"; this one is \"ping\"",
        ),
        (
            "type = \"http\"\npath = \"health\"",
            "`path`: `health` is not a path: start with `/` (or `http://HOST` for a proxy), \
             percent-encode spaces and non-ASCII characters, and use at most 1024 bytes",
        ),
        (
            "type = \"http\"\npath = \"http:///\"",
            "`path`: `http:///` is not a path: start with `/` (or `http://HOST` for a proxy), \
             percent-encode spaces and non-ASCII characters, and use at most 1024 bytes",
        ),
        ("type = \"http\"\nsend = \"x\"", "`send`: GET takes no body: set `method = \"POST\"`"),
        ("type = \"http\"\nhost = \"\"", "`host`: `` is not a host name"),
        (
            "type = \"http\"\nstatus = [99]",
            "`status`: 99 is not a status: write codes from 100 to 599 as 200 or \"200-299\"",
        ),
        (
            "type = \"http\"\nstatus = [\"300-200\"]",
            "`status`: 300-200 is not a status: write codes from 100 to 599 as 200 or \"200-299\"",
        ),
        (
            "type = \"http\"\nstatus = [\"ok\"]",
            "`status`: `ok` is not a status: write codes from 100 to 599 as 200 or \"200-299\"",
        ),
        ("type = \"http\"\nca = \"/ca.pem\"", "`ca` needs `tls = true`"),
        (
            "type = \"http\"\nbody = \"(\"",
            "`body`: `(`: invalid regular expression: unclosed group",
        ),
        (
            "type = \"http\"\nheaders = { Host = \"x\" }",
            "[service.check.headers]: the agent sets `host` itself: use the key `host`",
        ),
        (
            "type = \"http\"\nmethod = \"HEAD\"\nbody = \"x\"",
            "a response to HEAD has no body: use another `method`",
        ),
        (
            "type = \"http\"\ntls = true\nkey = \"/k\"",
            "`certificate` and `key` go together: set both",
        ),
        (
            "type = \"tcp\"\nsteps = [{ send = \"a\", expect = \"b\" }]",
            "a step needs exactly one of `send`, `send_hex`, `expect`, `expect_hex` and `starttls \
             = true`",
        ),
        ("type = \"tcp\"\nsteps = [{ send = \"a\", unless = \"b\" }]", "`unless` needs `expect`"),
        (
            "type = \"tcp\"\nsteps = [{ send_hex = \"4?\" }]",
            "`send_hex`: `?` wildcards are only allowed in `expect_hex`",
        ),
        (
            "type = \"udp\"",
            "[service.check] of type \"udp\" needs `steps` that start with a send: a UDP server \
             only responds to requests",
        ),
        (
            "type = \"file\"",
            "[service.check] of type \"file\" needs `path`: the file on each checker, for example \
             \"/run/shop/{server}\"",
        ),
        ("type = \"file\"\npath = \"/run/\"", "`path`: `/run/` is a directory: name a file in it"),
        (
            "type = \"process\"",
            "[service.check] of type \"process\" needs `name`, for example \"nginx\", or \
             `pidfile`, for example \"/run/nginx.pid\"",
        ),
        (
            "type = \"process\"\nname = \"systemd-journald\"",
            "`name`: `systemd-journald` is not a process name: write it as `ps -e` shows it, at \
             most 15 bytes, or use `pidfile`",
        ),
        (
            "type = \"process\"\npidfile = \"nginx.pid\"",
            "`pidfile`: `nginx.pid` is not a file: give its absolute path on the servers",
        ),
        (
            "type = \"process\"\nname = \"nginx\"\n[[service.server]]\nname = \"r1\"\naddress = \
             \"10.0.0.21\"\nagentless = true",
            "a process check needs an agent on the server, but this one has agentless = true: run \
             an agent there, or use another check type such as \"tcp\"",
        ),
        ("type = \"dns\"", "[service.check] of type \"dns\" needs `name`: the name to query"),
        (
            "type = \"radius\"",
            "[service.check] of type \"radius\" needs `secret_file`: the file that holds the \
             shared secret",
        ),
        (
            "type = \"imap\"\nuser = \"a\"",
            "`user` and `password_file` go together: set both or neither",
        ),
        (
            "type = \"mysql\"\nquery = \"select 1\"",
            "`password_file`, `database` and `query` need `user`",
        ),
        (
            "type = \"postgresql\"\ntls = true",
            "\"postgresql\" starts without TLS: use `starttls = true` instead of `tls = true`",
        ),
        (
            "type = \"ping\"\nproxy_protocol = \"v1\"",
            "`proxy_protocol` is for checks that connect by TCP",
        ),
        (
            "type = \"tcp\"\nproxy_protocol = true",
            "`proxy_protocol`: name the version of the PROXY protocol: \"v1\" or \"v2\"",
        ),
        (
            "type = \"tcp\"\ntls = true\nverify_name = false",
            "`verify_name` needs `ca`: without it any certificate is accepted",
        ),
        (
            "type = \"tcp\"\nbind = \"10.1.0.0/33\"",
            "`bind`: `10.1.0.0/33` is neither an address nor a network like 10.1.0.0/24",
        ),
        (
            "type = \"tcp\"\nconnect_address = { r9 = \"10.0.0.9\" }",
            "`connect_address`: this service has no server named `r9`",
        ),
    ] {
        assert_eq!(messages(lines), [expected], "{lines}");
    }
}
