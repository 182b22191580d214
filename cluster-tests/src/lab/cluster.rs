//! Forms the cluster: starts the agents, runs `init`, `join` and `apply`, and waits for the
//! kernels.

use super::{
    daemons, holders,
    hosts::Host,
    ipvs::{self, Service},
    marks::{self, Mark},
    report, stagger, ticks,
};
use anyhow::{Context, Result, bail};
use std::{
    fmt::Write,
    net::{Ipv4Addr, SocketAddrV4},
    path::Path,
    process::Stdio,
    time::Duration,
};

/// The demo's cluster file.
pub const DEFAULT: &str = include_str!("../../cluster.toml");

/// Timeout for a new agent to answer a command.
const AGENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the configuration to reach every kernel and for the servers to come up.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for the voter set to reach its final size.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(30);

/// The kernel state that a cluster file should produce.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Expected {
    vips: Vec<Ipv4Addr>,
    services: Vec<Service>,
}

impl Expected {
    /// Parses a cluster file leniently, since validation is the agent's job. Ignores everything but
    /// IPv4.
    pub fn read(path: &Path) -> Result<Self> {
        let text =
            std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
        Self::parse(&text).with_context(|| format!("parse {}", path.display()))
    }

    fn parse(text: &str) -> Result<Self> {
        let file: toml::Table = text.parse()?;
        let tables = |holder: &toml::Table, key: &str| -> Vec<toml::Table> {
            let list = holder.get(key).and_then(toml::Value::as_array).cloned().unwrap_or_default();
            list.into_iter().filter_map(|value| value.try_into().ok()).collect()
        };
        let text_of = |table: &toml::Table, key: &str| {
            table.get(key).and_then(toml::Value::as_str).unwrap_or("").to_owned()
        };
        let port_of = |table: &toml::Table| {
            table
                .get("port")
                .and_then(toml::Value::as_integer)
                .and_then(|port| u16::try_from(port).ok())
        };
        let mut expected = Self::default();
        let mut groups = Vec::new();
        for vip in tables(&file, "vip") {
            let addresses =
                vip.get("addresses").and_then(toml::Value::as_array).cloned().unwrap_or_default();
            let addresses: Vec<Ipv4Addr> = addresses
                .iter()
                .filter_map(|address| address.as_str()?.split('/').next()?.parse().ok())
                .collect();
            expected.vips.extend(&addresses);
            groups.push((text_of(&vip, "name"), addresses));
        }
        for service in tables(&file, "service") {
            let group = text_of(&service, "vip");
            let Some(port) = port_of(&service) else { continue };
            let servers: Vec<(SocketAddrV4, u32)> = tables(&service, "server")
                .iter()
                .filter_map(|server| {
                    let weight =
                        server.get("weight").and_then(toml::Value::as_integer).unwrap_or(1);
                    let ip = text_of(server, "address").parse().ok()?;
                    Some((
                        SocketAddrV4::new(ip, port_of(server).unwrap_or(port)),
                        u32::try_from(weight).ok()?,
                    ))
                })
                .collect();
            let named = service.get("addresses").and_then(toml::Value::as_array);
            let is_on = |vip: &&Ipv4Addr| {
                named.is_none_or(|named| {
                    named.iter().any(|name| name.as_str() == Some(&vip.to_string()))
                })
            };
            let addresses = groups
                .iter()
                .filter(|(name, _)| *name == group)
                .flat_map(|(_, addresses)| addresses)
                .filter(is_on);
            expected.services.extend(addresses.map(|&vip| {
                Service {
                    protocol: Some(text_of(&service, "protocol"))
                        .filter(|named| !named.is_empty())
                        .unwrap_or_else(|| "tcp".to_owned()),
                    address: SocketAddrV4::new(vip, port),
                    servers: servers.clone(),
                }
            }));
        }
        Ok(expected)
    }

    /// Describes what the kernels lack: first the fatal differences, then the servers that are out
    /// of rotation.
    fn missing(&self, members: &[Host]) -> Result<(String, String)> {
        let mut hard = String::new();
        let mut soft = String::new();
        for &vip in &self.vips {
            let holders = holders::find(vip)?;
            if holders.len() != 1 {
                writeln!(hard, "  {vip} is held by {holders:?}, not by one director")?;
            }
        }
        for director in Host::directors().filter(|director| members.contains(director)) {
            let table = ipvs::table(director)?;
            for service in &self.services {
                let Some(seen) = table.iter().find(|seen| {
                    seen.address == service.address && seen.protocol == service.protocol
                }) else {
                    writeln!(hard, "  {director} has no IPVS service {}", service.address)?;
                    continue;
                };
                for (server, weight) in &service.servers {
                    let in_rotation = seen
                        .servers
                        .iter()
                        .any(|(address, weight)| address == server && *weight > 0);
                    if *weight > 0 && !in_rotation {
                        writeln!(
                            soft,
                            "  {director} does not have {server} in rotation for {}",
                            service.address
                        )?;
                    }
                }
            }
        }
        Ok((hard, soft))
    }

    /// Waits until the kernels match the file. With `strict`, every server must also be in
    /// rotation.
    pub fn wait(&self, members: &[Host], strict: bool) -> Result<()> {
        let mut last = (String::new(), String::new());
        let mut failure = None;
        ticks::poll(CONFIG_TIMEOUT, Duration::from_millis(50), || match self.missing(members) {
            Ok(missing) => {
                last = missing;
                last.0.is_empty() && last.1.is_empty()
            }
            Err(error) => {
                failure = Some(error);
                true
            }
        });
        if let Some(error) = failure {
            return Err(error);
        }
        let (hard, soft) = last;
        if !hard.is_empty() || (strict && !soft.is_empty()) {
            bail!(
                "the kernels do not match the cluster file after {CONFIG_TIMEOUT:?}:\n{hard}{soft}"
            );
        }
        if !soft.is_empty() {
            report::note(format!(
                "lab: servers out of rotation (possibly intended):\n{}",
                soft.trim_end()
            ));
        }
        Ok(())
    }
}

/// Runs `lvs-agent` on a host and returns its output. Retries on failure, because a new agent takes
/// a moment to open its socket.
fn agent(host: Host, args: &[&str]) -> Result<Vec<u8>> {
    let mut message = String::new();
    let mut printed = Vec::new();
    let done = ticks::poll(AGENT_TIMEOUT, Duration::from_millis(100), || {
        let output = daemons::command_on(host, "lvs-agent")
            .and_then(|mut command| Ok(command.args(args).stdin(Stdio::null()).output()?));
        match output {
            Ok(output) if output.status.success() => {
                printed = output.stdout;
                true
            }
            Ok(output) => {
                message = format!(
                    "{}: {}",
                    output.status,
                    String::from_utf8_lossy(&output.stderr).trim()
                );
                false
            }
            Err(error) => {
                message = format!("{error:#}");
                false
            }
        }
    });
    if !done {
        // Redact the token, which would otherwise appear in the log of every failed run.
        let shown: Vec<&str> =
            args.iter().map(|&arg| if arg.starts_with("lvs1_") { "TOKEN" } else { arg }).collect();
        bail!(
            "on {host}: lvs-agent {} still fails after {AGENT_TIMEOUT:?}; last error: {message}",
            shown.join(" ")
        );
    }
    Ok(printed)
}

/// Extracts the token from the output of `token create --json`.
fn token(printed: &[u8]) -> Result<String> {
    let message: serde_json::Value =
        serde_json::from_slice(printed).context("the agent's output is not JSON")?;
    let token = message["token"].as_str();
    token.map(str::to_owned).context("the agent printed no token")
}

/// Forms a cluster from fresh hosts, with `init` on the first. Applies `file` and waits until it
/// serves.
pub fn form(file: &Path, members: &[Host], strict: bool) -> Result<()> {
    let expected = Expected::read(file)?;
    let [founder, others @ ..] = members else { bail!("no hosts given") };
    marks::set(&Mark::Form);
    stagger::each(members, daemons::start_agent)?;
    agent(*founder, &["init"])?;
    let uses = others.len().max(1).to_string();
    let roles = "director,real-server,witness";
    let create = ["token", "create", "--json", "--uses", &uses, "--roles", roles];
    let token = token(&agent(*founder, &create)?)?;
    let seed = founder.address().to_string();
    for &host in others {
        stagger::pause(host, members.len())?;
        agent(host, &["join", &seed, "--token", &token])?;
    }
    agent(*founder, &["apply", &file.display().to_string()])?;
    wait_ready(&expected, members, strict)?;
    marks::set(&Mark::Formed);
    Ok(())
}

/// Waits until a freshly started cluster serves and has all its voters.
pub fn wait_ready(expected: &Expected, members: &[Host], strict: bool) -> Result<()> {
    expected.wait(members, strict)?;
    wait_for_voters(members)
}

/// Waits for the final number of voters. They are added one by one, and until then a single failure
/// may cost the quorum.
fn wait_for_voters(members: &[Host]) -> Result<()> {
    let mut voters = 0;
    let mut expected = 1;
    let done = ticks::poll(VOTERS_TIMEOUT, Duration::from_millis(250), || {
        let core;
        (voters, core) =
            members.first().and_then(|&founder| count_voters(founder).ok()).unwrap_or_default();
        expected = expected_voters(members.len(), core);
        voters == expected
    });
    if done { Ok(()) } else { bail!("only {voters} of {expected} voters after {VOTERS_TIMEOUT:?}") }
}

/// The expected number of voters: odd, at most five, and at most three if `core` (the number of
/// directors and witnesses) is two.
fn expected_voters(nodes: usize, core: usize) -> usize {
    let odd = if nodes.is_multiple_of(2) { nodes.saturating_sub(1) } else { nodes };
    odd.min(if core == 2 { 3 } else { 5 })
}

/// Returns the number of voters, and of directors and witnesses. The latter is 0 for a version
/// whose voter selection ignores roles.
fn count_voters(host: Host) -> Result<(usize, usize)> {
    let output = daemons::command_on(host, "lvs-agent")?
        .args(["status", "--json"])
        .stdin(Stdio::null())
        .output()?;
    let status: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let cluster = &status["cluster"];
    // A restarted agent may list voters from its disk that it has not reached yet.
    let all_reachable = status["nodes"]
        .as_array()
        .is_some_and(|nodes| nodes.iter().all(|node| node["reachable"] == true));
    let voters =
        cluster["voters"].as_array().filter(|_| cluster["quorum"] == true && all_reachable);
    let is_core = |node: &&serde_json::Value| {
        let has = |role: &str| {
            node["roles"].as_array().is_some_and(|roles| roles.iter().any(|own| own == role))
        };
        !cluster["level"].is_null() && (has("director") || has("witness"))
    };
    Ok((
        voters.map_or(0, Vec::len),
        status["nodes"].as_array().into_iter().flatten().filter(is_core).count(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_file_has_one_vip_and_three_servers() {
        let expected = Expected::parse(DEFAULT).unwrap();
        assert_eq!(expected.vips, [super::super::hosts::VIP]);
        let [service] = expected.services.as_slice() else { panic!("one service: {expected:?}") };
        assert_eq!(service.address, "10.0.0.100:80".parse().unwrap());
        assert_eq!(service.servers.len(), 3);
    }

    #[test]
    fn voter_count_is_odd_and_at_most_five() {
        assert_eq!(
            [1, 2, 3, 4, 5, 6, 30].map(|nodes| expected_voters(nodes, 1)),
            [1, 1, 3, 3, 5, 5, 5]
        );
        assert_eq!([2, 3, 5, 30].map(|nodes| expected_voters(nodes, 2)), [1, 3, 3, 3]);
    }

    #[test]
    fn token_is_parsed_from_token_create() {
        assert_eq!(token(br#"{"token":"lvs1_b","id":"00"}"#).unwrap(), "lvs1_b");
        assert!(token(br#"{"token":null}"#).is_err());
    }

    #[test]
    fn omitted_keys_use_the_agents_defaults() {
        let tcp = Expected::parse(
            "[[vip]]\nname='v'\naddresses=['10.0.0.101']\n[[service]]\nvip='v'\nport=80\n",
        )
        .unwrap();
        assert_eq!(tcp.services[0].protocol, "tcp");
        let expected = Expected::parse(
            "[[vip]]\nname='v'\naddresses=['10.0.0.101/32','fd00::1']\n[[service]]\nname='s'\nvip='v'\nprotocol='udp'\nport=53\n\
             [[service.server]]\naddress='10.0.0.21'\n[[service.server]]\naddress='10.0.0.22'\nport=5353\nweight=0\n",
        )
        .unwrap();
        assert_eq!(
            expected.services[0].servers,
            [("10.0.0.21:53".parse().unwrap(), 1), ("10.0.0.22:5353".parse().unwrap(), 0)]
        );
    }
}
