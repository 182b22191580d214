# Alert rules for lvs-agent. docs/alerts.md says what to do about each.
#
# Job names must start with "lvs". The target labels `job`, `cluster` and `env` together identify a
# cluster; the last two are optional. Every node reports on its whole cluster, so the rules aggregate
# by those labels.
#
# Without `honor_labels`, a target label `node`, `service` or `server` moves the agent's label of
# that name to `exported_NAME`. Each label_replace from there moves it back.
#
# The rules suit scrape intervals from 5 s to 2 min. One sample can outlast a short `for`, so the
# quick alerts compare `job:lvs:fault_seconds` with their delay instead.
groups:
  - name: lvs-agent
    rules:
      # The node behind each target, also for a day after its last scrape.
      - record: instance:lvs_node_info:seen
        expr: |
          group by (job, cluster, env, instance, node, cluster_id) (
            label_replace(max_over_time(lvs_node_info[1d]), "node", "$1", "exported_node", "(.+)")
          )

      # Nodes without a quorum, while another has one. Their view is outdated, so it does not count.
      - record: instance:lvs_raft_quorum:outvoted
        expr: |
          group by (job, cluster, env, instance) (lvs_raft_quorum == 0)
          and on (job, cluster, env) lvs_raft_quorum == 1

      # Clusters of which no member reports.
      - record: job:lvs_member_running:none
        expr: |
          max by (job, cluster, env) (up{job=~"lvs.*"}) == 0
          or max by (job, cluster, env) (lvs_member_running) == 0
          or group by (job, cluster, env) (
            instance:lvs_node_info:seen
            unless on (cluster_id) lvs_node_info
            unless on (job, cluster, env) lvs_node_info
          )

      # The conditions that count. Outvoted nodes still know about their own machines.
      - record: job:lvs_condition:max
        expr: |
          max by (job, cluster, env, code, severity, subject, node, covered_by) (
            (
              label_replace(
                lvs_condition and on (job, cluster, env, instance) lvs_node_info{exported_node!=""},
                "node", "$1", "exported_node", "(.*)"
              )
              or label_replace(lvs_condition, "node", "$1", "exported_node", "(.+)")
              unless on (job, cluster, env, instance) lvs_node_info{exported_node!=""}
            )
            unless on (job, cluster, env, instance, scope) (
              lvs_condition{scope!="node"}
              and on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
            )
          )

      # Conditions that only follow from another, according to every node that reports them.
      - record: job:lvs_condition:covered
        expr: |
          group by (job, cluster, env, code, subject) (job:lvs_condition:max{covered_by!=""})
          unless on (job, cluster, env, code, subject) job:lvs_condition:max{covered_by=""}

      # The VIP group of each service.
      - record: job:lvs_service_info:subject
        expr: |
          group by (job, cluster, env, vip, subject) (label_replace(
            label_replace(lvs_service_info, "subject", "$1", "service", "(.+)"),
            "subject", "$1", "exported_service", "(.+)"
          ))

      # VIP groups without a director that has had the time to find their faults.
      - record: job:lvs:moving_vips
        expr: |
          group by (job, cluster, env, vip) (
            (lvs_vip_held_seconds < 15 or lvs_vip_up == 0)
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          )

      # Pages that must not resolve, because a larger fault or a failover only hides theirs.
      - record: job:lvs:hidden_pages
        expr: |
          ALERTS{alertname=~"Lvs.+", alertstate="firing", severity="critical"}
          and on (job, cluster, env) job:lvs_member_running:none
          or ALERTS{alertname=~"Lvs.+", alertstate="firing", severity="critical"}
          and on (job, cluster, env, code, subject) job:lvs_condition:covered
          or ALERTS{
            alertname=~"Lvs.+", alertstate="firing", severity="critical",
            code=~"vip_probe_failed|service_full|mark_rule_missing|ftp_helper_missing|nat_no_return_path|vip_address_conflict|gateway_entry_stale"
          } and on (job, cluster, env, subject) (
            label_replace(job:lvs:moving_vips, "subject", "$1", "vip", "(.+)")
            or job:lvs_service_info:subject and on (job, cluster, env, vip) job:lvs:moving_vips
          )
          or ALERTS{alertname="LvsVipProbeFailing", alertstate="firing"}
          and on (job, cluster, env, service) (
            label_replace(lvs_service_vip_probe{state="unknown"} == 1, "service", "$1", "exported_service", "(.+)")
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
            or label_replace(job:lvs_service_info:subject, "service", "$1", "subject", "(.+)")
            and on (job, cluster, env, vip)
              label_replace(job:lvs_condition:max{code="service_unprobed"}, "vip", "$1", "subject", "(.+)")
          )

      - record: job:lvs:fault_present
        labels:
          fault: ClusterUnreachable
        expr: |
          job:lvs_member_running:none
          or (absent(up{job=~"lvs.*"}) unless on () instance:lvs_node_info:seen)

      - record: job:lvs:fault_present
        labels:
          fault: AllDirectorsDown
        expr: |
          group by (job, cluster, env) (
            job:lvs_condition:max{code="directors_down"}
            unless on (job, cluster, env) lvs_node_info{roles=~".*director.*"}
            or job:lvs:hidden_pages{alertname="LvsAllDirectorsDown"}
          )

      - record: job:lvs:fault_present
        labels:
          fault: ServiceDown
        expr: |
          group by (job, cluster, env, subject) (
            job:lvs_condition:max{code="service_down", covered_by=""}
            or job:lvs:hidden_pages{alertname="LvsServiceDown"}
          )

      - record: job:lvs:fault_present
        labels:
          fault: VipDown
        expr: |
          max by (job, cluster, env, vip) (
            lvs_vip_up unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          ) == 0
          unless on (job, cluster, env, vip)
            label_replace(job:lvs_condition:covered{code="vip_unheld"}, "vip", "$1", "subject", "(.+)")
          or group by (job, cluster, env, vip) (job:lvs:hidden_pages{alertname="LvsVipDown"})

      # Directors that do not hear each other cannot report this themselves.
      - record: job:lvs:fault_present
        labels:
          fault: VipSplit
        expr: |
          count by (job, cluster, env, vip) (
            group by (job, cluster, env, vip, director) (
              lvs_vip_active == 1
              and on (job, cluster, env, instance, director)
                label_replace(instance:lvs_node_info:seen, "director", "$1", "node", "(.+)")
            )
          ) > 1
          unless on (job, cluster, env, vip) lvs_vip_info{mode=~"anycast|external"}
          unless on (job, cluster, env, vip) label_replace(
            job:lvs_condition:max{code="vip_several_holders"}, "vip", "$1", "subject", "(.+)"
          )
          or group by (job, cluster, env, vip) (job:lvs:hidden_pages{alertname="LvsVipSplit"})

      - record: job:lvs:fault_present
        labels:
          fault: VipProbeFailing
        expr: |
          max by (job, cluster, env, service) (
            label_replace(lvs_service_vip_probe{state="failing"}, "service", "$1", "exported_service", "(.+)")
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          ) == 1
          unless on (job, cluster, env, service)
            label_replace(job:lvs_condition:covered{code="vip_probe_failed"}, "service", "$1", "subject", "(.+)")
          or group by (job, cluster, env, service) (job:lvs:hidden_pages{alertname="LvsVipProbeFailing"})

      - record: job:lvs:fault_present
        labels:
          fault: NoQuorum
        expr: |
          max by (job, cluster, env) (lvs_raft_quorum) == 0
          unless on (job, cluster, env) job:lvs_condition:covered{code="no_quorum"}
          unless on (job, cluster, env) job:lvs_condition:max{code="no_quorum", severity="warning"}
          or group by (job, cluster, env) (job:lvs:hidden_pages{alertname="LvsNoQuorum"})

      # Any code that has no alert of its own. A fault that moves with the VIP loses its `node`;
      # `found_on` keeps the series distinct until they are grouped.
      - record: job:lvs:fault_present
        labels:
          fault: CriticalCondition
        expr: |
          group by (job, cluster, env, code, subject, node) (
            label_replace(
              label_replace(job:lvs_condition:max{
                severity="critical",
                covered_by="",
                code!~"directors_down|service_down|vip_unheld|vip_probe_failed|no_quorum|member_not_started"
              }, "found_on", "$1", "node", "(.+)"),
              "node", "", "code",
              "vip_probe_failed|service_full|mark_rule_missing|ftp_helper_missing|nat_no_return_path|vip_address_conflict|gateway_entry_stale"
            )
            or job:lvs:hidden_pages{alertname="LvsCriticalCondition"}
          )

      - record: job:lvs:fault_present
        labels:
          fault: ServerDown
        expr: |
          max by (job, cluster, env, service, server) (
            label_replace(
              label_replace(
                lvs_server_up
                unless lvs_server_maintenance == 1
                unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted,
                "service", "$1", "exported_service", "(.+)"
              ),
              "server", "$1", "exported_server", "(.+)"
            )
          ) == 0

      - record: job:lvs:fault_present
        labels:
          fault: DirectorDown
        expr: |
          max by (job, cluster, env, node) (
            label_replace(lvs_peer_reachable{roles=~".*director.*"}, "node", "$1", "exported_node", "(.+)")
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          ) == 0

      - record: job:lvs:fault_present
        labels:
          fault: NodeUnreachable
        expr: |
          max by (job, cluster, env, node) (
            label_replace(lvs_peer_reachable{roles!~".*director.*"}, "node", "$1", "exported_node", "(.+)")
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          ) == 0

      - record: job:lvs:fault_present
        labels:
          fault: AgentDown
        expr: |
          group by (job, cluster, env, instance, node) (
            instance:lvs_node_info:seen and on (job, cluster, env, instance) up == 0
            or on (job, cluster, env, instance) up{job=~"lvs.*"} == 0
          )

      # When each of these faults was first seen.
      - record: job:lvs:fault_since
        expr: job:lvs:fault_since and job:lvs:fault_present or job:lvs:fault_present * 0 + time()

      # How long it is known to have lasted: until the oldest of the targets' latest scrapes.
      - record: job:lvs:fault_seconds
        expr: |
          min by (job, cluster, env) (timestamp(up{job=~"lvs.*"}))
          - on (job, cluster, env) group_right job:lvs:fault_since
          or time() - job:lvs:fault_since

      - alert: LvsClusterUnreachable
        expr: max without (fault) (job:lvs:fault_seconds{fault="ClusterUnreachable"}) >= 60
        labels:
          severity: critical
        annotations:
          summary: Every VIP may be down, since Prometheus reaches no member of the cluster
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsclusterunreachable

      - alert: LvsAllDirectorsDown
        expr: max without (fault) (job:lvs:fault_seconds{fault="AllDirectorsDown"}) >= 15
        labels:
          severity: critical
        annotations:
          summary: Every VIP is down, since no director is reachable
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsalldirectorsdown

      - alert: LvsServiceDown
        expr: max without (fault) (job:lvs:fault_seconds{fault="ServiceDown"}) >= 15
        labels:
          severity: critical
          code: service_down
          service: "{{ $labels.subject }}"
        annotations:
          summary: Service {{ $labels.subject }} has no healthy server
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsservicedown

      - alert: LvsVipDown
        expr: max without (fault) (job:lvs:fault_seconds{fault="VipDown"}) >= 15
        labels:
          severity: critical
          code: vip_unheld
          subject: "{{ $labels.vip }}"
        annotations:
          summary: VIP group {{ $labels.vip }} has no active director
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipdown

      - alert: LvsVipSplit
        expr: max without (fault) (job:lvs:fault_seconds{fault="VipSplit"}) >= 30
        labels:
          severity: critical
        annotations:
          summary: VIP group {{ $labels.vip }} is active on directors that do not hear each other
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipsplit

      - alert: LvsVipProbeFailing
        expr: max without (fault) (job:lvs:fault_seconds{fault="VipProbeFailing"}) >= 30
        labels:
          severity: critical
          code: vip_probe_failed
          subject: "{{ $labels.service }}"
        annotations:
          summary: Service {{ $labels.service }} fails when probed through its VIP
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipprobefailing

      - alert: LvsNoQuorum
        expr: max without (fault) (job:lvs:fault_seconds{fault="NoQuorum"}) >= 30
        labels:
          severity: critical
          code: no_quorum
          subject: cluster
        annotations:
          summary: The cluster has no Raft quorum
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsnoquorum

      - alert: LvsCriticalCondition
        expr: max without (fault) (job:lvs:fault_seconds{fault="CriticalCondition"}) >= 60
        labels:
          severity: critical
        annotations:
          summary: Critical condition {{ $labels.code }} on {{ $labels.subject }}
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvscriticalcondition

      - alert: LvsServerDown
        expr: max without (fault) (job:lvs:fault_seconds{fault="ServerDown"}) >= 30
        labels:
          severity: warning
        annotations:
          summary: Server {{ $labels.service }}/{{ $labels.server }} fails its health check
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsserverdown

      - alert: LvsDirectorDown
        expr: max without (fault) (job:lvs:fault_seconds{fault="DirectorDown"}) >= 30
        labels:
          severity: warning
        annotations:
          summary: Director {{ $labels.node }} is unreachable
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsdirectordown

      - alert: LvsNodeUnreachable
        expr: max without (fault) (job:lvs:fault_seconds{fault="NodeUnreachable"}) >= 120
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} is unreachable
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsnodeunreachable

      - alert: LvsVipNoStandby
        expr: |
          max by (job, cluster, env, vip) (
            lvs_vip_standby_directors + sum without (director) (lvs_vip_active)
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          ) == 1
          and max by (job, cluster, env, vip) (count without (director) (lvs_vip_active)) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: No other director can take over VIP group {{ $labels.vip }}
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipnostandby

      - alert: LvsDirectorNotAnnouncing
        expr: |
          max by (job, cluster, env, vip, director) (
            lvs_vip_bgp_session_up
            unless on (job, cluster, env, vip, director) lvs_vip_bgp_excluded == 1
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          ) == 0
          or max by (job, cluster, env, vip, director) (
            lvs_vip_bgp_route{route="announced"}
            and on (job, cluster, env, vip) lvs_vip_info{mode="anycast"}
            unless on (job, cluster, env, vip, director) lvs_vip_bgp_excluded == 1
            unless on (job, cluster, env, instance) instance:lvs_raft_quorum:outvoted
          ) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.director }} does not announce VIP group {{ $labels.vip }}"
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsdirectornotannouncing

      - alert: LvsVipFlapping
        # `increase` extrapolates by up to one step, so four takeovers give slightly more than 4.
        expr: sum by (job, cluster, env, vip) (increase(lvs_vip_takeovers_total[15m:15s])) > 4.5
        labels:
          severity: warning
        annotations:
          summary: VIP group {{ $labels.vip }} keeps moving between directors
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipflapping

      - alert: LvsAgentDown
        expr: max without (fault) (job:lvs:fault_seconds{fault="AgentDown"}) >= 120
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot scrape the agent at {{ $labels.instance }}
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsagentdown

      - alert: LvsMemberNotRunning
        expr: lvs_member_running == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The agent at {{ $labels.instance }} is not running as a cluster member
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsmembernotrunning

      - alert: LvsClustersMixed
        expr: count by (job, cluster, env) (group by (job, cluster, env, cluster_id) (lvs_node_info)) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: An outage may go unnoticed, since job {{ $labels.job }} mixes several clusters
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsclustersmixed

      - alert: LvsCertificateExpiring
        expr: |
          min by (job, cluster, env, instance) (
            lvs_certificate_expiry_timestamp_seconds
          ) - time() < 5 * 86400
          or min by (job, cluster, env, instance) (
            lvs_http_certificate_expiry_timestamp_seconds
          ) - time() < 5 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A certificate of {{ $labels.instance }} expires within five days
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvscertificateexpiring

      - alert: LvsConnectionTableFull
        expr: |
          group by (job, cluster, env, code, node) (
            job:lvs_condition:max{code=~"ipvs_table_overloaded|conntrack_nearly_full"}
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A connection table on {{ $labels.node }} is too small ({{ $labels.code }})
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsconnectiontablefull

      - alert: LvsWarningCondition
        expr: |
          group by (job, cluster, env, code, subject, node) (job:lvs_condition:max{
            severity="warning",
            covered_by="",
            code!~"server_down|node_unreachable|not_in_cluster|node_certificate_expiring",
            code!~"ipvs_table_overloaded|conntrack_nearly_full"
          })
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Warning condition {{ $labels.code }} on {{ $labels.subject }}
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvswarningcondition
