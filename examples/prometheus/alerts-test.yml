# Run with: promtool test rules alerts-test.yml
# Each test lists all alerts that fire, so an unexpected one fails it too.
rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  - name: a service without healthy servers, seen by two nodes
    interval: 1m
    input_series:
      - series: lvs_condition{job="lvs", instance="d1", code="service_down", severity="critical", subject="http"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="d2", code="service_down", severity="critical", subject="http"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - labels: '{alertname="LvsServiceDown", severity="critical", subject="http"}'
            value: 1

  - name: only one node sees a VIP group as unheld and the quorum as lost
    interval: 1m
    input_series:
      - series: lvs_vip_up{job="lvs", instance="d1", vip="web"}
        values: 0x20
      - series: lvs_vip_up{job="lvs", instance="d2", vip="web"}
        values: 1x20
      - series: lvs_raft_quorum{job="lvs", instance="d1"}
        values: 0x20
      - series: lvs_raft_quorum{job="lvs", instance="d2"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="d1", code="no_quorum", severity="critical"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - name: every node sees a VIP group as unheld and the quorum as lost
    interval: 1m
    input_series:
      - series: lvs_vip_up{job="lvs", instance="d1", vip="web"}
        values: 0x20
      - series: lvs_raft_quorum{job="lvs", instance="d1"}
        values: 0x20
      - series: lvs_raft_quorum{job="lvs-other", instance="d3"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsVipDown", severity="critical", vip="web"}'
            value: 1
          - labels: '{alertname="LvsNoQuorum", severity="critical"}'
            value: 1

  - name: a failing and a doubtful VIP probe
    interval: 1m
    input_series:
      - series: lvs_service_vip_probe{job="lvs", service="http", state="failing"}
        values: 1x20
      - series: lvs_service_vip_probe{job="lvs", service="dns", state="failing"}
        values: 0x20
      - series: lvs_service_vip_probe{job="lvs", service="dns", state="doubtful"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsVipProbeFailing", severity="critical", service="http"}'
            value: 1

  - name: r1 is down, r2 is down but drained, and r3 has recovered
    interval: 1m
    input_series:
      - series: lvs_server_up{job="lvs", service="http", server="r1"}
        values: 0x20
      - series: lvs_server_up{job="lvs", service="http", server="r2"}
        values: 0x20
      - series: lvs_server_up{job="lvs", service="http", server="r3"}
        values: 0 1x20
      - series: lvs_server_maintenance{job="lvs", service="http", server="r1"}
        values: 0x20
      - series: lvs_server_maintenance{job="lvs", service="http", server="r2"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsServerDown", severity="warning", service="http", server="r1"}'
            value: 1

  - name: d1 and r1 are dead, and only one node misses r2
    interval: 1m
    input_series:
      - series: lvs_peer_reachable{job="lvs", instance="d2", node="d1", roles="director,real-server"}
        values: 0x20
      - series: lvs_peer_reachable{job="lvs", instance="d2", node="r1", roles="real-server"}
        values: 0x20
      - series: lvs_peer_reachable{job="lvs", instance="d2", node="r2", roles="real-server"}
        values: 0x20
      - series: lvs_peer_reachable{job="lvs", instance="w1", node="r2", roles="real-server"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="LvsDirectorDown", severity="warning", node="d1"}'
            value: 1
          - labels: '{alertname="LvsNodeUnreachable", severity="warning", node="r1"}'
            value: 1

  - name: web lacks a standby, db has one, and anycast is active twice
    interval: 1m
    input_series:
      - series: lvs_vip_standby_directors{job="lvs", vip="web"}
        values: 0x20
      - series: lvs_vip_active{job="lvs", vip="web", director="d1"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", vip="web", director="d2"}
        values: 0x20
      - series: lvs_vip_standby_directors{job="lvs", vip="db"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", vip="db", director="d1"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", vip="db", director="d2"}
        values: 0x20
      - series: lvs_vip_standby_directors{job="lvs", vip="anycast"}
        values: 0x20
      - series: lvs_vip_active{job="lvs", vip="anycast", director="d1"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", vip="anycast", director="d2"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - labels: '{alertname="LvsVipNoStandby", severity="warning", vip="web"}'
            value: 1

  - name: a withdrawn anycast director, and standbys of a routed group with and without a session
    interval: 1m
    input_series:
      - series: lvs_vip_info{job="lvs", vip="web", mode="anycast"}
        values: 1x20
      - series: lvs_vip_bgp_route{job="lvs", vip="web", director="d1", route="announced"}
        values: 1x20
      - series: lvs_vip_bgp_route{job="lvs", vip="web", director="d2", route="announced"}
        values: 0x20
      - series: lvs_vip_info{job="lvs", vip="db", mode="routed"}
        values: 1x20
      - series: lvs_vip_bgp_route{job="lvs", vip="db", director="d2", route="announced"}
        values: 0x20
      - series: lvs_vip_bgp_session_up{job="lvs", vip="db", director="d3"}
        values: 0x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - labels: '{alertname="LvsDirectorNotAnnouncing", severity="warning", vip="web", director="d2"}'
            value: 1
          - labels: '{alertname="LvsDirectorNotAnnouncing", severity="warning", vip="db", director="d3"}'
            value: 1

  - name: a cluster with a single director
    interval: 1m
    input_series:
      - series: lvs_vip_standby_directors{job="lvs", vip="web"}
        values: 0x20
      - series: lvs_vip_active{job="lvs", vip="web", director="d1"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: []

  - name: web moves six times, and db twice
    interval: 1m
    input_series:
      - series: lvs_vip_takeovers_total{job="lvs", instance="d1", vip="web"}
        values: 0x10 1 1 2 2 3 3
      - series: lvs_vip_takeovers_total{job="lvs", instance="d2", vip="web"}
        values: 1x10 1 2 2 3 3 4
      - series: lvs_vip_takeovers_total{job="lvs", instance="d1", vip="db"}
        values: 0x10 1 1 2 2 2 2
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="LvsVipFlapping", severity="warning", vip="web"}'
            value: 1

  - name: one agent is dead and one is no member, beside another exporter
    interval: 1m
    input_series:
      - series: up{job="lvs", instance="d1"}
        values: 0x20
      - series: up{job="node", instance="d2"}
        values: 0x20
      - series: lvs_member_running{job="lvs", instance="d2"}
        values: 0x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="LvsAgentDown", severity="warning", instance="d1"}'
            value: 1
          - labels: '{alertname="LvsMemberNotRunning", severity="warning", instance="d2"}'
            value: 1

  - name: the node certificate of d1 and the listener's of d2 have a day left
    interval: 1m
    input_series:
      - series: lvs_certificate_expiry_timestamp_seconds{job="lvs", instance="d1"}
        values: 86400x20
      - series: lvs_certificate_expiry_timestamp_seconds{job="lvs", instance="d2"}
        values: 2592000x20
      - series: lvs_http_certificate_expiry_timestamp_seconds{job="lvs", instance="d2"}
        values: 86400x20
      - series: lvs_certificate_expiry_timestamp_seconds{job="lvs", instance="r1"}
        values: 2592000x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - labels: '{alertname="LvsCertificateExpiring", severity="warning", instance="d1"}'
            value: 1
          - labels: '{alertname="LvsCertificateExpiring", severity="warning", instance="d2"}'
            value: 1

  - name: each condition raises one alert, and a note none
    interval: 1m
    input_series:
      - series: lvs_condition{job="lvs", code="vip_address_conflict", severity="critical", subject="web"}
        values: 1x20
      - series: lvs_condition{job="lvs", code="slow_disk", severity="warning", subject="d1"}
        values: 1x20
      - series: lvs_condition{job="lvs", code="conntrack_nearly_full", severity="warning", subject="d1"}
        values: 1x20
      - series: lvs_condition{job="lvs", code="upgrade_unfinished", severity="info", subject="cluster"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - labels: '{alertname="LvsCriticalCondition", severity="critical", code="vip_address_conflict", subject="web"}'
            value: 1
          - labels: '{alertname="LvsWarningCondition", severity="warning", code="slow_disk", subject="d1"}'
            value: 1
          - labels: '{alertname="LvsConnectionTableFull", severity="warning", code="conntrack_nearly_full"}'
            value: 1
