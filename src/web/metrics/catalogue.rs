//! Every metric with its type, labels and help. docs/metrics.md is generated from here.

/// A metric family as the manual lists it.
#[derive(Clone, Copy, Debug)]
pub struct MetricEntry {
    /// The table of the manual.
    pub topic: &'static str,
    pub name: &'static str,
    /// Prometheus's name of its type.
    pub kind: &'static str,
    pub labels: &'static [&'static str],
    /// In the manual's Markdown.
    pub help: &'static str,
}

/// A family with `N` labels, so that the compiler checks the number of their values.
#[derive(Clone, Copy)]
pub struct Metric<const N: usize>(pub MetricEntry);

macro_rules! catalogue {
    ($($topic:literal {
        $($constant:ident = $kind:ident $name:literal $labels:tt $help:literal;)*
    })*) => {
        $($(pub const $constant: Metric<{ <[&str]>::len(&$labels) }> = Metric(MetricEntry {
            topic: $topic,
            name: $name,
            kind: stringify!($kind),
            labels: &$labels,
            help: $help,
        });)*)*

        /// All metric families.
        pub const METRICS: &[MetricEntry] = &[$($($constant.0,)*)*];
    };
}

catalogue! {
    "agent" {
        BUILD_INFO = gauge "lvs_build_info" ["version", "commit"]
            "The version of this agent. Always 1.";
        NODE_INFO = gauge "lvs_node_info" ["node", "cluster_id", "roles", "zone"]
            "The identity of this node. Always 1.";
        MEMBER_RUNNING = gauge "lvs_member_running" []
            "1 if this agent runs as a member. 0 outside a cluster, or if the member cannot start; \
             most other metrics are then absent.";
        START_TIME_SECONDS = gauge "lvs_start_time_seconds" []
            "The Unix time at which the member started, which resets its own counters.";
        HEALTH = gauge "lvs_health" ["state"]
            "1 for the current result of `lvs-agent health`: `ok`, `warning`, `critical` or \
             `unknown`.";
        CONDITIONS = gauge "lvs_conditions" ["severity"]
            "The number of [conditions](conditions.md).";
        CONDITION = gauge "lvs_condition"
            ["code", "severity", "scope", "subject", "node", "covered_by"]
            "Present while that condition holds; `covered_by` names the one that it follows from.";
        EVENTS = counter "lvs_events_total" ["kind"]
            "[Events](monitoring.md#see-what-happened) that this node has recorded.";
        CERTIFICATE_EXPIRY = gauge "lvs_certificate_expiry_timestamp_seconds" []
            "Expiry of this node's cluster certificate.";
        HTTP_CERTIFICATE_EXPIRY = gauge "lvs_http_certificate_expiry_timestamp_seconds" []
            "Expiry of the listener's certificate, with TLS.";
    }
    "vip" {
        VIP_INFO = gauge "lvs_vip_info" ["vip", "mode"]
            "How the group's active director is elected. Always 1.";
        VIP_UP = gauge "lvs_vip_up" ["vip"]
            "1 if a director, or another VRRP router, holds the group.";
        VIP_RATING = gauge "lvs_vip_rating" ["vip"]
            "The group's [rating](monitoring.md#ratings): 0 for ok or paused, 1 for \
             warning, 2 for critical.";
        VIP_ACTIVE = gauge "lvs_vip_active" ["vip", "director"]
            "1 if the director holds the group, or gets its traffic by BGP.";
        VIP_STANDBY_DIRECTORS = gauge "lvs_vip_standby_directors" ["vip"]
            "Other directors that could take over now.";
        VIP_FITNESS_RATIO = gauge "lvs_vip_fitness_ratio" ["vip", "director"]
            "The director's [fitness](agent-config.md#fitness), from 0 to 1.";
        TRACK_UP = gauge "lvs_track_up" ["director", "track"]
            "1 if the director's [track](agent-config.md#track) passes; absent until its first \
             result, and while the director is unreachable.";
        VIP_HELD_SECONDS = gauge "lvs_vip_held_seconds" ["vip"]
            "Time since the active director took over.";
        VIP_EPOCH = gauge "lvs_vip_epoch" ["vip"]
            "The lease epoch, which rises with every takeover.";
        VIP_CONNECTIONS_OPEN = gauge "lvs_vip_connections_open" ["vip", "director"]
            "The director's open connections, while it is active.";
        VIP_CONNECTIONS_PER_SECOND = gauge "lvs_vip_connections_per_second" ["vip", "director"]
            "The director's new connections per second, while it is active.";
        VIP_BGP_ROUTE = gauge "lvs_vip_bgp_route" ["vip", "director", "route"]
            "1 for a reachable director's [route](anycast.md): `announced`, `last-resort` or \
             `withdrawn`.";
        VIP_BGP_EXCLUDED = gauge "lvs_vip_bgp_excluded" ["vip", "director"]
            "1 if `only` leaves the director out, or it is a real server of the group.";
        VIP_BGP_SESSION_UP = gauge "lvs_vip_bgp_session_up" ["vip", "director"]
            "1 if the director's routing daemon has the sessions that the group needs.";
        VIP_TAKEOVERS = counter "lvs_vip_takeovers_total" ["vip"]
            "Times that the scraped director became active, by failover or planned move.";
    }
    "service" {
        SERVICE_INFO = gauge "lvs_service_info" ["service", "vip", "listens", "scheduler"]
            "The settings of a service. Always 1.";
        SERVICE_SERVERS = gauge "lvs_service_servers" ["service", "state"]
            "Servers `in` and `out` of rotation.";
        SERVICE_RATING = gauge "lvs_service_rating" ["service"]
            "The service's [rating](monitoring.md#ratings): 0 for ok or paused, 1 for \
             warning, 2 for critical.";
        SERVICE_VIP_PROBE = gauge "lvs_service_vip_probe" ["service", "state"]
            "1 for the current [VIP probe](probes.md#vip-probes) result: `passing`, \
             `failing`, `doubtful`, `unprobed` or `unknown`.";
        SERVER_INFO = gauge "lvs_server_info" ["service", "server", "address"]
            "The address of a server. Always 1.";
        SERVER_UP = gauge "lvs_server_up" ["service", "server"]
            "1 if the server is healthy, is a standby or has no check; absent until the first \
             verdict.";
        SERVER_RATING = gauge "lvs_server_rating" ["service", "server"]
            "The server's [rating](monitoring.md#ratings): 0 for ok or paused, 1 for \
             warning, 2 for critical. Only directors and witnesses report it.";
        SERVER_IN_ROTATION = gauge "lvs_server_in_rotation" ["service", "server"]
            "1 if the server is in rotation.";
        SERVER_MAINTENANCE = gauge "lvs_server_maintenance" ["service", "server"]
            "1 if the server is drained or disabled.";
        SERVER_WEIGHT = gauge "lvs_server_weight" ["service", "server"]
            "The server's weight with overrides, without slow start.";
        SERVER_VOTES = gauge "lvs_server_votes" ["service", "server", "vote"]
            "Checkers that vote `up` or `down`.";
        SERVER_CHECK_UP = gauge "lvs_server_check_up" ["service", "server"]
            "The scraped node's own vote: 1 for up.";
        SERVER_PROBE_DURATION_SECONDS = gauge "lvs_server_probe_duration_seconds"
            ["service", "server"]
            "The duration of the scraped node's latest probe, of the first check if there are \
             several.";
        PROBES = counter "lvs_probes_total" ["service", "result"]
            "This node's probes: `passed`, `failed` or `not_run`.";
        PROBE_DURATION_SECONDS = histogram "lvs_probe_duration_seconds" ["service"]
            "The durations of this node's probes.";
    }
    "traffic" {
        SERVICE_CONNECTIONS = counter "lvs_service_connections_total" ["service"]
            "Connections that this director has scheduled.";
        SERVER_CONNECTIONS = counter "lvs_server_connections_total" ["service", "server"]
            "Connections that this director has scheduled.";
        SERVICE_INCOMING_PACKETS = counter "lvs_service_incoming_packets_total" ["service"]
            "Packets from clients.";
        SERVER_INCOMING_PACKETS = counter "lvs_server_incoming_packets_total" ["service", "server"]
            "Packets from clients.";
        SERVICE_INCOMING_BYTES = counter "lvs_service_incoming_bytes_total" ["service"]
            "Bytes from clients.";
        SERVER_INCOMING_BYTES = counter "lvs_server_incoming_bytes_total" ["service", "server"]
            "Bytes from clients.";
        SERVICE_OUTGOING_PACKETS = counter "lvs_service_outgoing_packets_total" ["service"]
            "Packets to clients, with NAT.";
        SERVER_OUTGOING_PACKETS = counter "lvs_server_outgoing_packets_total" ["service", "server"]
            "Packets to clients, with NAT.";
        SERVICE_OUTGOING_BYTES = counter "lvs_service_outgoing_bytes_total" ["service"]
            "Bytes to clients, with NAT.";
        SERVER_OUTGOING_BYTES = counter "lvs_server_outgoing_bytes_total" ["service", "server"]
            "Bytes to clients, with NAT.";
        SERVICE_CONNECTIONS_ACTIVE = gauge "lvs_service_connections_active" ["service"]
            "Established connections; 0 on a standby.";
        SERVER_CONNECTIONS_ACTIVE = gauge "lvs_server_connections_active" ["service", "server"]
            "Established connections; 0 on a standby.";
        SERVICE_CONNECTIONS_INACTIVE = gauge "lvs_service_connections_inactive" ["service"]
            "Connections that are not established, and UDP flows; 0 on a standby.";
        SERVER_CONNECTIONS_INACTIVE = gauge "lvs_server_connections_inactive" ["service", "server"]
            "Connections that are not established, and UDP flows; 0 on a standby.";
    }
    "cluster" {
        RAFT_QUORUM = gauge "lvs_raft_quorum" []
            "1 if this node knows a leader with a quorum.";
        RAFT_LEADER = gauge "lvs_raft_leader" []
            "1 on the Raft leader.";
        RAFT_TERM = gauge "lvs_raft_term" []
            "The Raft term, which rises with every election.";
        RAFT_VOTERS = gauge "lvs_raft_voters" []
            "The number of Raft voters.";
        RAFT_APPLIED_INDEX = gauge "lvs_raft_applied_index" []
            "The last Raft log entry applied.";
        CONFIG_REVISION = gauge "lvs_config_revision" []
            "The configuration revision that this node has.";
        CONFIG_PROGRAMMED_REVISION = gauge "lvs_config_programmed_revision" []
            "The configuration revision in this node's kernel.";
        CLUSTER_LEVEL = gauge "lvs_cluster_level" []
            "The [compatibility level](upgrade.md).";
        GOSSIP_MEMBERS = gauge "lvs_gossip_members" ["state"]
            "`reachable` and `unreachable` members.";
        PEER_REACHABLE = gauge "lvs_peer_reachable" ["node", "roles"]
            "1 if this node receives that member's heartbeat.";
        NODE_RATING = gauge "lvs_node_rating" ["node"]
            "A member's [rating](monitoring.md#ratings): 0 for ok or paused, 1 for \
             warning, 2 for critical. A real server reports only its own.";
        GOSSIP_LOST_MESSAGES = counter "lvs_gossip_lost_messages_total" ["reason"]
            "Gossip messages that stayed `unsent`, or arrived `invalid`.";
        IPVS_TABLE_ENTRIES = gauge "lvs_ipvs_table_entries" []
            "Connections in a director's IPVS table. Absent, like the traffic, if the table cannot \
             be read.";
        IPVS_TABLE_BUCKETS = gauge "lvs_ipvs_table_buckets" []
            "Hash buckets of a director's IPVS table. Absent if the table cannot be read.";
        CONNTRACK_ENTRIES = gauge "lvs_conntrack_entries" []
            "Entries in conntrack, if it is loaded.";
        CONNTRACK_LIMIT = gauge "lvs_conntrack_limit" []
            "The limit of conntrack, if it is loaded.";
    }
}
