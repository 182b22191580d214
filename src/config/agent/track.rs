//! Parses the `[[track]]` tables.

use super::{
    absolute_path,
    command::{self, DefaultUser},
    inner,
};
use crate::{
    account::process_user,
    cluster::check::{network_check_types, read_for_track},
    document::{Decoded, Located, TableReader, boolean, clip, integer, parsed, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::{
    Check, Environment, FileExpectation, RunAs, ScriptName, ShellCommand, Track, TrackKind,
    TrackName, VipName,
    check::{MAX_ARG_BYTES, MAX_ARGS, is_script_arg, process::ProcessCheck},
};
use std::{collections::BTreeSet, net::IpAddr, ops::RangeInclusive, path::PathBuf, time::Duration};

/// Maximum tracks per node. Each may occupy a script process or a thread.
const MAX_TRACKS: usize = 32;
const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_hours(1);
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_hours(1);
const COUNTS: RangeInclusive<i64> = 1..=255;
const MAX_PING_ADDRESSES: usize = 16;
const WEIGHTS: RangeInclusive<i64> = -999..=999;
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
const DEFAULT_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq)]
enum TrackType {
    Script,
    File,
    Interface,
    Process,
    Command,
    Ping,
}

/// The value of `type`.
#[derive(Clone, Copy)]
enum Declared {
    Own(TrackType),
    /// The type of a health check.
    Check(&'static str),
}

/// The keys that are specific to one track type.
struct KindKeys {
    script: Option<Located<ScriptName>>,
    args: Vec<String>,
    path: Option<Located<PathBuf>>,
    expects: Option<Located<FileExpectation>>,
    interface: Option<Located<String>>,
    process: Option<Located<String>>,
    pidfile: Option<Located<String>>,
    process_user: Option<String>,
    command: Option<Located<String>>,
    user: Option<RunAs>,
    environment: Environment,
    addresses: Vec<IpAddr>,
    /// The keys that are present, valid or not.
    given: Vec<(&'static str, TrackType)>,
}

pub(super) fn read(
    table: &mut TableReader<'_>,
    default_user: DefaultUser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<Track> {
    let mut tracks = Vec::new();
    let mut names = BTreeSet::new();
    for (number, table) in table.tables("track", "[[track]]", problems).into_iter().enumerate() {
        let at = table.at;
        if number == MAX_TRACKS {
            problems.add(at, format!("[[track]]: at most {MAX_TRACKS}"));
        }
        let Some(track) = one(table, default_user, problems) else { continue };
        if !names.insert(track.name.clone()) {
            problems
                .add(at, format!("[[track]] `{}` appears twice: names must be unique", track.name));
        }
        tracks.push(track);
    }
    tracks
}

fn one(
    mut table: TableReader<'_>,
    default_user: DefaultUser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Track> {
    let at = table.at;
    let name = table.required("name", parsed::<TrackName>, problems);
    let declared = table.required("type", text(kind), problems).map(inner);
    let (keys, check) = match declared {
        Some(Declared::Check(name)) => (None, read_for_track(name, &mut table, problems)),
        Some(Declared::Own(_)) | None => {
            (Some(KindKeys::read(&mut table, default_user, problems)), None)
        }
    };
    let interval = table.with_default(
        "interval",
        text(value::duration(INTERVALS)),
        DEFAULT_INTERVAL,
        problems,
    );
    let timeout = table.optional("timeout", text(value::duration(TIMEOUTS)), problems);
    let fall = table.with_default("fall", integer(COUNTS), 2, problems);
    // A proxy that has just restarted must get its priority back before the VIP moves, which would
    // reset its clients a second time.
    let is_weighted_port = matches!(declared, Some(Declared::Check(_))) && table.has("weight");
    let default_rise = if is_weighted_port { 1 } else { 2 };
    let rise = table.with_default("rise", integer(COUNTS), default_rise, problems);
    let reverse = table.with_default("reverse", boolean, false, problems);
    let selects_role = table.with_default("selects_role", boolean, false, problems);
    let weight = weight(&mut table, problems)?;
    let vips = table.list("vips", parsed::<VipName>, problems);
    table.finish(problems);
    if selects_role == Some(true) && weight.is_some() {
        problems
            .add(at, "a track with `selects_role` has no `weight`: a standby never gets the VIP");
    }
    let interval = interval?;
    let runs_scripts = !matches!(default_user, DefaultUser::Missing);
    // A program starts slowly on a busy machine, so it gets the whole interval, as in keepalived.
    let runs_program =
        matches!(declared, Some(Declared::Own(TrackType::Script | TrackType::Command)));
    let default_timeout = if runs_program { interval } else { DEFAULT_TIMEOUT.min(interval) };
    let timeout = timeout.map_or(default_timeout, inner);
    let kind = match declared? {
        Declared::Own(track_type) => keys?.kind(track_type, at, runs_scripts, problems),
        Declared::Check(_) => check.map(|(address, check)| TrackKind::Check {
            address,
            check: Box::new(Check { timeout, ..check }),
        }),
    };
    Some(Track {
        name: name?.value,
        kind: kind?,
        interval,
        timeout,
        fall: fall?,
        rise: rise?,
        weight,
        reverse: reverse?,
        selects_role: selects_role?,
        vips: vips.map_or_default(|vips| vips.items.into_iter().map(inner).collect()),
    })
}

/// Returns `None` if the weight is invalid.
fn weight(table: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) -> Option<Option<i16>> {
    let given = table.has("weight");
    let weight = table.optional("weight", integer::<i16>(WEIGHTS), problems);
    match &weight {
        Some(Located { value: 0, at }) => {
            problems.add(
                *at,
                "`weight`: 0 has no effect: omit it to make the director a last resort when the \
                 track fails",
            );
            None
        }
        None if given => None,
        Some(_) | None => Some(weight.map(inner)),
    }
}

impl KindKeys {
    fn read(
        table: &mut TableReader<'_>,
        default_user: DefaultUser<'_>,
        problems: &mut ProblemCollector<'_>,
    ) -> Self {
        const TYPE_OF_KEY: [(&str, TrackType); 12] = [
            ("script", TrackType::Script),
            ("args", TrackType::Script),
            ("path", TrackType::File),
            ("expects", TrackType::File),
            ("interface", TrackType::Interface),
            ("process", TrackType::Process),
            ("pidfile", TrackType::Process),
            ("command", TrackType::Command),
            ("user", TrackType::Command),
            ("like_keepalived", TrackType::Command),
            ("group", TrackType::Command),
            ("addresses", TrackType::Ping),
        ];
        let is_process = table.has("process") || table.has("pidfile");
        let mut given: Vec<_> = TYPE_OF_KEY.into_iter().filter(|(key, _)| table.has(key)).collect();
        if is_process {
            given.retain(|(key, _)| *key != "user");
        }
        let args = table.list("args", text(arg), problems);
        if let Some(args) = args.as_ref().filter(|args| args.items.len() > MAX_ARGS) {
            problems.add(args.at, format!("`args`: at most {MAX_ARGS}"));
        }
        let addresses = table.list("addresses", text(value::host_address), problems);
        if let Some(list) = &addresses
            && (list.is_empty || list.items.len() > MAX_PING_ADDRESSES)
        {
            problems.add(list.at, format!("`addresses`: name 1 to {MAX_PING_ADDRESSES} hosts"));
        }
        let has_user = !is_process && (table.has("command") || table.has("user"));
        Self {
            script: table.optional("script", parsed::<ScriptName>, problems),
            args: args.map_or_default(|args| args.items.into_iter().map(inner).collect()),
            path: table.optional("path", text(absolute_path), problems),
            expects: table.optional("expects", text(expectation), problems),
            interface: table.optional("interface", text(value::interface), problems),
            process: table.optional("process", text(value::process_name), problems),
            pidfile: table.optional("pidfile", text(pidfile), problems),
            process_user: is_process.then(|| process_user(table, problems)).flatten(),
            command: table.optional("command", text(command::line), problems),
            user: has_user.then(|| command::user(table, default_user, problems)).flatten(),
            environment: command::environment(table, problems),
            addresses: addresses.into_iter().flat_map(|list| list.items).map(inner).collect(),
            given,
        }
    }

    /// `at` is the table's position.
    fn kind(
        self,
        track_type: TrackType,
        at: usize,
        runs_scripts: bool,
        problems: &mut ProblemCollector<'_>,
    ) -> Option<TrackKind> {
        for (key, other) in self.given.iter().filter(|(_, other)| *other != track_type) {
            problems.add(
                at,
                format!(
                    "`{key}` is for tracks of type \"{}\"; this one is \"{}\"",
                    other.name(),
                    track_type.name()
                ),
            );
        }
        let required_keys = track_type.required_keys();
        let found = self.given.iter().filter(|(key, _)| required_keys.contains(key)).count();
        if found != 1 {
            let one = if found == 0 { "" } else { ", and only one of them" };
            problems.add(
                at,
                format!(
                    "[[track]] of type \"{}\" needs `{}`{one}",
                    track_type.name(),
                    required_keys.join("` or `")
                ),
            );
        }
        match track_type {
            TrackType::Script => {
                if !runs_scripts {
                    problems.add(
                        at,
                        "[[track]] of type \"script\" needs [scripts], which sets the user that \
                         runs it",
                    );
                }
                Some(TrackKind::Script { script: self.script?.value, args: self.args })
            }
            TrackType::File => {
                let expects = self.expects.map_or(FileExpectation::Number, inner);
                Some(TrackKind::File { path: self.path?.value, expects })
            }
            TrackType::Interface => Some(TrackKind::Interface(self.interface?.value)),
            TrackType::Process => {
                let by_name =
                    self.process.map(|name| ProcessCheck::named(name.value, self.process_user));
                by_name
                    .or(self.pidfile.map(|path| ProcessCheck::Pidfile(path.value)))
                    .map(TrackKind::Process)
            }
            TrackType::Command => Some(TrackKind::Command(ShellCommand {
                line: self.command?.value,
                user: self.user?,
                environment: self.environment,
            })),
            TrackType::Ping => Some(TrackKind::Ping(self.addresses)),
        }
    }
}

impl TrackType {
    fn name(self) -> &'static str {
        match self {
            TrackType::Script => "script",
            TrackType::File => "file",
            TrackType::Interface => "interface",
            TrackType::Process => "process",
            TrackType::Command => "command",
            TrackType::Ping => "ping",
        }
    }

    /// Exactly one of these keys is required.
    fn required_keys(self) -> &'static [&'static str] {
        match self {
            TrackType::Script => &["script"],
            TrackType::File => &["path"],
            TrackType::Interface => &["interface"],
            TrackType::Process => &["process", "pidfile"],
            TrackType::Command => &["command"],
            TrackType::Ping => &["addresses"],
        }
    }
}

fn kind(text: &str) -> Decoded<Declared> {
    use TrackType::{Command, File, Interface, Ping, Process, Script};
    let mut own = [Script, File, Interface, Process, Command, Ping].into_iter();
    let own = own.find(|track_type| track_type.name() == text).map(Declared::Own);
    own.or_else(|| network_check_types().find(|name| *name == text).map(Declared::Check))
        .ok_or_else(|| {
            format!(
                "`{}` is not a track type: use tcp, http, another check that connects to a port, \
                 script, command, file, interface, ping or process",
                clip(text)
            )
        })
}

fn pidfile(text: &str) -> Decoded<String> {
    absolute_path(text).map(|path| path.display().to_string())
}

fn expectation(text: &str) -> Decoded<FileExpectation> {
    match text {
        "number" => Ok(FileExpectation::Number),
        "present" => Ok(FileExpectation::Present),
        "absent" => Ok(FileExpectation::Absent),
        other => Err(format!(
            "`{}` is not a valid expectation: use number, present or absent",
            clip(other)
        )),
    }
}

fn arg(text: &str) -> Decoded<String> {
    if is_script_arg(text) {
        return Ok(text.to_owned());
    }
    let shown = text.escape_debug().to_string();
    Err(format!(
        "`{}` is not an argument: at most {MAX_ARG_BYTES} bytes, no control characters",
        clip(&shown)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AgentConfig;

    fn read(tracks: &str) -> Result<Vec<Track>, Vec<String>> {
        let text = format!(
            "roles = [\"director\"]\naddress = \"10.0.0.11\"\nscripts.user = 997\n{tracks}"
        );
        AgentConfig::parse("a", &text, "d1")
            .map(|config| config.tracks)
            .map_err(|problems| problems.lines())
    }

    #[test]
    fn script_may_take_its_whole_interval() {
        let text = "[[track]]\nname = \"disk\"\ntype = \"script\"\nscript = \"check-disk\"\n";
        assert_eq!(read(text).unwrap()[0].timeout, DEFAULT_INTERVAL);
    }

    #[test]
    fn tracks_parse_with_defaults_and_overrides() {
        let tracks = read(
            r#"
            [[track]]
            name = "disk-ok"
            type = "script"
            script = "check-disk"
            args = ["/srv"]
            interval = "5s"
            timeout = "2s"
            fall = 3
            rise = 1
            weight = -200
            vips = ["web"]
            [[track]]
            name = "drain"
            type = "file"
            path = "/run/drain"
            expects = "absent"
            [[track]]
            name = "uplink"
            type = "interface"
            interface = "eth1"
            interval = "200ms"
            [[track]]
            name = "proxy"
            type = "process"
            process = "haproxy"
            reverse = true
            "#,
        )
        .unwrap();
        let [disk, drain, uplink, proxy] = &tracks[..] else { panic!("{tracks:?}") };
        let script = TrackKind::Script {
            script: "check-disk".parse().unwrap(),
            args: vec!["/srv".to_owned()],
        };
        assert_eq!((&disk.kind, disk.weight, disk.fall, disk.rise), (&script, Some(-200), 3, 1));
        assert_eq!((disk.interval, disk.timeout), (Duration::from_secs(5), Duration::from_secs(2)));
        assert_eq!(disk.vips, ["web".parse().unwrap()].into());
        assert_eq!(
            drain.kind,
            TrackKind::File { path: "/run/drain".into(), expects: FileExpectation::Absent }
        );
        assert_eq!((drain.weight, drain.fall, drain.rise, drain.vips.len()), (None, 2, 2, 0));
        assert_eq!((drain.interval, drain.timeout), (DEFAULT_INTERVAL, DEFAULT_TIMEOUT));
        assert_eq!(
            (&uplink.kind, uplink.timeout),
            (&TrackKind::Interface("eth1".to_owned()), Duration::from_millis(200))
        );
        let haproxy = TrackKind::Process(ProcessCheck::Name("haproxy".to_owned()));
        assert_eq!((&proxy.kind, proxy.reverse, uplink.reverse), (&haproxy, true, false));
        assert_eq!(read(""), Ok(Vec::new()));
    }

    #[test]
    fn network_track_has_the_keys_of_its_check() {
        let probed = |keys: &str| {
            let mut tracks = read(&format!("[[track]]\nname = 'proxy'\n{keys}")).unwrap();
            let TrackKind::Check { address, check } = tracks.remove(0).kind else { panic!() };
            format!("{address} {} {:?}", check.kind, check.timeout)
        };
        assert_eq!(probed("type = 'tcp'\nport = 443"), "127.0.0.1:443 tcp 500ms");
        let http =
            "type = 'http'\nport = 80\npath = '/up'\nconnect_address = '::1'\ntimeout = '2s'";
        assert!(probed(http).starts_with("[::1]:80 http ") && probed(http).ends_with(" 2s"));
        assert!(probed(http).contains("/up"));
        assert!(
            probed("type = 'dns'\nport = 53\ncheck_name = 'example.org'").contains("example.org")
        );
    }

    #[test]
    fn track_errors_have_positions() {
        for (lines, expected) in [
            ("type = \"file\"\npath = \"/x\"", "a:4:1: [[track]] needs `name`"),
            ("name = \"a\"", "a:4:1: [[track]] needs `type`"),
            ("name = \"a\"\ntype = \"tcp\"", "a:4:1: [[track]] needs `port`"),
            (
                "name = \"a\"\ntype = \"tcp\"\nport = 1\nselects_role = true\nweight = 5",
                "a:4:1: a track with `selects_role` has no `weight`: a standby never gets the VIP",
            ),
            (
                "name = \"a\"\ntype = \"proc\"",
                "a:6:8: `type`: `proc` is not a track type: use tcp, http, another check that \
                 connects to a port, script, command, file, interface, ping or process",
            ),
            ("name = \"a\"\ntype = \"file\"", "a:4:1: [[track]] of type \"file\" needs `path`"),
            (
                "name = \"a\"\ntype = \"process\"",
                "a:4:1: [[track]] of type \"process\" needs `process` or `pidfile`",
            ),
            (
                "name = \"a\"\ntype = \"process\"\nprocess = \"b\"\npidfile = \"/b\"",
                "a:4:1: [[track]] of type \"process\" needs `process` or `pidfile`, and only one \
                 of them",
            ),
            (
                "name = \"a\"\ntype = \"file\"\npath = \"x\"",
                "a:7:8: `path`: `x` is not an absolute path: it must start with `/`",
            ),
            (
                "name = \"a\"\ntype = \"file\"\npath = \"/x\"\nscript = \"b\"",
                "a:4:1: `script` is for tracks of type \"script\"; this one is \"file\"",
            ),
            (
                "name = \"a\"\ntype = \"file\"\npath = \"/x\"\nweight = 0",
                "a:8:10: `weight`: 0 has no effect: omit it to make the director a last resort \
                 when the track fails",
            ),
            (
                "name = \"a\"\ntype = \"file\"\npath = \"/x\"\nweight = -1000",
                "a:8:10: `weight`: -1000 is out of range: use -999 to 999",
            ),
            (
                "name = \"a\"\ntype = \"file\"\npath = \"/x\"\nfall = 256",
                "a:8:8: `fall`: 256 is out of range: use 1 to 255",
            ),
            (
                "name = \"a\"\ntype = \"interface\"\ninterface = \"eth0\"\nfal = 1",
                "a:8:1: [[track]] has no key `fal`: did you mean `fall`?",
            ),
        ] {
            assert_eq!(
                read(&format!("[[track]]\n{lines}\n")),
                Err(vec![expected.to_owned()]),
                "{lines}"
            );
        }
        let twice =
            "[[track]]\nname = \"a\"\ntype = \"interface\"\ninterface = \"eth1\"\n".repeat(2);
        assert_eq!(
            read(&twice),
            Err(vec!["a:8:1: [[track]] `a` appears twice: names must be unique".to_owned()])
        );
        let many = |count| {
            (0..count).map(|n| {
                format!("[[track]]\nname = \"t{n}\"\ntype = \"interface\"\ninterface = \"eth1\"\n")
            })
        };
        assert_eq!(read(&many(32).collect::<String>()).unwrap().len(), 32);
        assert_eq!(
            read(&many(33).collect::<String>()).unwrap_err(),
            ["a:132:1: [[track]]: at most 32"]
        );
        let text = "roles = [\"director\"]\naddress = \"10.0.0.11\"\n[[track]]\nname = \"a\"\n\
             type = \"script\"\nscript = \"b\"\n";
        let problems = AgentConfig::parse("a", text, "d1").unwrap_err().lines();
        assert_eq!(
            problems,
            ["a:3:1: [[track]] of type \"script\" needs [scripts], which sets the user that \
                 runs it"]
        );
    }
}
