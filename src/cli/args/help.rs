//! Help texts. Each has a description, then examples, then any details and exit codes.

pub(super) const EXIT_CODES: &str = "\
Exit codes:
  0   success
  1   failure
  2   invalid arguments, file or value
  3   cannot reach the agent
  4   no quorum, no seed responded, or timeout
  5   refused because of the cluster's state, this node's role or the certificate
  6   the agent is running but its node cannot start; see `lvs-agent status`
  10  plan --exit-code: there are changes
  11  drain --wait, maintenance on --wait: connections remained at the timeout

Files:
  /etc/lvs-agent/agent.toml   this node's configuration
  /var/lib/lvs-agent          its state and keys
  /run/lvs-agent/agent.sock   the admin socket (root only)

First steps:
  lvs-agent configure --roles director         on every node, with that node's roles
  lvs-agent init                               on one director; prints the join command
  lvs-agent join 10.0.0.11 --token lvs1_...    on every other node
  lvs-agent apply cluster.toml                 on a director
  lvs-agent status                             on any node";

pub(super) const CONFIGURE_HELP: &str = "\
Writes this node's agent.toml without prompting. If systemd is running and lvs-agent.service is \
installed, it also enables and starts (or restarts) the service and waits for the agent. Run \
`lvs-agent init` or `lvs-agent join` next.

Examples:
  lvs-agent configure --roles director
  lvs-agent configure --roles real-server --interface eth1
  lvs-agent configure --roles director,real-server --address 10.0.0.11 --zone rack-1
  lvs-agent configure --roles witness --seeds 10.0.0.11 && lvs-agent join --token-file token.txt
  lvs-agent configure --roles director --dry-run    # print the file, change nothing
  lvs-agent configure --roles director --json | jq -r .address

Without --address, it uses the first address of --interface, or else the source address of the \
default route. It uses IPv6 if IPv4 has no default route or if --seeds are IPv6, and never picks a \
VIP. An address that is not configured yet causes a warning; the agent waits for it. `interface` in \
agent.toml is the interface for VIPs, so it is written only for a director with --interface.

A hand-edited agent.toml that lacks the requested settings is left alone (exit code 5) unless \
--force is given. The file is replaced atomically, and the old one is kept as agent.toml.bak-DATE.";

pub(super) const INIT_HELP: &str = "\
Creates a cluster with this node as its first member, including the CA, the node's certificate and \
the gossip key. Run it once, on a director. It prints the `join` command for the other nodes.

Examples:
  lvs-agent init
  lvs-agent init --json | jq -r .token.token

Anyone with the printed token can join until it expires, so treat it like a password. The cluster \
takes its timing profile from this node's agent.toml.";

pub(super) const JOIN_HELP: &str = "\
Joins an existing cluster and waits until this node has received the configuration. A seed is the \
address of any other member; one responding seed is enough. Without seeds, those in agent.toml are \
used.

Examples:
  lvs-agent join 10.0.0.11 --token lvs1_4f0k...
  lvs-agent join 10.0.0.11,10.0.0.12:7400 --token-file token.txt
  ssh d1 lvs-agent token create --json | jq -r .token | lvs-agent join 10.0.0.11 --token-file -
  lvs-agent join --timeout 300     # seeds from agent.toml, keys restored from a backup

The token comes from `lvs-agent init` or `lvs-agent token create`, and authenticates both sides. \
Other local users can see command-line arguments, so prefer --token-file or LVS_AGENT_TOKEN.

A member that still has its data needs no token, even at a new address. A member that lost its disk \
can rejoin under its old name once the cluster sees it as unreachable; it needs a token for all its \
former roles. A member that was offline during a CA rotation and is no longer trusted (see `status`) \
also runs `join` with a new token, and keeps its data and membership.";

pub(super) const LEAVE_HELP: &str = "\
Removes this node from its cluster permanently. A director hands its VIPs over, a real server removes \
them from `lo`, sysctls are restored and the node's keys are deleted. For a temporary stop, stop the \
service instead. For a dead node, run `lvs-agent node remove NAME` on a director.

Examples:
  lvs-agent leave
  lvs-agent leave --yes       # no prompt, for scripts
  lvs-agent leave --json
  lvs-agent leave --force     # the cluster no longer exists

The command is refused if the other nodes would lose quorum, and on the last director while other \
nodes remain. If this is the only node or the only reachable director, it asks for confirmation; \
without a terminal, pass --yes.

--force cleans up locally without contacting other nodes: it releases VIPs, restores `lo` and \
sysctls, and deletes keys, certificates and the Raft log. On the last director with the CA key, that \
key is lost. The cluster still counts the node as a member (and voter) until it rejoins or you run \
`lvs-agent node remove NAME` on a director.

Exit codes:
  0  left
  1  left, but some changes could not be reverted; or you declined
  2  confirmation is needed but there is no terminal: pass --yes
  3  the agent is not running
  4  no quorum, or timeout: run it again
  5  refused; nothing was changed";

pub(super) const REALSERVER_SCRIPT_HELP: &str = "\
Prints a start/stop/status script that sets up a real server without an agent: the VIP as a host \
address on the loopback interface with ARP suppressed, or the settings for tunnels or NAT. Mark such \
a server `agentless = true` in the cluster file.

Examples:
  lvs-agent realserver-script --os linux --vip 10.0.0.100 > lvs-real && sh lvs-real start
  lvs-agent realserver-script --os linux --vip 10.0.0.100 --forward tun --tunnel gue
  lvs-agent realserver-script --os freebsd --vip 10.0.0.100,10.0.0.101
  lvs-agent realserver-script --os windows --vip 10.0.0.100 > lvs-real.ps1

`start` is idempotent, and `stop` restores the previous settings. The script's header explains how \
to verify the result.";

pub(super) const RESTART_HELP: &str = "\
Restarts this node's agent without failing new requests. The package runs it after an upgrade.

Examples:
  lvs-agent restart
  lvs-agent restart --timeout 300
  lvs-agent restart --force     # skip the safety checks
  lvs-agent restart --json | jq -r .version

It first checks that this binary and the running agent use compatible protocol and storage versions. \
It then waits until the cluster has quorum without this node, another director can take over its \
VIPs, and no other node is restarting.

Next it restarts the worker, which moves no VIPs, and waits until the kernel is programmed again. \
Finally systemd restarts the service, and the guard hands its VIPs over before it exits. Without \
systemd, only the worker is restarted.

Exit codes:
  0  restarted (only the worker, without systemd)
  1  the agent did not come back
  3  the agent is not running
  4  timed out waiting until the restart was safe
  5  refused: incompatible versions, or no other node can take over its VIPs or its vote";

pub(super) const TOKEN_HELP: &str = "\
A join token admits new nodes. It is limited in lifetime, number of uses and roles. The cluster \
stores only what it needs to verify a token, so a lost token cannot be shown again.

Examples:
  lvs-agent token create
  lvs-agent token list
  lvs-agent token revoke 5f0c2a9e11d3b7a4";

pub(super) const TOKEN_CREATE_HELP: &str = "\
Creates a join token and prints the `join` command for new nodes. A joining node may have any of the \
token's roles that its agent.toml requests.

Examples:
  lvs-agent token create     # one real server, valid for an hour
  lvs-agent token create --uses 30 --ttl 1d
  lvs-agent token create --roles director,real-server
  lvs-agent token create --json | jq -r .token";

pub(super) const TOKEN_LIST_HELP: &str = "\
Lists the valid join tokens by ID. The secrets are not stored and cannot be shown.

Example:
  lvs-agent token list";

pub(super) const TOKEN_REVOKE_HELP: &str = "\
Revokes a join token immediately. Nodes that have already joined with it remain members.

Example:
  lvs-agent token revoke 5f0c2a9e11d3b7a4";

pub(super) const IPVS_HELP: &str = "\
Reads and writes the formats of ipvsadm(8), which need not be installed. `list`, `save` and `zero` \
work on this machine's kernel, with or without an agent. To change services, convert them with \
`restore` and run `lvs-agent apply`.

Examples:
  lvs-agent ipvs list -n
  lvs-agent ipvs save > rules && ipvsadm -R < rules
  ipvsadm -Sn | lvs-agent ipvs restore - -o cluster.toml";

pub(super) const IPVS_LIST_HELP: &str = "\
Lists the IPVS table. Options and output match `ipvsadm -L`, except that addresses are never resolved \
to names.

Examples:
  lvs-agent ipvs list -n
  lvs-agent ipvs list -t 10.0.0.100:80 --stats --all
  lvs-agent ipvs list --all --rate         # summed over the directors
  lvs-agent ipvs list --conn -n | grep 10.0.0.21
  lvs-agent ipvs list --timeouts --all     # one section per director

With --conn, port 0 matches every port of the address, and --all shows the first 20000 connections \
of each director. The kernel does not report a connection's firewall mark.";

pub(super) const IPVS_SAVE_HELP: &str = "\
Prints one line per service and server, for `ipvsadm -R` or `lvs-agent ipvs restore`. Unlike \
`ipvsadm -S`, it includes connection thresholds (-x, -y).

Example:
  lvs-agent ipvs save > rules && ipvsadm -R < rules";

pub(super) const IPVS_ZERO_HELP: &str = "\
Zeroes the counters shown by `lvs-agent ipvs list --stats`, for one service and its servers or for \
all services.

Examples:
  lvs-agent ipvs zero
  lvs-agent ipvs zero -t 10.0.0.100:80 --all

By default it acts on the local kernel and needs no agent. --node and --all go through the agent, \
and only a director may zero another node's counters. The kernel updates its totals every two \
seconds, so very recent traffic may still be counted afterwards.";

pub(super) const IPVS_RESTORE_HELP: &str = "\
Converts ipvsadm rules to a cluster file for `lvs-agent plan` and `apply`. The input is the output of \
`ipvsadm -Sn` or `ipvsadm -Ln`, commands copied from a terminal, or a shell script that calls ipvsadm.

Examples:
  ipvsadm -Sn | lvs-agent ipvs restore - --interface eth1 -o cluster.toml
  lvs-agent ipvs restore /etc/ipvsadm.rules | lvs-agent plan -
  lvs-agent ipvs restore lvs.sh --vip 10.0.0.100     # the VIP of firewall-mark services

A script is parsed, not run. Variables, here-documents and the `start` action are understood; loops \
are not, and other commands are skipped with a warning.

The result has one VIP group with all virtual addresses, the services with their servers, and [ipvs] \
for `--set` and `--start-daemon`. A server at 127.0.0.1 becomes the sorry server. A table saved from \
a running director lacks the servers that were down. If a rule is invalid or there are none, the \
command writes nothing and exits with 2.";

pub(super) const NODE_HELP: &str = "\
Lists the cluster's members and manages other nodes.

Examples:
  lvs-agent node list
  lvs-agent node remove r7
  lvs-agent node allow r7
  lvs-agent node set-roles r3 --roles real-server,witness";

pub(super) const NODE_LIST_HELP: &str = "\
Lists each member's address, roles, reachability, Raft voter status and certificate expiry. \
Certificates renew automatically. Outside a cluster, it exits with 5.

Examples:
  lvs-agent node list
  lvs-agent node list --json | jq -r '.[] | select(.reachable | not) | .name'";

pub(super) const NODE_REMOVE_HELP: &str = "\
Removes nodes from the cluster permanently, whether or not they are running. A removed node's \
certificate is revoked immediately, and the keys that it knows are rotated.

Examples:
  lvs-agent node remove r7
  lvs-agent node remove r7 --yes     # no prompt, for scripts

All names are validated before the first node is removed. The command is refused if the remaining \
nodes would lose quorum. The agent's changes on a removed machine remain until you run \
`lvs-agent leave` there, and it needs a token to rejoin.

With an external CA ([tls] in agent.toml), the name is barred until `lvs-agent node allow NAME`, even \
if it was not a member.";

pub(super) const NODE_ALLOW_HELP: &str = "\
Lifts the bar on a removed node in a cluster with an external CA ([tls] in agent.toml). Such a \
node's certificate stays valid, so `node remove` bars its name instead.

Examples:
  lvs-agent node allow r7
  lvs-agent node allow r7 --json

Then run `lvs-agent join SEED` on the node, after `lvs-agent leave` if it still has the cluster's \
data. `lvs-agent node list` shows barred names. With the built-in CA, a removed node rejoins with a \
token instead.";

pub(super) const NODE_ROLES_HELP: &str = "\
Replaces a node's roles. The node renews its certificate automatically. The cluster's record takes \
precedence over `roles` in the node's agent.toml; update that too, or `status` reports the mismatch.

Examples:
  lvs-agent node set-roles r3 --roles director,real-server
  lvs-agent node set-roles d3 --roles witness";

pub(super) const KEYS_HELP: &str = "\
Manages the key that encrypts and authenticates gossip and lease messages.

Example:
  lvs-agent keys rotate";

pub(super) const KEYS_ROTATE_HELP: &str = "\
Rotates the key that encrypts and authenticates gossip and lease messages, without interruption. The \
cluster distributes the new key, switches to it and retires the old one; this command shows the \
progress.

Examples:
  lvs-agent keys rotate
  lvs-agent keys rotate --no-wait     # follow the progress in `lvs-agent status`

An unreachable node gets the new key when it returns. The key also rotates automatically when a node \
leaves or is removed.";

pub(super) const CA_HELP: &str = "\
Manages the cluster's CA, which signs the certificates of nodes and remote identities.

Example:
  lvs-agent ca rotate";

pub(super) const CA_ROTATE_HELP: &str = "\
Replaces the cluster's CA and all node certificates, without interruption. The cluster distributes \
the new CA, reissues every certificate and retires the old CA; this command shows the progress.

Examples:
  lvs-agent ca rotate
  lvs-agent ca rotate --timeout 1800
  lvs-agent ca rotate --no-wait     # follow the progress in `lvs-agent status`

Join tokens and remote identities issued under the old CA stop working. Create new ones.";

pub(super) const IDENTITY_HELP: &str = "\
A remote identity is a client certificate with which a person or program uses the API through \
--server.

Examples:
  lvs-agent identity create grafana --read-only
  lvs-agent --server d1:7443 --cert grafana.pem status
  lvs-agent identity revoke grafana

To enable the remote API on a node, add this to its agent.toml:

  [api]
  listen = \"0.0.0.0:7443\"";

pub(super) const IDENTITY_CREATE_HELP: &str = "\
Creates a client certificate for the remote API. It writes the certificate, its private key and the \
cluster's CA to one file that only you can read. The key is stored nowhere else.

Examples:
  lvs-agent identity create grafana     # writes grafana.pem
  lvs-agent identity create ann --admin --ttl 90d --output ann.pem
  lvs-agent --server d1:7443 --cert ann.pem apply cluster.toml

A read-only identity (the default) can run status, explain, events, plan, export and similar \
commands, but cannot list tokens or identities. An admin identity can do everything that the remote \
API allows. Reusing a name revokes its previous certificate.";

pub(super) const IDENTITY_LIST_HELP: &str = "\
Lists the remote identities with their access level and expiry.

Example:
  lvs-agent identity list";

pub(super) const IDENTITY_REVOKE_HELP: &str = "\
Revokes an identity's certificate immediately, on all nodes.

Example:
  lvs-agent identity revoke grafana";

pub(super) const VERIFY_HELP: &str = "\
Checks the network setup of every node, without changing anything. Each problem names the machine \
and the fix.

Examples:
  lvs-agent verify
  lvs-agent verify --node d2
  lvs-agent verify --json | jq -r '.problems[] | .on + \": \" + .what'

Checks:
  - each VIP is configured where it should be, as a host address
  - only the active director answers ARP and neighbour discovery for it
  - IPVS matches the cluster configuration
  - no other program overwrites the agent's settings
  - each real server responds to small and large packets forwarded to it for the VIP

Exit codes:
  0  no problems
  1  at least one problem";

pub(super) const STATUS_HELP: &str = "\
Shows the cluster as this node sees it: members, active directors, services, servers, health check \
votes, Raft voters and keys. Works on any node, with or without quorum. The first line summarises \
the cluster's health. For a matching exit code, use `lvs-agent health`.

Examples:
  lvs-agent status
  lvs-agent status --watch
  lvs-agent status --watch 0.5
  lvs-agent status --json | jq -r '.vips[] | .name + \" \" + .holder'

A server is `in` (rotation) if it receives new connections. `suspect` means that a checker's last \
probe failed. `(stale)` marks the vote of an unreachable checker, which does not count.

JSON fields may be added but are never renamed.";

pub(super) const PLAN_HELP: &str = "\
Shows what `lvs-agent apply FILE` would change, without changing anything. All errors in the file \
are reported at once.

Examples:
  lvs-agent plan cluster.toml
  lvs-agent plan --exit-code cluster.toml || echo 'the cluster differs from the file'
  lvs-agent plan --strict cluster.toml && lvs-agent apply --strict cluster.toml
  lvs-agent plan --offline cluster.toml     # validate only; needs no agent

It warns on stderr about valid settings that are probably mistakes: a server address that belongs to \
no member (it would get no traffic), an interface that the directors lack, or a VIP that is a \
machine's own address. With --strict, warnings cause exit code 5. Notes describe the cluster's state \
and never fail --strict.

A file without any [[vip]] is an error unless --prune is given.";

pub(super) const APPLY_HELP: &str = "\
Replaces the cluster configuration with a cluster file, atomically. Anything that the file does not \
mention is removed. Applying the same file again changes nothing.

Examples:
  lvs-agent apply cluster.toml
  lvs-agent apply --strict cluster.toml          # refuse if there are warnings
  lvs-agent export | sed 's/weight = 1$/weight = 2/' | lvs-agent apply -
  lvs-agent apply --if-revision 7 cluster.toml   # refuse if it has changed since
  lvs-agent apply --prune empty.toml             # delete the whole configuration

It prints the same warnings as `plan`, but applies the file anyway. For example, a VIP whose \
interface no director has is released immediately. With --strict, the agent refuses a file with \
warnings before changing anything (exit code 5).

A file without any [[vip]] is refused unless --prune is given.";

pub(super) const VERSION_HELP: &str = "\
Shows the version and commit of this binary and the version of the running agent, or why the agent \
is unreachable.

Examples:
  lvs-agent version
  lvs-agent version --json | jq -r .agent

--json adds the protocol and storage versions (`formats`, `agent_formats`) and the compatibility \
levels (`max_level`, `agent_max_level`, `agent_level`).";

pub(super) const EXPORT_HELP: &str = "\
Prints the cluster configuration as a cluster file. Applying that file changes nothing.

Examples:
  lvs-agent export > cluster.toml
  lvs-agent export --output cluster.toml

Drains, disabled servers, weight overrides and node maintenance are not part of the file. A comment \
and a warning list them, and `lvs-agent backup` saves them. Applying the export of an empty \
configuration needs --prune.";

pub(super) const RUN_HELP: &str = "\
Runs the agent in the foreground, for a service manager. Needs root.

Examples:
  lvs-agent run
  LVS_AGENT_LOG=debug lvs-agent run
  lvs-agent run --log-format json

The agent listens on `address` from agent.toml, on the next port for leases, on the admin socket, \
and on `[api] listen` if set. SIGTERM and SIGINT stop it. SIGHUP reloads the [tls] files, which are \
otherwise reloaded within a minute.

Minimal agent.toml:
  roles = [\"director\"]
  address = \"10.0.0.11\"";
