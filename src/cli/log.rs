//! Sets up logging for the guard and the worker: one line per event, on stderr.

mod writer;

use super::{
    args::{LogArgs, LogFormat},
    terminal,
};
use std::io::stderr;
use tracing_subscriber::{EnvFilter, Layer, layer::SubscriberExt, reload, util::SubscriberInitExt};

/// These libraries log on every heartbeat what the agent already logs. openraft reports leader
/// changes and unreachable peers as errors, and its fatal errors end the worker, which logs them.
/// chitchat warns whenever it sends a whole state to a node that has restarted, and netlink_proto
/// about each message of a cancelled dump. The user's filter is appended, so it overrides this one.
const QUIET: &str = "openraft=off,chitchat=warn,chitchat::state=error,netlink_proto=error";

/// Filters may name a component as `lvs_agent::COMPONENT`, whichever crate it lives in. Released
/// configuration files use these names, so they must not change. One may have several modules.
const COMPONENTS: [(&str, &str); 36] = [
    ("agent", "lvs_anycast"),
    ("agent", "lvs_director"),
    ("agent", "lvs_diagnostics"),
    ("agent", "lvs_handover"),
    ("agent", "lvs_host"),
    ("agent", "lvs_probes"),
    ("agent", "lvs_cluster::replica"),
    ("agent", "lvs_queries"),
    ("agent", "lvs_status"),
    ("agent", "lvs_worker"),
    ("api", "lvs_api"),
    ("base", "lvs_base"),
    ("cli", "lvs_cli"),
    ("clock", "lvs_base::clock"),
    ("config", "lvs_config"),
    ("events", "lvs_events"),
    ("gossip", "lvs_cluster::gossip"),
    ("guard", "lvs_vip::guard"),
    ("health", "lvs_health"),
    ("in_path", "lvs_health::path_probe"),
    ("kernel", "lvs_kernel"),
    ("link", "lvs_transport"),
    ("members", "lvs_cluster::members"),
    ("neighbours", "lvs_probes::neighbours"),
    ("peers", "lvs_cluster::rpc"),
    ("raft", "lvs_cluster::raft"),
    ("reconcile", "lvs_reconcile"),
    ("repeats", "lvs_base::repeats"),
    ("rules", "lvs_model::state"),
    ("status", "lvs_status"),
    ("tasks", "lvs_base::tasks"),
    ("verdict", "lvs_model::verdict"),
    ("verify", "lvs_diagnostics::verify"),
    ("vip", "lvs_vip::lease"),
    ("vip_probe", "lvs_probes::vip_probe"),
    ("vrrp", "lvs_vip::vrrp"),
];

/// Starts logging, with the filter from `--log` or `LVS_AGENT_LOG`, or else the `configured` one.
pub fn start(args: &LogArgs, configured: &str) {
    let (filter, handle) = reload::Layer::new(parse(args.log.as_deref().unwrap_or(configured)));
    if args.log.is_none() {
        // Fails only if this subscriber was not installed.
        lvs_base::log_filter::register(move |wanted| drop(handle.reload(parse(wanted))));
    }
    let colours = terminal::colours(&stderr());
    let is_json = matches!(args.format(), LogFormat::Json);
    let builder = tracing_subscriber::fmt::layer()
        .with_writer(writer::Stderr::new(colours, is_json))
        .with_ansi(colours);
    let output = match args.format() {
        LogFormat::Json => builder.json().flatten_event(true).boxed(),
        // The journal adds its own timestamps.
        LogFormat::Text if writer::is_journal() => builder.compact().without_time().boxed(),
        LogFormat::Text => builder.compact().boxed(),
    };
    // Fails only if a subscriber is already installed, which is harmless.
    let _ = tracing_subscriber::registry().with(filter).with(output).try_init();
}

fn parse(filter: &str) -> EnvFilter {
    EnvFilter::try_new(format!("{QUIET},{}", resolve(filter)))
        .unwrap_or_else(|_| EnvFilter::new(lvs_config::agent::DEFAULT_LOG))
}

/// Replaces each `lvs_agent::COMPONENT` in `filter` with its module, and a bare `lvs_agent` with
/// the prefix that all crates share.
fn resolve(filter: &str) -> String {
    let resolve = |directive: &str| {
        let rest = directive.trim_start().strip_prefix("lvs_agent")?;
        let Some(path) = rest.strip_prefix("::") else { return Some(format!("lvs_{rest}")) };
        let (name, rest) = path.split_at(path.find([':', '=', '[']).unwrap_or(path.len()));
        let modules = COMPONENTS.iter().filter(|(component, _)| *component == name);
        modules
            .map(|(_, module)| format!("{module}{rest}"))
            .reduce(|all, one| format!("{all},{one}"))
    };
    let directives = filter.split(',').map(|part| resolve(part).unwrap_or_else(|| part.to_owned()));
    directives.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::filter::{LevelFilter, Targets};

    fn logs_debug(filter: &str, target: &str) -> bool {
        let targets: Targets = resolve(filter).parse().unwrap();
        targets.would_enable(target, &LevelFilter::DEBUG.into_level().unwrap())
    }

    #[test]
    fn component_filters_select_their_crate() {
        assert!(logs_debug("info,lvs_agent::guard=debug", "lvs_vip::guard::groups"));
        assert!(!logs_debug("info,lvs_agent::guard=debug", "lvs_vip::lease"));
        assert!(logs_debug("lvs_agent::raft::io=debug", "lvs_cluster::raft::io::disk"));
        assert!(!logs_debug("lvs_agent::raft::io=debug", "lvs_cluster::raft::task"));
        assert!(logs_debug("lvs_agent::agent=debug", "lvs_diagnostics::monitors"));
        assert!(logs_debug("lvs_vip::guard=debug", "lvs_vip::guard"));
    }

    #[test]
    fn bare_name_selects_all_crates_but_no_library() {
        for target in ["lvs_agent", "lvs_health::task", "lvs_worker"] {
            assert!(logs_debug("warn,lvs_agent=debug", target), "{target}");
        }
        assert!(!logs_debug("warn,lvs_agent=debug", "openraft::core"));
    }

    #[test]
    fn errors_of_openraft_are_hidden_unless_requested() {
        let logs_errors = |wanted: &str| {
            let targets: Targets = format!("{QUIET},{wanted}").parse().unwrap();
            targets.would_enable("openraft::replication", &LevelFilter::ERROR.into_level().unwrap())
        };
        assert!(!logs_errors("info") && logs_errors("info,openraft=info"));
    }

    fn exists(module: &str) -> bool {
        let sources = lvs_base::io::scratch::repository_root().join("src");
        let path = sources.join(module.trim_start_matches("lvs_").replace("::", "/"));
        path.is_dir() || path.with_extension("rs").is_file()
    }

    #[test]
    fn every_component_names_an_existing_module() {
        for (component, module) in COMPONENTS {
            assert!(exists(module), "{component}: {module}");
        }
    }
}
