//! Recognises the file of another tool, so that one message can replace a list of syntax errors.

use super::prompt;
use std::fmt;

/// A kind of file that is given to a command by mistake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// keepalived.conf(5).
    Keepalived,
    /// The configuration of ldirectord(8).
    Ldirectord,
    /// heartbeat's ha.cf or haresources.
    Heartbeat,
    /// haproxy.cfg.
    Haproxy,
    /// nginx.conf.
    Nginx,
    /// The output of `ipvsadm -L`.
    IpvsListing,
    /// The output of `ipvsadm -S`, or commands of ipvsadm.
    IpvsRules,
    /// Any script with a `#!` line.
    Script,
    /// A JSON document.
    Json,
    /// A YAML document.
    Yaml,
    /// A cluster file of lvs-agent.
    ClusterFile,
    /// The agent.toml of lvs-agent.
    AgentFile,
}

/// Number of lines searched for a characteristic one.
const SAMPLE_LINES: usize = 2000;

impl Format {
    /// Guesses from the first characteristic line, and returns the byte offset of that line.
    ///
    /// Only call it on a text that failed to parse: a guess must never reject a valid file.
    pub fn guess(text: &str) -> Option<(usize, Self)> {
        let start = text.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let is_json = match start.strip_prefix('[') {
            Some(inner) => inner.trim_start().starts_with(['{', '"']),
            None => start.starts_with('{'),
        };
        if is_json {
            return Some((text.len() - start.len(), Self::Json));
        }
        let mut end = 0;
        let found = text.split_inclusive('\n').take(SAMPLE_LINES).filter_map(|line| {
            end += line.len();
            let format = Self::of_line(prompt::strip(line).unwrap_or(line).trim())?;
            Some((end - line.trim_start().len(), format))
        });
        // An lvs-agent file is still recognised when a foreign line was pasted into it.
        found.min_by_key(|(_, format)| !matches!(format, Self::ClusterFile | Self::AgentFile))
    }

    fn of_line(line: &str) -> Option<Self> {
        let mut words =
            line.split(|c: char| c.is_whitespace() || c == '{').filter(|word| !word.is_empty());
        let (first, second) = (words.next()?, words.next().unwrap_or_default());
        let key = line.split_once('=').map(|(key, _)| key.trim());
        Some(match (first, key) {
            ("[[vip]]" | "[[service]]", _) => Self::ClusterFile,
            (_, Some("roles" | "seeds")) => Self::AgentFile,
            (_, Some("virtual" | "virtual6")) => Self::Ldirectord,
            _ if first.starts_with("#!/") => Self::Script,
            (
                "global_defs" | "vrrp_instance" | "vrrp_script" | "vrrp_sync_group"
                | "virtual_server" | "real_server",
                None,
            ) => Self::Keepalived,
            ("deadtime" | "auto_failback" | "bcast" | "ucast", None) => Self::Heartbeat,
            _ if !first.starts_with('#')
                && (line.contains(" IPaddr::") || line.contains(" IPaddr2::")) =>
            {
                Self::Heartbeat
            }
            ("frontend" | "backend" | "defaults", None) => Self::Haproxy,
            ("upstream" | "worker_processes", None) => Self::Nginx,
            ("Prot", None) if second.starts_with("LocalAddress") => Self::IpvsListing,
            ("TCP" | "UDP" | "SCTP" | "FWM", None) if !second.is_empty() => Self::IpvsListing,
            ("IP", _) if line.starts_with("IP Virtual Server") => Self::IpvsListing,
            ("-A" | "-a" | "--add-service" | "ipvsadm" | "/sbin/ipvsadm", _) => Self::IpvsRules,
            ("sudo", _) if second == "ipvsadm" => Self::IpvsRules,
            ("apiVersion:" | "vip:" | "vips:" | "service:" | "services:" | "roles:", None) => {
                Self::Yaml
            }
            _ => return None,
        })
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::Keepalived => "keepalived.conf",
            Format::Ldirectord => "ldirectord.cf",
            Format::Heartbeat => "a heartbeat configuration file",
            Format::Haproxy => "haproxy.cfg",
            Format::Nginx => "nginx.conf",
            Format::IpvsListing => "the output of `ipvsadm -L`",
            Format::IpvsRules => "a list of ipvsadm rules",
            Format::Script => "a script",
            Format::Json => "JSON",
            Format::Yaml => "YAML",
            Format::ClusterFile => "a cluster file",
            Format::AgentFile => "an agent.toml",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_characteristic_line_decides() {
        for (text, guess) in [
            ("! lb1\n  global_defs{\n", Some((8, Format::Keepalived))),
            ("checktimeout=3\nvirtual = 192.0.2.1:80\n", Some((15, Format::Ldirectord))),
            ("lb1 IPaddr2::192.0.2.1/24\n", Some((0, Format::Heartbeat))),
            ("$ sudo ipvsadm -Ln\n", Some((0, Format::IpvsRules))),
            ("real_server 192.0.2.1 80 {\n[[service]]\n", Some((27, Format::ClusterFile))),
            ("# virtual_server\nport 80\n", None),
        ] {
            assert_eq!(Format::guess(text), guess, "{text}");
        }
    }
}
