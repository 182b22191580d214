# Sends one page for each outage of a cluster, and its warnings quietly. See docs/paging.md.
route:
  receiver: warnings
  # The warnings of one cluster share a message.
  group_by: [job, cluster, env]
  group_wait: 2m
  group_interval: 10m
  repeat_interval: 24h
  routes:
    - matchers: [severity="critical"]
      receiver: pages
      # In a shared message, `max_alerts` could hide a new outage, and then call it resolved.
      group_by: ["..."]
      group_wait: 30s
      group_interval: 1m
      repeat_interval: 1h

receivers:
  - name: pages
    webhook_configs:
      - url: https://ntfy.sh/TOPIC?template=alertmanager
  - name: warnings
    webhook_configs:
      - url: https://ntfy.sh/TOPIC-warnings?template=alertmanager
        # ntfy refuses a text of more than 4,096 bytes.
        max_alerts: 4

# The alert rules already leave out the conditions that the agent marks as covered. These rules cover
# what only Prometheus sees.
inhibit_rules:
  - source_matchers: [alertname="LvsAllDirectorsDown"]
    target_matchers: [alertname=~"Lvs.+", alertname!="LvsAllDirectorsDown"]
    equal: [job, cluster, env]

  - source_matchers: [alertname="LvsClusterUnreachable"]
    target_matchers: [alertname=~"Lvs.+", alertname!~"LvsClusterUnreachable|LvsAllDirectorsDown"]
    equal: [job, cluster, env]

  - source_matchers: [alertname=~"LvsVipDown|LvsVipSplit"]
    target_matchers: [alertname=~"LvsVipNoStandby|LvsVipFlapping|LvsDirectorNotAnnouncing"]
    equal: [job, cluster, env, vip]

  - source_matchers: [alertname="LvsServiceDown"]
    target_matchers: [alertname=~"LvsVipProbeFailing|LvsServerDown"]
    equal: [job, cluster, env, service]

  - source_matchers: [alertname="LvsNoQuorum"]
    target_matchers: [alertname=~"LvsDirectorDown|LvsNodeUnreachable|LvsAgentDown|LvsVipNoStandby"]
    equal: [job, cluster, env]

  - source_matchers: [alertname=~"LvsDirectorDown|LvsNodeUnreachable"]
    target_matchers: [alertname=~"LvsAgentDown|LvsWarningCondition"]
    equal: [job, cluster, env, node]

  - source_matchers: [alertname="LvsDirectorDown"]
    target_matchers: [alertname="LvsVipNoStandby"]
    equal: [job, cluster, env]
