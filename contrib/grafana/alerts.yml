# Alert rules for DEBAL's agents, for Prometheus, Mimir or Grafana's import of Prometheus rules.
# They expect the agents to be scraped as `job_name: debal`, and `debal fees daemon` as `debal-fees`.
#
#   promtool check rules alerts.yml
#   promtool test rules alerts-test.yml
groups:
  - name: debal
    rules:
      - alert: DebalDown
        expr: up{job=~"debal|debal-fees"} == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the agent is not responding"
          description: "An agent that is offline for too long can lose its in-flight HTLCs. Restart it; `debal status` shows the block by which it must be online."
      - alert: DebalHtlcOld
        expr: debal_htlc_oldest_age_seconds > 6 * 3600
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: an HTLC has been open for {{ $value | humanizeDuration }}"
          description: "It should have been resolved within minutes. Keep the agent and the node running, and see `debal status`."
      - alert: DebalNodeAway
        expr: debal_backend_up == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the {{ $labels.kind }} node is not responding to its agent"
      - alert: DebalAlone
        expr: debal_gossip_peers == 0 and on (instance) debal_rounds_total # only members count epochs
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: no other member is connected, so no cycle can be agreed"
      - alert: DebalNoLeader
        expr: increase(debal_rounds_total{outcome="skipped"}[2h]) > 3 unless ignoring (outcome) increase(debal_rounds_total{outcome="certified"}[2h]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: no leader was elected for two hours"
      - alert: DebalBudgetSpent
        expr: debal_budget_used_up{window="day"} == 1
        for: 10m
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }}: the daily rebalancing budget is used up"
      - alert: DebalFeesStuck
        expr: debal_fees_last_pass_age_seconds > 2 * 3600 unless debal_fees_last_pass_age_seconds < 2 * debal_fees_interval_seconds
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: fee rules have not been applied for {{ $value | humanizeDuration }}"
      - alert: DebalFeesRuleErrors
        expr: debal_fees_rule_errors > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the rules for {{ $value }} channels have errors; run `debal fees lint`"
