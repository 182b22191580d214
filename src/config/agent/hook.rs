//! Parses the `[[hook]]` and `[[resource]]` tables.

use super::command::{self, DefaultUser};
use crate::{
    document::{TableReader, parsed, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::{
    Environment, Hook, HookSubject, MAX_HOOKS, NO_HOOK_TIMEOUT, Resource, ShellCommand, Trigger,
    UnitName, VipName,
};
use std::{ops::RangeInclusive, time::Duration};

const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_hours(1);
/// keepalived has no limit. This one only keeps a hung command from blocking later ones forever.
const HOOK_TIMEOUT: Duration = Duration::from_mins(5);
/// systemd's `DefaultTimeoutStartSec`.
const UNIT_TIMEOUT: Duration = Duration::from_secs(90);
const MAX_RESOURCES: usize = 64;
const MAX_UNITS: usize = 32;

pub(super) fn hooks(
    table: &mut TableReader<'_>,
    default_user: DefaultUser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<Hook> {
    let tables = table.tables("hook", "[[hook]]", problems);
    if let Some(extra) = tables.get(MAX_HOOKS) {
        problems.add(extra.at, format!("[[hook]]: at most {MAX_HOOKS}"));
    }
    let numbered = tables.into_iter().zip(1..);
    numbered.filter_map(|(table, number)| hook(table, number, default_user, problems)).collect()
}

fn hook(
    mut table: TableReader<'_>,
    number: usize,
    default_user: DefaultUser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Hook> {
    if ["vip", "sync", "service"].iter().filter(|key| table.has(key)).count() != 1 {
        problems.add(table.at, "[[hook]] needs `vip`, `sync` or `service`, and only one of them");
        return None;
    }
    let subject = subject(&mut table, problems);
    let (own, others, owner): (&[Trigger], &[Trigger], _) = if table.has("service") {
        (&Trigger::OF_POOLS, &Trigger::OF_GROUPS, "`vip` or `sync`")
    } else {
        (&Trigger::OF_GROUPS, &Trigger::OF_POOLS, "`service`")
    };
    for key in others.iter().map(|trigger| trigger.key()).chain(["server"]) {
        if let Some(at) = table.unread(key) {
            problems.add(at, format!("`{key}` is for a [[hook]] with {owner}"));
        }
    }
    if !own.iter().chain(others).any(|trigger| table.has(trigger.key())) {
        problems.add(table.at, format!("[[hook]] needs a command, such as `{}`", own[0].key()));
    }
    let mut line = |trigger: &Trigger| {
        Some((*trigger, table.optional(trigger.key(), text(command::line), problems)?.value))
    };
    let lines: Vec<(Trigger, String)> = own.iter().filter_map(&mut line).collect();
    let user = command::user(&mut table, default_user, problems);
    let environment = command::environment(&mut table, problems);
    let limit = if environment == Environment::Agent { HOOK_TIMEOUT } else { NO_HOOK_TIMEOUT };
    let timeout = table.with_default("timeout", text(value::duration(TIMEOUTS)), limit, problems);
    table.finish(problems);
    let user = user?;
    let commands = lines.into_iter().map(|(trigger, line)| {
        (trigger, ShellCommand { line, user: user.clone(), environment: environment.clone() })
    });
    Some(Hook { number, subject: subject?, commands: commands.collect(), timeout: timeout? })
}

fn subject(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<HookSubject> {
    if table.has("vip") {
        return Some(HookSubject::Vip(table.optional("vip", parsed, problems)?.value));
    }
    if table.has("sync") {
        return Some(HookSubject::Sync(table.optional("sync", parsed, problems)?.value));
    }
    let server = table.optional("server", parsed, problems);
    let service = table.optional("service", parsed, problems)?.value;
    Some(match server {
        Some(server) => HookSubject::Server(service, server.value),
        None => HookSubject::Service(service),
    })
}

pub(super) fn resources(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<Resource> {
    let tables = table.tables("resource", "[[resource]]", problems);
    if let Some(extra) = tables.get(MAX_RESOURCES) {
        problems.add(extra.at, format!("[[resource]]: at most {MAX_RESOURCES}"));
        return Vec::new();
    }
    let mut resources = Vec::new();
    for table in tables {
        let read = resource(table, &resources, problems);
        resources.extend(read);
    }
    resources
}

fn resource(
    mut table: TableReader<'_>,
    earlier: &[Resource],
    problems: &mut ProblemCollector<'_>,
) -> Option<Resource> {
    let vip = table.required("vip", parsed::<VipName>, problems);
    let listed = table.required_list("units", parsed::<UnitName>, problems);
    let timeout =
        table.with_default("timeout", text(value::duration(TIMEOUTS)), UNIT_TIMEOUT, problems);
    table.finish(problems);
    let vip = vip?;
    let listed = listed?;
    if earlier.iter().any(|other| other.vip.matches(&vip.value)) {
        problems.add(
            vip.at,
            format!("VIP group {} has two [[resource]] tables: merge their `units`", vip.value),
        );
    }
    if listed.is_empty || listed.items.len() > MAX_UNITS {
        problems.add(listed.at, format!("`units`: name 1 to {MAX_UNITS} units"));
        return None;
    }
    let mut units = Vec::new();
    for unit in listed.items {
        if earlier
            .iter()
            .flat_map(|other| &other.units)
            .chain(&units)
            .any(|other| *other == unit.value)
        {
            problems.add(
                unit.at,
                format!("`units`: {} appears twice: a unit follows one VIP group", unit.value),
            );
        }
        units.push(unit.value);
    }
    Some(Resource { vip: vip.value, units, timeout: timeout? })
}

#[cfg(test)]
mod tests {
    use crate::AgentConfig;
    use lvs_model::{HookSubject, RunAs, SHARED_DISK, ScriptUser, TrackKind, Trigger};
    use std::assert_matches;

    fn read(lines: &str) -> Result<AgentConfig, Vec<String>> {
        let text = format!("roles = [\"director\"]\naddress = \"10.0.0.11\"\n{lines}");
        AgentConfig::parse("a", &text, "d1").map_err(|problems| problems.lines())
    }

    #[test]
    fn commands_run_as_root_only_if_they_say_so() {
        let config = read(
            r#"
            scripts.user = 997
            command = [{ name = "dig", command = "dig x", user = "named" }]
            track = [
              { name = "a", type = "command", command = "killall -0 x", user = "root" },
              { name = "b", type = "ping", addresses = "10.0.0.1" },
            ]
            hook = [
              { vip = "VI_1", on_master = "up", on_change = 'all "$@"' },
              { service = "web", server = "r1", on_down = "down", user = 0 },
            ]
            resource = [{ vip = "VI_1", units = ["httpd"] }]
            "#,
        )
        .unwrap();
        let commands: Vec<String> = config
            .shell_commands()
            .map(|command| format!("{}: {}", command.user, command.line))
            .collect();
        let expected = [
            "named: dig x",
            "root: killall -0 x",
            "997: up",
            "997: all \"$@\"",
            "root: down",
            "root: exec systemctl start -- 'httpd'",
            "root: exec systemctl stop -- 'httpd'",
            "root: echo $(systemctl show -p LoadState,ActiveState,SubState -- 'httpd')",
        ];
        assert_eq!(commands, expected);
        assert_eq!(config.tracks[1].kind, TrackKind::Ping(vec![[10, 0, 0, 1].into()]));
        assert_eq!(
            config.hooks[0].commands[&Trigger::Master].user,
            RunAs::User(ScriptUser::Id(997))
        );
        assert_matches!(config.hooks[1].subject, HookSubject::Server(..));
    }

    #[test]
    fn only_like_keepalived_leaves_the_sandbox_and_the_timeout() {
        let hook = |keys: &str| {
            let lines = format!("hook = [{{ vip = 'a', on_master = 'x', user = 'nobody'{keys} }}]");
            let config = read(&lines).unwrap();
            let hook = &config.hooks[0];
            let runners = (config.needs_script_runner(), config.needs_root_runner());
            (runners, hook.is_concurrent(), hook.timeout)
        };
        assert_eq!(hook(""), ((true, false), false, super::HOOK_TIMEOUT));
        assert_eq!(
            hook(", like_keepalived = true"),
            ((false, true), true, lvs_model::NO_HOOK_TIMEOUT)
        );
    }

    #[test]
    fn mistakes_are_explained() {
        for (lines, expected) in [
            ("hook = [{ vip = 'a', on_master = 'x' }]", "needs `user`"),
            ("hook = [{ vip = 'a', on_stop = 'x', user = 'a', group = 'b' }]", "like_keepalived"),
            ("hook = [{ vip = 'a', sync = 'b' }]", "and only one of them"),
            ("hook = [{ vip = 'a', user = 'root' }]", "needs a command, such as `on_master`"),
            (
                "hook = [{ vip = 'a', on_up = 'x', user = 'root' }]",
                "is for a [[hook]] with `service`",
            ),
            ("hook = [{ service = 'a', on_up = ' ', user = 'root' }]", "the command is empty"),
            ("command = [{ name = 'a', command = \"\\b\", user = 'root' }]", "control character"),
            ("track = [{ name = 'a', type = 'command', command = 'x' }]", "needs `user`"),
            ("track = [{ name = 'a', type = 'ping', addresses = [] }]", "name 1 to 16"),
            (
                "track = [{ name = 'a', type = 'file', path = '/a', user = 'root' }]",
                "type \"command\"",
            ),
            ("resource = [{ vip = 'a', units = ['data.mount', 'b'] }]", SHARED_DISK),
            ("resource = [{ vip = 'a', units = ['b', 'b'] }]", "appears twice"),
            ("resource = [{ vip = 'a', units = 'b' }, { vip = 'A', units = 'c' }]", "merge their"),
            ("notify = [{ fifo = '/a', lines = 'rs' }]", "use vrrp or lvs"),
        ] {
            let errors = read(lines).unwrap_err();
            assert!(errors.len() == 1 && errors[0].contains(expected), "{lines}: {errors:?}");
        }
    }
}
