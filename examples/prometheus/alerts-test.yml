# Run with: promtool test rules alerts-test.yml
# Each test lists all alerts that fire, so an unexpected one fails it too.
rule_files:
  - alerts.yml

evaluation_interval: 15s

tests:
  - name: a service without healthy servers, seen by two nodes
    interval: 1m
    input_series:
      - &job_is_up
        series: up{job="lvs", instance="other"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="d1", code="service_down", severity="critical", subject="http"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="d2", code="service_down", severity="critical", subject="http"}
        values: 1x20
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - labels: '{alertname="LvsServiceDown", severity="critical", code="service_down", subject="http", service="http"}'
            value: 1

  - name: only one node sees a VIP group as unheld and the quorum as lost
    interval: 1m
    input_series:
      - *job_is_up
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
      - *job_is_up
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
          - labels: '{alertname="LvsVipDown", severity="critical", code="vip_unheld", subject="web", vip="web"}'
            value: 1
          - labels: '{alertname="LvsNoQuorum", severity="critical", code="no_quorum", subject="cluster"}'
            value: 1

  - name: a failing and a doubtful VIP probe
    interval: 1m
    input_series:
      - *job_is_up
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
          - labels: '{alertname="LvsVipProbeFailing", severity="critical", code="vip_probe_failed", subject="http", service="http"}'
            value: 1

  - name: r1 is down, r2 is down but drained, and r3 has recovered
    interval: 1m
    input_series:
      - *job_is_up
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
      - *job_is_up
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
      - *job_is_up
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

  - name: two conditions that differ only in their node
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_condition{job="lvs", instance="r1", code="bgp_session_down", severity="warning", scope="vip", subject="web", node="d1"}
        values: 1x5
      - series: lvs_condition{job="lvs", instance="r1", code="bgp_session_down", severity="warning", scope="vip", subject="web", node="d2"}
        values: 1x5
    promql_expr_test:
      - expr: count(job:lvs_condition:max)
        eval_time: 2m
        exp_samples:
          - labels: "{}"
            value: 2

  - name: a withdrawn anycast director, and standbys of a routed group with and without a session
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_vip_info{job="lvs", vip="web", mode="anycast"}
        values: 1x20
      - series: lvs_vip_bgp_route{job="lvs", vip="web", director="d1", route="announced"}
        values: 1x20
      - series: lvs_vip_bgp_route{job="lvs", vip="web", director="d2", route="announced"}
        values: 0x20
      - series: lvs_vip_bgp_route{job="lvs", vip="web", director="excluded", route="announced"}
        values: 0x20
      - series: lvs_vip_bgp_session_up{job="lvs", vip="web", director="excluded"}
        values: 0x20
      # Only an upgraded node reports this.
      - series: lvs_vip_bgp_excluded{job="lvs", instance="new", vip="web", director="excluded"}
        values: 1x20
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
      - *job_is_up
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
      - *job_is_up
      - series: lvs_vip_takeovers_total{job="lvs", instance="d1", vip="web"}
        values: 0x10 1 1 2 2 3 3
      - series: lvs_vip_takeovers_total{job="lvs", instance="d2", vip="web"}
        values: 1x10 1 2 2 3 3 4
      - series: lvs_vip_takeovers_total{job="lvs", instance="d1", vip="db"}
        values: 0x10 1 1 2 3 4 4
    promql_expr_test:
      - expr: count without (alertstate, job) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - labels: '{alertname="LvsVipFlapping", severity="warning", vip="web"}'
            value: 1

  - name: one agent is dead and one is no member, beside another exporter
    interval: 1m
    input_series:
      - *job_is_up
      - series: up{job="lvs", instance="d1"}
        values: 0x20
      - series: up{job="node", instance="d2"}
        values: 0x20
      - series: lvs_member_running{job="lvs", instance="other"}
        values: 1x20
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
      - *job_is_up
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
      - *job_is_up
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

  - name: no target of one cluster answers, beside another cluster in the same job
    interval: 1m
    input_series:
      - series: up{job="lvs", cluster="a", instance="d1"}
        values: 0x20
      - series: up{job="lvs", cluster="b", instance="d1"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 90s
        exp_samples:
          - labels: '{alertname="LvsClusterUnreachable", cluster="a"}'
            value: 1

  - name: the only agent answers but is no member
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_member_running{job="lvs", instance="d1"}
        values: 0x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsClusterUnreachable"}'
            value: 1

  - name: no job was ever configured
    interval: 1m
    input_series:
      - series: up{job="node", instance="d1"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsClusterUnreachable"}'
            value: 1

  - name: one job vanishes, one is renamed, and the cluster of a third is created anew
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_node_info{job="balancers", instance="d1", node="d1", cluster_id="1"}
        values: 1 1 stale
      - series: lvs_node_info{job="lvs-old", instance="d2", node="d2", cluster_id="2"}
        values: 1 1 stale
      - series: lvs_node_info{job="lvs-new", instance="d2", node="d2", cluster_id="2"}
        values: _ _ 1x20
      - series: lvs_node_info{job="lvs", instance="d3", node="d3", cluster_id="3"}
        values: 1 1 stale
      - series: lvs_node_info{job="lvs", instance="d3", node="d3", cluster_id="4"}
        values: _ _ 1x20
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="LvsClusterUnreachable", job="balancers"}'
            value: 1

  - name: a real server reports that every director is gone
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_node_info{job="lvs", instance="r1", node="r1", roles="real-server"}
        values: 1x20
      - series: lvs_raft_quorum{job="lvs", instance="r1"}
        values: 0x20
      - series: lvs_vip_up{job="lvs", instance="r1", vip="web"}
        values: 0x20
      - series: lvs_service_vip_probe{job="lvs", instance="r1", service="http", state="failing"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="r1", code="directors_down", severity="critical", subject="cluster"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="r1", code="no_quorum", severity="critical", subject="cluster", covered_by="directors_down cluster"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="r1", code="vip_unheld", severity="critical", subject="web", covered_by="directors_down cluster"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="r1", code="vip_probe_failed", severity="critical", subject="http", covered_by="directors_down cluster"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - labels: '{alertname="LvsAllDirectorsDown"}'
            value: 1

  - name: no node has a quorum, and a real server misses a director that answers
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_node_info{job="lvs", instance="d1", node="d1", roles="director"}
        values: 1x20
      - series: lvs_raft_quorum{job="lvs", instance="d1"}
        values: 0x20
      - series: lvs_vip_up{job="lvs", instance="d1", vip="web"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="d1", code="no_quorum", severity="critical", subject="cluster"}
        values: 1x20
      - series: lvs_raft_quorum{job="lvs", instance="r1"}
        values: 0x20
      - series: lvs_vip_up{job="lvs", instance="r1", vip="web"}
        values: 0x20
      - series: lvs_condition{job="lvs", instance="r1", code="directors_down", severity="critical", subject="cluster"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="r1", code="no_quorum", severity="critical", subject="cluster", covered_by="directors_down cluster"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsNoQuorum"}'
            value: 1

  - name: a pair has lost its voter, and the other node serves
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_raft_quorum{job="lvs", instance="d2"}
        values: 0x20
      - series: lvs_vip_up{job="lvs", instance="d2", vip="web"}
        values: 1x20
      - series: lvs_peer_reachable{job="lvs", instance="d2", node="d1", roles="director"}
        values: 0x20
      - series: lvs_condition{job="lvs", instance="d2", code="no_quorum", severity="warning", subject="cluster"}
        values: 1x20
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - labels: '{severity="warning"}'
            value: 1

  - name: isolated d1 has an outdated view, and a fault of its own
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_raft_quorum{job="lvs", instance="d1"}
        values: 0x20
      - series: lvs_condition{job="lvs", instance="d1", code="service_down", severity="critical", scope="service", subject="dns"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="d1", code="node_refused", severity="critical", scope="node", subject="d1"}
        values: 1x20
      - series: lvs_peer_reachable{job="lvs", instance="d1", node="d2", roles="director"}
        values: 0x20
      - series: lvs_server_up{job="lvs", instance="d1", service="http", server="r1"}
        values: 1x20
      - series: lvs_vip_up{job="lvs", instance="d1", vip="web"}
        values: 1x20
      - series: lvs_raft_quorum{job="lvs", instance="d2"}
        values: 1x20
      - series: lvs_peer_reachable{job="lvs", instance="d2", node="d1", roles="director"}
        values: 0x20
      - series: lvs_server_up{job="lvs", instance="d2", service="http", server="r1"}
        values: 0x20
      - series: lvs_vip_up{job="lvs", instance="d2", vip="web"}
        values: 0x20
    promql_expr_test:
      - expr: count by (alertname, code, node) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsCriticalCondition", code="node_refused"}'
            value: 1
          - labels: '{alertname="LvsDirectorDown", node="d1"}'
            value: 1
          - labels: '{alertname="LvsServerDown"}'
            value: 1
          - labels: '{alertname="LvsVipDown", code="vip_unheld"}'
            value: 1

  - name: two directors claim web and an anycast group, and only disagree about db
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_node_info{job="lvs", instance="a", node="d1"}
        values: 1x20
      - series: lvs_node_info{job="lvs", instance="b", node="d2"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", instance="a", vip="web", director="d1"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", instance="b", vip="web", director="d2"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", instance="a", vip="db", director="d2"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", instance="b", vip="db", director="d1"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="a", code="vip_several_holders", severity="info", subject="other"}
        values: 1x20
      - series: lvs_vip_info{job="lvs", instance="a", vip="any", mode="anycast"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", instance="a", vip="any", director="d1"}
        values: 1x20
      - series: lvs_vip_active{job="lvs", instance="b", vip="any", director="d2"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname, vip) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="LvsVipSplit", vip="web"}'
            value: 1

  - name: a condition with an unknown code pages once it no longer follows, and until it ends
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_condition{job="lvs", code="new", severity="critical", subject="web", covered_by="x y"}
        values: 1 1 1 stale _ _ 1 1 1 stale
      - series: lvs_condition{job="lvs", code="new", severity="critical", subject="web"}
        values: _ _ _ 1 1 1 stale
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="LvsCriticalCondition"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - labels: '{alertname="LvsCriticalCondition"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []

  - name: a page outlasts the loss of every target
    interval: 1m
    input_series:
      - series: up{job="lvs", instance="d1"}
        values: 1 1 0 0 0 0 1x5
      - series: lvs_vip_up{job="lvs", instance="d1", vip="web"}
        values: 0 0 stale _ _ _ 1x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 135s
        exp_samples:
          - labels: '{alertname="LvsVipDown"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="LvsVipDown"}'
            value: 1
          - labels: '{alertname="LvsClusterUnreachable"}'
            value: 1
          - labels: '{alertname="LvsAgentDown"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []

  - name: target labels clash with those of the agent
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_node_info{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb", exported_node="d1"}
        values: 1x20
      - series: lvs_node_info{job="lvs", instance="b", cluster="a", env="prod", node="y", service="lb", exported_node="d2"}
        values: 1x20
      - series: lvs_node_info{job="lvs", instance="c", cluster="a", env="prod", node="z", service="lb", exported_node="d3"}
        values: 1 stale
      - series: up{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb"}
        values: 1x20
      - series: up{job="lvs", instance="c", cluster="a", env="prod", node="z", service="lb"}
        values: 1 0x20
      - series: lvs_peer_reachable{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb", exported_node="d3", roles="director"}
        values: 0x20
      - series: lvs_peer_reachable{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb", exported_node="d2", roles="director"}
        values: 1x20
      - series: lvs_server_up{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb", exported_service="http", server="r1"}
        values: 0x20
      - series: lvs_server_up{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb", exported_service="dns", server="r1"}
        values: 1x20
      - series: lvs_service_vip_probe{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb", exported_service="dns", state="failing"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="a", cluster="a", env="prod", node="x", service="lb", code="no_director", severity="critical", subject="cluster"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="b", cluster="a", env="prod", node="y", service="lb", code="no_director", severity="critical", subject="cluster"}
        values: 1x20
      - series: lvs_condition{job="lvs", instance="b", cluster="a", env="prod", node="y", service="lb", exported_node="d1", code="stray_vip", severity="critical", subject="web"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname, cluster, env, node, service) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - labels: '{alertname="LvsAgentDown", cluster="a", env="prod", node="d3"}'
            value: 1
          - labels: '{alertname="LvsDirectorDown", cluster="a", env="prod", node="d3"}'
            value: 1
          - labels: '{alertname="LvsServerDown", cluster="a", env="prod", service="http"}'
            value: 1
          - labels: '{alertname="LvsVipProbeFailing", cluster="a", env="prod", service="dns"}'
            value: 1
          - labels: '{alertname="LvsCriticalCondition", cluster="a", env="prod"}'
            value: 1
          - labels: '{alertname="LvsCriticalCondition", cluster="a", env="prod", node="d1"}'
            value: 1

  - name: a healthy cluster does not hide another with the same names, unless their labels are the same
    interval: 1m
    input_series:
      - *job_is_up
      - series: lvs_vip_up{job="lvs", env="prod", instance="d1", vip="web"}
        values: 0x20
      - series: lvs_vip_up{job="lvs", env="test", instance="d1", vip="web"}
        values: 1x20
      - series: lvs_node_info{job="lvs", instance="d2", cluster_id="1"}
        values: 1x20
      - series: lvs_node_info{job="lvs", instance="d3", cluster_id="2"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname, env) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - labels: '{alertname="LvsVipDown", env="prod"}'
            value: 1
          - labels: '{alertname="LvsClustersMixed"}'
            value: 1
