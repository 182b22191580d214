# Alert rules for lvs-agent. docs/alerts.md says what to do about each.
#
# Scrape each cluster under a job of its own, whose name starts with "lvs". Every node reports on
# the whole cluster, so the rules aggregate by job: one fault is one alert.
groups:
  - name: lvs-agent
    rules:
      - alert: LvsServiceDown
        expr: max by (job, subject) (lvs_condition{code="service_down"})
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: Service {{ $labels.subject }} has no healthy server
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsservicedown

      - alert: LvsVipDown
        expr: max by (job, vip) (lvs_vip_up) == 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: VIP group {{ $labels.vip }} has no active director
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipdown

      - alert: LvsVipProbeFailing
        expr: max by (job, service) (lvs_service_vip_probe{state="failing"}) == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: Service {{ $labels.service }} fails when probed through its VIP
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipprobefailing

      - alert: LvsNoQuorum
        expr: max by (job) (lvs_raft_quorum) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: The cluster has no Raft quorum
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsnoquorum

      - alert: LvsServerDown
        expr: |
          max by (job, service, server) (lvs_server_up) == 0
          unless max by (job, service, server) (lvs_server_maintenance) == 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: Server {{ $labels.service }}/{{ $labels.server }} fails its health check
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsserverdown

      - alert: LvsDirectorDown
        expr: max by (job, node) (lvs_peer_reachable{roles=~".*director.*"}) == 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: Director {{ $labels.node }} is unreachable
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsdirectordown

      - alert: LvsNodeUnreachable
        expr: max by (job, node) (lvs_peer_reachable{roles!~".*director.*"}) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} is unreachable
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsnodeunreachable

      - alert: LvsVipNoStandby
        expr: |
          max by (job, vip) (
            lvs_vip_standby_directors + sum without (director) (lvs_vip_active)
          ) == 1
          and max by (job, vip) (count without (director) (lvs_vip_active)) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: No other director can take over VIP group {{ $labels.vip }}
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipnostandby

      - alert: LvsDirectorNotAnnouncing
        expr: |
          max by (job, vip, director) (lvs_vip_bgp_session_up) == 0
          or max by (job, vip, director) (
            lvs_vip_bgp_route{route="announced"} and on (job, vip) lvs_vip_info{mode="anycast"}
          ) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.director }} does not announce VIP group {{ $labels.vip }}"
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsdirectornotannouncing

      - alert: LvsVipFlapping
        expr: sum by (job, vip) (increase(lvs_vip_takeovers_total[15m])) > 4
        labels:
          severity: warning
        annotations:
          summary: VIP group {{ $labels.vip }} keeps moving between directors
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsvipflapping

      - alert: LvsAgentDown
        expr: up{job=~"lvs.*"} == 0
        for: 2m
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

      - alert: LvsCertificateExpiring
        expr: |
          min by (job, instance) (
            lvs_certificate_expiry_timestamp_seconds
          ) - time() < 5 * 86400
          or min by (job, instance) (
            lvs_http_certificate_expiry_timestamp_seconds
          ) - time() < 5 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A certificate of {{ $labels.instance }} expires within five days
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvscertificateexpiring

      - alert: LvsConnectionTableFull
        expr: max by (job, code, node) (lvs_condition{code=~"ipvs_table_overloaded|conntrack_nearly_full"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A connection table on {{ $labels.node }} is too small ({{ $labels.code }})
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvsconnectiontablefull

      - alert: LvsCriticalCondition
        expr: |
          max by (job, code, subject, node) (lvs_condition{
            severity="critical",
            code!~"service_down|vip_unheld|vip_probe_failed|no_quorum|member_not_started"
          })
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Critical condition {{ $labels.code }} on {{ $labels.subject }}
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvscriticalcondition

      - alert: LvsWarningCondition
        expr: |
          max by (job, code, subject, node) (lvs_condition{
            severity="warning",
            code!~"server_down|node_unreachable|not_in_cluster|node_certificate_expiring",
            code!~"ipvs_table_overloaded|conntrack_nearly_full"
          })
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Warning condition {{ $labels.code }} on {{ $labels.subject }}
          runbook_url: file:///usr/share/doc/lvs-agent/alerts.md#lvswarningcondition
