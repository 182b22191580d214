//! Command-line definitions of the attack commands.

use super::{
    Endpoint, capture, eavesdrop,
    flood::{self, Kind, Plan},
    frames, replay,
};
use crate::lab::{hosts::Host, namespaces, report, values::seconds};
use anyhow::Result;
use clap::Subcommand;
use lvs_model::Fingerprint;
use lvs_transport::token::JoinToken;
use std::{net::Ipv4Addr, path::PathBuf, time::Duration};

#[derive(Subcommand)]
pub enum Attack {
    /// Write every frame of the LAN to a file (pcap); prints frames=N bytes=N lost=N
    #[command(after_help = "Example:\n  \
            capture /tmp/all.pcap --for 10 & on d1 lvs-agent apply cluster.toml; wait")]
    Capture {
        file: PathBuf,
        #[arg(long = "for", value_name = "SECONDS", value_parser = seconds)]
        span: Duration,
    },
    /// Search the agents' traffic in a capture for plaintext
    ///
    /// An IPv4 address is searched as text and as four bytes. Prints "readable: WORD …" for each
    /// word that occurs more often than in random data, then: datagrams=N connections=N bytes=N
    /// patterns=N readable=N.
    #[command(after_help = "Example:\n  \
            eavesdrop /tmp/all.pcap 10.0.0.11 shop-front --hex $(od -An -tx1 node.key | tr -d ' \
            \\n')")]
    Eavesdrop {
        file: PathBuf,
        words: Vec<String>,
        /// Bytes to search for
        #[arg(long, value_name = "DIGITS")]
        hex: Vec<String>,
        /// Ports to inspect [default: the agents' ports]
        #[arg(long, value_delimiter = ',')]
        ports: Vec<u16>,
    },
    /// Resend the agents' captured datagrams and connections from this host
    ///
    /// Prints one line: datagrams=N connections=N refused=N said=N heard=N closed=N. said and heard
    /// are the bytes sent and received on connections.
    #[command(after_help = "Examples:\n  \
            on c replay /tmp/all.pcap                     with the original source addresses\n  \
            on c replay /tmp/all.pcap --from 10.0.0.10    with the client's address")]
    Replay {
        file: PathBuf,
        /// Source address of the datagrams [default: the original sender's]
        #[arg(long)]
        from: Option<Ipv4Addr>,
        /// gossip, lease, raft or api
        #[arg(long)]
        only: Option<Endpoint>,
    },
    /// Print a well-formed join token for the CA with this fingerprint, which no cluster has issued
    ForgeToken {
        /// As in `lvs-agent status --json`: .cluster.security.authority
        authority: Fingerprint,
    },
    /// Flood a host with invalid datagrams or connections from this host
    ///
    /// `random` sends noise, half of it after a valid header. `mutated` sends captured input with
    /// flipped bits, changed lengths and numbers, and spliced parts. Sending is rate-limited so
    /// that nothing is dropped.
    ///
    /// For gossip and lease, at least half of the datagrams spoof a member, and it prints:
    /// datagrams=N bytes=N spoofed=N longest=N. For raft and api, some connections stay open and
    /// some complete a TLS handshake without a certificate, and it prints: frames=N connections=N
    /// refused=N handshakes=N bytes=N closed=N.
    #[command(after_help = "Example:\n  \
            on c flood d1 --at lease --kind mutated --count 100000 --capture /tmp/all.pcap")]
    Flood {
        host: Host,
        /// gossip, lease, raft or api
        #[arg(long)]
        at: Endpoint,
        #[arg(long)]
        kind: Kind,
        #[arg(long)]
        count: u64,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Capture file with the input to mutate
        #[arg(long, value_name = "FILE")]
        capture: Option<PathBuf>,
    },
}

/// Runs an attack command. `capture` runs on the switch, the others on the caller's host.
pub fn run(attack: Attack) -> Result<()> {
    match attack {
        Attack::Capture { file, span } => {
            namespaces::enter_lab()?;
            report::line(capture::run(&file, span)?);
        }
        Attack::Eavesdrop { file, words, hex, ports } => {
            report::line(eavesdrop::run(&file, &ports, &words, &hex)?)
        }
        Attack::Replay { file, from, only } => {
            report::line(replay::run(&file, &replay::Plan { from, only })?)
        }
        Attack::ForgeToken { authority } => {
            report::line(JoinToken::generate(authority).text().as_str())
        }
        Attack::Flood { host, at, kind, count, seed, capture } => {
            let plan = Plan { host, endpoint: at, kind, count, seed };
            if at.is_udp() {
                report::line(flood::run(&plan, capture.as_deref())?);
            } else {
                report::line(frames::run(&plan, capture.as_deref())?);
            }
        }
    }
    Ok(())
}
