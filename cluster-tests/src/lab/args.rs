//! Command-line definitions of the lab's commands.

use super::{
    attack::args::Attack,
    hosts::{Host, REAL_SERVERS_DEFAULT, REAL_SERVERS_MAX, VIP},
    paths,
    probe::{
        self,
        target::{HttpTarget, TcpTarget},
    },
    stall::Lock,
    values::{at_least_zero, millis, percent, seconds, signal},
};
use clap::{CommandFactory, Parser, Subcommand};
use rustix::process::Signal;
use std::{
    ffi::OsString,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

#[derive(Parser)]
#[command(
    name = "lvs-lab",
    about = "Commands for use inside the lab; scripts/lab starts one",
    version
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: LabCommand,
}

#[derive(Parser)]
#[command(multicall = true)]
pub struct Multicall {
    #[command(subcommand)]
    pub command: LabCommand,
}

/// Names under which the binary is installed in the lab.
pub fn command_names() -> Vec<String> {
    Cli::command()
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .map(|command| command.get_name().to_owned())
        .collect()
}

#[derive(Subcommand)]
pub enum LabCommand {
    /// Run a command on a host, passing through its input, output and exit status
    #[command(
        after_help = "Examples:\n  on d1 lvs-agent status --json\n  on c curl -s http://$VIP/\n  \
            on r1 df /var/lib/lvs-agent"
    )]
    On {
        host: Host,
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<OsString>,
    },
    /// Power a host off: its link, processes and kernel state vanish at once, and its disk stays
    #[command(after_help = "Example:\n  power-off $(holder)")]
    PowerOff { host: Host },
    /// Power a host on with fresh kernel state, and start its web server and agent
    PowerOn { host: Host },
    /// Drop all traffic between two hosts, or between one host and all others
    #[command(after_help = "Examples:\n  cut d1 r1              drop both directions\n  \
            cut --one-way d1 r1    drop frames from d1 to r1\n  \
            cut d1                 isolate d1 from all hosts\n  \
            heal                   undo all of it")]
    Cut {
        /// Drop only frames from A to B (or to all hosts)
        #[arg(long)]
        one_way: bool,
        a: Host,
        b: Option<Host>,
    },
    /// Drop a percentage of a host's frames in each direction; 0 turns it off
    Loss {
        host: Host,
        #[arg(value_parser = percent)]
        percent: f64,
    },
    /// Delay a host's frames in each direction; 0 turns it off
    Delay {
        host: Host,
        #[arg(value_parser = at_least_zero)]
        ms: f64,
        /// Maximum deviation from the delay, in milliseconds
        #[arg(value_parser = at_least_zero, default_value = "0")]
        jitter: f64,
    },
    /// Remove all cuts, loss and delay
    Heal,
    /// Advance the wall clock of all hosts; works only in a guest kernel
    ClockAhead {
        #[arg(value_name = "SECONDS")]
        seconds: u32,
    },
    /// Kill the web server of a host with SIGKILL: new connections are reset
    CrashWeb { host: Host },
    /// Start the web server of a host and wait until it listens
    StartWeb { host: Host },
    /// Start the agents of hosts, now and at every later power-on
    StartAgent {
        #[arg(required = true)]
        hosts: Vec<Host>,
    },
    /// Pause before a host starts or joins, so that its timers are offset by $LVS_LAB_SEED
    #[command(
        after_help = "form-cluster and start-agent pause between their hosts themselves.\n\n\
            Example:\n  for host in d1 d2; do stagger $host && power-on $host; done"
    )]
    Stagger { host: Host },
    /// Stop a host's agent and wait until it has exited
    StopAgent {
        host: Host,
        /// TERM, INT, KILL (to guard and worker), HUP or QUIT
        #[arg(long, default_value = "TERM", value_parser = signal)]
        signal: Signal,
        /// How long to wait
        #[arg(long, value_name = "SECONDS", default_value = "15", value_parser = seconds)]
        wait: Duration,
    },
    /// Print "guard PID", "worker PID" and "runner PID" of a host's agent; exits 1 if none runs
    AgentPids { host: Host },
    /// Run the clock of a host's guard fast (or slow, if PERMILLE is negative), then keep the
    /// offset
    ///
    /// Prints a line when the skew starts. Runs until SIGTERM or until the guard exits, because
    /// detaching would make the clock jump back.
    SkewClock {
        host: Host,
        /// Rate error in parts per thousand
        #[arg(value_parser = clap::value_parser!(i32).range(-900..=900), allow_negative_numbers = true)]
        permille: i32,
        /// Duration of the rate error
        #[arg(long = "for", value_name = "SECONDS", value_parser = seconds)]
        span: Duration,
        /// Skew all clocks of the worker instead, including the wall clock
        #[arg(long)]
        worker: bool,
    },
    /// Block the netlink requests of a host's guard, as if another program held a kernel lock
    ///
    /// Alternates between MS blocked and MS free. Prints a line when it starts, and stops on
    /// SIGTERM.
    StallNetlink {
        host: Host,
        /// How long the lock is held each time
        #[arg(long = "ms", value_name = "MS", value_parser = millis)]
        taken: Duration,
        /// Total duration
        #[arg(long = "for", value_name = "SECONDS", value_parser = seconds)]
        span: Duration,
        /// The lock to simulate
        #[arg(long, value_enum, default_value = "both")]
        lock: Lock,
    },
    /// Print the hosts that have the VIP on an interface other than lo, one per line; exits 1 if
    /// none
    Holder {
        #[arg(default_value_t = VIP)]
        address: Ipv4Addr,
    },
    /// Sample which hosts have the VIP and which answer ARP for it
    ///
    /// Prints one line at the end or on SIGTERM: holders_max=N arp_macs_max=N arp_twice=N samples=N
    /// changes=N unheld_ms=N last=HOST arp=HOST:N,…
    ///
    /// holders_max is the most hosts that had the address in one sample. arp_macs_max is the most
    /// MACs that answered one ARP request. arp_twice counts requests with two or more answers.
    #[command(after_help = "Example:\n  watch-holders --every 5 --for 20 &\n  \
            cut d1; sleep 10; heal; wait")]
    WatchHolders {
        #[arg(default_value_t = VIP)]
        address: Ipv4Addr,
        /// Hosts to sample [default: both directors]
        #[arg(long, value_name = "HOST,…", value_delimiter = ',')]
        hosts: Vec<Host>,
        /// Sampling interval in milliseconds
        #[arg(long, value_name = "MS", default_value = "5", value_parser = millis)]
        every: Duration,
        #[arg(long = "for", value_name = "SECONDS", value_parser = seconds)]
        span: Duration,
        /// Interval between ARP requests in milliseconds
        #[arg(long, value_name = "MS", default_value = "50", value_parser = millis)]
        arp_every: Duration,
        /// Send no ARP requests
        #[arg(long)]
        no_arp: bool,
        /// Write a line "MS HOLDERS" for each change
        #[arg(long, value_name = "FILE")]
        log: Option<PathBuf>,
    },
    /// Measure pauses of this machine's CPUs, in real time
    ///
    /// A real-time thread on each CPU reads the clock every millisecond. Prints one line at the end
    /// or on SIGTERM: still_ms_max=N still_over_25_ms=N samples=N real_time=yes|no
    WatchClock {
        #[arg(long = "for", value_name = "SECONDS", value_parser = seconds)]
        span: Duration,
    },
    /// Wait until a server is in rotation in the directors' kernels
    ///
    /// Prints waited_ms=N for each director as it gets there. Exits 1 on timeout.
    #[command(after_help = "Example:\n  crash-web r1; wait-pool r1 d1 d2 --out --within 5")]
    WaitPool {
        server: Host,
        #[arg(required = true)]
        directors: Vec<Host>,
        /// Wait until it is out of rotation instead
        #[arg(long)]
        out: bool,
        #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
        within: Duration,
    },
    /// Send requests at a fixed rate and print the results
    #[command(subcommand)]
    Probe(ProbeKind),
    #[command(flatten)]
    Attack(Attack),
    /// Form a cluster (start agents, init, join, apply) and wait until the kernels are programmed
    FormCluster {
        #[arg(default_value = paths::CLUSTER)]
        file: PathBuf,
        /// Use only these hosts; the first runs `init`
        #[arg(long, value_name = "HOST,…", value_delimiter = ',')]
        hosts: Vec<Host>,
    },
    /// Run a web server that answers GET with NAME and echoes everything else
    Web {
        name: String,
        #[arg(required = true)]
        ports: Vec<u16>,
    },
    /// Pass the connections that `lvs-lab relay-listen` accepts outside the lab on to ADDRESS
    #[command(after_help = "Example:\n  on d1 relay 127.0.0.1:7480 $LVS_LAB_EXCHANGE/d1 &")]
    Relay { address: SocketAddr, folder: PathBuf },
    /// Accept connections outside the lab, for `relay`
    #[command(hide = true)]
    RelayListen { address: SocketAddr, folder: PathBuf },
    #[command(hide = true)]
    HostRun(HostRun),
    #[command(hide = true)]
    Keeper { folder: PathBuf, kernel: Option<PathBuf>, memory_mb: Option<u32> },
}

#[derive(Subcommand)]
pub enum ProbeKind {
    /// Send HTTP requests at a fixed rate, each on a new connection
    ///
    /// Prints one line at the end or on SIGTERM: sent=N ok=N failed=N outage_ms=N outage_at_ms=N
    /// servers=r1:N,r2:N,…
    ///
    /// ok counts responses with status 200 within the timeout. outage_ms is the longest time
    /// without one.
    #[command(after_help = "Example:\n  on c probe http http://$VIP/ --every 5 --for 10\n\n\
            Lines of the log: START_MS TOOK_MS \
            ok|timeout|refused|reset|unreachable|closed|status|error SERVER")]
    Http {
        #[arg(help = "http://IP[:PORT][/PATH]")]
        url: HttpTarget,
        #[command(flatten)]
        plan: Schedule,
        /// Use source ports in sequence from this one, so that none repeats
        #[arg(long, value_name = "PORT")]
        first_port: Option<u16>,
    },
    /// Send messages on one long-lived echo connection, or on thousands
    ///
    /// Prints one line: sent=N echoed=N stall_ms=N end=alive|reset|timeout. stall_ms is the longest
    /// time without an echo.
    ///
    /// With --connections it prints, at the end or on SIGTERM: connections=N alive=N reset=N
    /// closed=N unanswered=N sent=N echoed=N stall_ms=N. stall_ms is then the longest time from a
    /// message to its echo.
    #[command(after_help = "Example:\n  on c probe tcp $VIP:80 --every 10 --for 20")]
    Tcp {
        /// IP:PORT
        target: TcpTarget,
        #[command(flatten)]
        plan: Schedule,
        /// Open N connections, 2000 a second; --every applies to each, and --log lists the lost
        /// ones
        #[arg(long, value_name = "N")]
        connections: Option<u32>,
        /// Use these source addresses in turn; each has about 28,000 ports
        #[arg(long, value_name = "IP,…", value_delimiter = ',', requires = "connections")]
        from: Vec<IpAddr>,
    },
    /// Send empty UDP datagrams of many flows, from 10.1.0.0/16, to several targets in turn
    ///
    /// Prints one line for each round, with each target's median time per datagram: ns=N,N,…
    Flows {
        #[arg(required = true, value_name = "IP:PORT")]
        targets: Vec<std::net::SocketAddrV4>,
        /// Flows to each target; each sends one datagram before the first round
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=6_000_000))]
        flows: u32,
        /// Timed rounds
        #[arg(long)]
        rounds: u32,
        /// Batches of 250 datagrams, or 50 round trips, to each target in a round
        #[arg(long, default_value_t = 100)]
        batches: u32,
        /// Send TCP segments, which the server answers with resets, and time both directions
        #[arg(long)]
        round_trips: bool,
        /// Wait before the first round: since Linux 7.1 IPVS resizes its table in the background
        #[arg(long, value_name = "SECONDS", default_value = "3", value_parser = seconds)]
        settle: Duration,
    },
    /// Print the generation of this host's nftables ruleset, which each transaction raises by one
    Generation,
}

#[derive(clap::Args)]
pub struct Schedule {
    /// Interval between requests in milliseconds
    #[arg(long, value_name = "MS", value_parser = millis)]
    every: Duration,
    #[arg(long = "for", value_name = "SECONDS", value_parser = seconds)]
    span: Duration,
    /// Response timeout in milliseconds
    #[arg(long, value_name = "MS", default_value = "1000", value_parser = millis)]
    timeout: Duration,
    /// Write one line for each request
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
}

impl From<Schedule> for probe::Plan {
    fn from(Schedule { every, span, timeout, log }: Schedule) -> Self {
        Self { every, span, timeout, log }
    }
}

/// Arguments with which `scripts/lab` starts a lab.
#[derive(clap::Args)]
pub struct HostRun {
    /// The guest kernel, or "none" for the host's; required, so that nothing runs on the host
    /// kernel by accident
    #[arg(long)]
    pub kernel: PathBuf,
    #[arg(long)]
    pub time: String,
    #[arg(long, value_parser = seconds)]
    pub timeout: Duration,
    #[arg(long)]
    pub cluster: Option<PathBuf>,
    #[arg(long)]
    pub default_cluster: bool,
    #[arg(long)]
    pub agent: Option<PathBuf>,
    #[arg(long)]
    pub keep: bool,
    /// Treat SCRIPT… as separate scripts, each with a fresh lab and its own timeout
    #[arg(long)]
    pub each: bool,
    #[arg(long)]
    pub share: Vec<PathBuf>,
    #[arg(long, default_value_t = 1024)]
    pub memory_mb: u32,
    #[arg(long)]
    pub kernel_arg: Vec<String>,
    #[arg(long, default_value_t = REAL_SERVERS_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(REAL_SERVERS_MAX)))]
    pub real_servers: u16,
    #[arg(long, default_value_t = 0)]
    pub zones: u8,
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub script: Vec<PathBuf>,
}
