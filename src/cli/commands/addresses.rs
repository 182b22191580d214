//! Parses the command line, and asks the agent for the names of the addresses in it.

use super::{block_on, client, lookup::LookupMatches};
use crate::{
    Args, CliCommand, CommandFailure, Exit,
    args::{ObjectKind, parse_with_names},
    progress, terminal,
};
use lvs_api::Status;
use lvs_model::{ServerName, ServerSelector, state::join_abbreviated};
use std::{
    ffi::OsString,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::time::timeout;

/// A command line that cannot be run.
#[derive(Debug)]
pub(crate) enum ParseError {
    /// Wrong arguments, or a request for help.
    Usage(clap::Error),
    /// The agent could not be asked for a name.
    Agent(CommandFailure),
}

/// Contacts the agent only if an address stands for a name.
pub(crate) fn parse(words: &[OsString]) -> Result<Args, ParseError> {
    // The first pass finds the agent, whose options may follow the address.
    let has_address = Arc::new(AtomicBool::new(false));
    let noticed = has_address.clone();
    let args = parse_with_names(words, move |_, _| {
        noticed.store(true, Ordering::Relaxed);
        Ok("placeholder".to_owned())
    });
    let args = args.map_err(ParseError::Usage)?;
    terminal::use_json(args.json);
    if !has_address.load(Ordering::Relaxed) {
        return Ok(args);
    }
    let fetch = async { Ok::<_, CommandFailure>(client(&args)?.status().await?) };
    let status = Arc::new(match &args.command {
        // `health` keeps to its timeout, and reports any failure as it does a usage error.
        CliCommand::Health(opts) => block_on(async {
            let late = CommandFailure::new(Exit::NoQuorum, "the agent did not respond in time");
            timeout(opts.timeout, fetch).await.unwrap_or(Err(late))
        })
        .map_err(|failure| failure.lines.into_iter().next().unwrap_or_default()),
        _ => {
            let reported = progress::report(progress::WAITING_FOR_AGENT, fetch);
            Ok(block_on(reported).map_err(ParseError::Agent)?)
        }
    });
    parse_with_names(words, move |kind, address| name_of(status.as_ref().as_ref()?, kind, address))
        .map_err(ParseError::Usage)
}

fn name_of(status: &Status, kind: ObjectKind, address: &ServerSelector) -> Result<String, String> {
    let is_named = |name: &str| name == address.server();
    let found = match LookupMatches::in_status(status, address, Some(kind)) {
        Ok(found) => found,
        // An IPv4 address is also a valid name, so the command itself decides, as for any name.
        Err(_) if address.server().parse::<ServerName>().is_ok() => return Ok(address.to_string()),
        Err(why) => return Err(why),
    };
    let has_name = found.servers.iter().any(|(_, server)| is_named(server.name.as_str()));
    let servers = found.servers.iter().filter(|(_, one)| !has_name || is_named(one.name.as_str()));
    let names: Vec<String> = servers
        .map(|(service, server)| format!("{}/{}", service.name, server.name))
        .chain(found.vip.map(|vip| vip.name.to_string()))
        .chain(found.service.map(|service| service.name.to_string()))
        .chain(found.node.map(|node| node.name.to_string()))
        .collect();
    match names.as_slice() {
        [name] => Ok(name.clone()),
        _ => Err(format!("{address} is the address of {}: name one", join_abbreviated(&names))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use lvs_api::status::sample;
    use std::assert_matches;

    fn words(line: &str) -> Vec<OsString> {
        format!("lvs-agent {line}").split(' ').map(OsString::from).collect()
    }

    fn resolved(status: Status, line: &str) -> Result<Args, String> {
        parse_with_names(&words(line), move |kind, address| name_of(&status, kind, address))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn address_stands_for_any_name() {
        for (pasted, named) in [
            ("switchover 10.0.0.100 --to 10.0.0.12:7400", "switchover web --to d2"),
            ("maintenance on 10.0.0.22", "maintenance on r2"),
            (
                "drain --node 10.0.0.21,r2 --service 10.0.0.100:80",
                "drain --node r1,r2 --service http",
            ),
            ("stats --node=10.0.0.11:7400", "stats --node d1"),
            ("node remove 10.0.0.23:7400", "node remove r3"),
            ("node label 10.0.0.21 rack=10.0.0.22", "node label r1 rack=10.0.0.22"),
            ("server remove 10.0.0.22:80", "server remove http/r2"),
            ("service set 10.0.0.100:80 port=81", "service set http port=81"),
            ("vip remove 10.0.0.100", "vip remove web"),
            ("node remove 10.0.0.9", "node remove 10.0.0.9"),
            ("server add http/10.0.0.21 10.0.0.9", "server add http/10.0.0.21 10.0.0.9"),
            ("node allow 10.0.0.21", "node allow 10.0.0.21"),
        ] {
            let expected = Args::try_parse_from(words(named)).unwrap();
            assert_eq!(resolved(sample::status(), pasted), Ok(expected), "{pasted}");
        }
    }

    #[test]
    fn unknown_or_shared_address_is_refused() {
        let mut status = sample::status();
        let mut second = status.services[0].clone();
        second.name = "www".parse().unwrap();
        status.services.push(second);
        for (line, expected) in [
            ("server remove 10.0.0.22:80", "is the address of http/r2, www/r2: name one"),
            ("service remove 10.0.0.100:80", "is the address of http, www: name one"),
            ("verify --node 10.0.0.9:7400", "no node has the address 10.0.0.9:7400"),
        ] {
            let error = resolved(status.clone(), line).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn only_an_address_needs_the_agent() {
        let parse = |line: &str| parse(&words(&format!("{line} --socket /nonexistent")));
        assert!(parse("verify --node d1").is_ok());
        assert_matches!(parse("verify --node 10.0.0.11"), Err(ParseError::Agent(_)));
        assert_matches!(parse("health --service 10.0.0.100:80"), Err(ParseError::Usage(_)));
    }
}
