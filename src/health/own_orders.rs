//! Local overrides: files beside the agent's socket with which a real server drains, stops or
//! down-weights itself.

use super::own_services::servers_here;
use lvs_base::clock::unix_ms;
use lvs_model::{ServiceName, Weight, state::{ClusterState, Target}, verdict::{Finding, Observation, Reason, asked_if_checked}};
use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

/// The file for all services of the machine. `serving.SERVICE` applies to one service and takes
/// precedence.
pub const FILE: &str = "serving";

/// The path of the file for one service, or for all if `service` is `None`.
pub fn file_of(directory: &Path, service: Option<&ServiceName>) -> PathBuf {
    directory.join(service.map_or_else(|| FILE.to_owned(), |service| format!("{FILE}.{service}")))
}

/// The contents of an override file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OwnOrder {
    /// No new connections.
    Drain,
    /// Out of rotation immediately.
    Stop,
    /// This percentage of the configured weight.
    Weight(u8),
}

impl FromStr for OwnOrder {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let percent = |text: &str| text.strip_suffix('%')?.parse().ok().filter(|percent| (1..=100).contains(percent));
        let order = match words[..] {
            ["drain"] => Some(Self::Drain),
            ["stop"] => Some(Self::Stop),
            ["weight", part] => percent(part).map(Self::Weight),
            _ => None,
        };
        order.ok_or_else(|| {
            let shown: String = text.trim().chars().take(40).collect();
            format!("contains `{shown}`: write drain, stop or weight 50%, or remove it")
        })
    }
}

/// A real server that runs on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnServer {
    weight: Weight,
    check: OwnCheck,
    fingerprint: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OwnCheck {
    None,
    Process,
    Other,
}

/// The real servers that run on this node.
pub fn own_servers(state: &ClusterState, own: IpAddr) -> BTreeMap<Target, OwnServer> {
    let here = servers_here(state, own, |_, _| true).map(|(target, service, server)| {
        let check = match service.is_checked(server) {
            false => OwnCheck::None,
            true if service.needs_process(server) => OwnCheck::Process,
            true => OwnCheck::Other,
        };
        (target, OwnServer { weight: server.weight, check, fingerprint: asked_if_checked(service, server) })
    });
    here.collect()
}

/// Converts the parsed override files into self-reports. `previous` has the last reports, whose
/// start times are kept.
pub fn words(
    servers: &BTreeMap<Target, OwnServer>,
    orders: &BTreeMap<PathBuf, Result<OwnOrder, String>>,
    directory: &Path,
    former: &BTreeMap<Target, Observation>,
    unix: Duration,
) -> BTreeMap<Target, Observation> {
    let ordered = servers.iter().filter_map(|(target, server)| {
        let files = [file_of(directory, Some(&target.service)), file_of(directory, None)];
        let (file, order) = files.iter().find_map(|file| orders.get_key_value(file))?;
        Some((target, server, file.display(), order))
    });
    let word = |(target, server, file, order): (&Target, &OwnServer, std::path::Display<'_>, &Result<OwnOrder, String>)| {
        // An override must not vouch for a process check.
        let in_service = if server.check == OwnCheck::Process { Finding::Unable } else { Finding::Up };
        let (seen, weight, reason) = match order {
            // An unchecked server has no verdict, so `stop` falls back to draining.
            Ok(OwnOrder::Stop) if server.check != OwnCheck::None => (Finding::Down, None, format!("stopped by {file}")),
            Ok(OwnOrder::Stop | OwnOrder::Drain) => (in_service, Some(Weight(0)), format!("drained by {file}")),
            Ok(OwnOrder::Weight(percent)) => {
                let part = (u32::from(server.weight.0) * u32::from(*percent)).div_ceil(100);
                let weight = Weight(u16::try_from(part).unwrap_or(server.weight.0));
                (in_service, Some(weight), format!("weight reduced to {percent}% by {file}"))
            }
            Err(why) => (Finding::Unable, None, format!("{file} {why}")),
        };
        let reason = Reason::from(reason);
        let stands = former.get(target).filter(|word| word.reason == reason && word.fingerprint == server.fingerprint);
        let now = unix_ms(unix);
        let since_unix_ms = stands.map_or(now, |word| word.since_unix_ms);
        (target.clone(), Observation { seen, reason, weight, since_unix_ms, fingerprint: server.fingerprint })
    };
    ordered.map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{cluster, server_of, service, target};

    #[test]
    fn valid_overrides_parse_and_others_get_a_hint() {
        let read = |text: &str| text.parse::<OwnOrder>();
        assert_eq!(
            [read("drain\n"), read(" stop "), read("weight 30%")],
            [OwnOrder::Drain, OwnOrder::Stop, OwnOrder::Weight(30)].map(Ok)
        );
        for text in ["", "drained", "weight 30", "weight 0%", "weight 101%", "weight 30% please"] {
            assert!(read(text).unwrap_err().ends_with("write drain, stop or weight 50%, or remove it"), "{text}");
        }
    }

    #[test]
    fn service_file_wins_and_effect_depends_on_check() {
        let mut state = cluster();
        server_of(&mut state.rules, "r1").weight = Weight(5);
        let own = server_of(&mut state.rules, "r1").address;
        let directory = Path::new("/run/x");
        let says = |state: &ClusterState, files: &[(&str, &str)]| {
            let orders = files.iter().map(|(file, text)| (directory.join(file), text.parse())).collect();
            let words = words(&own_servers(state, own), &orders, directory, &BTreeMap::new(), Duration::from_secs(1));
            let word = words.get(&target("http", "r1"));
            word.map(|word| (word.seen, word.weight.map(|weight| weight.0), word.reason.to_string()))
        };
        let said = |seen, weight, reason: &str| Some((seen, weight, reason.to_owned()));
        assert_eq!(says(&state, &[]), None);
        assert_eq!(says(&state, &[("serving", "stop")]), said(Finding::Down, None, "stopped by /run/x/serving"));
        let both = [("serving", "stop"), ("serving.http", "weight 50%")];
        assert_eq!(says(&state, &both), said(Finding::Up, Some(3), "weight reduced to 50% by /run/x/serving.http"));
        assert_eq!(says(&state, &[("serving", "drain")]), said(Finding::Up, Some(0), "drained by /run/x/serving"));
        assert_eq!(says(&state, &[("serving", "x")]).unwrap().0, Finding::Unable);
        service(&mut state.rules).check = None;
        assert_eq!(says(&state, &[("serving", "stop")]), said(Finding::Up, Some(0), "drained by /run/x/serving"));
    }
}
