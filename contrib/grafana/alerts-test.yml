# Facts about the alert rules: promtool test rules alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: up{job="debal", instance="a"}
        values: "1x5 0x30"
      - series: up{job="node", instance="b"}
        values: "0x40"
      - series: debal_rounds_total{outcome="skipped", instance="a"}
        values: "0+0.1x200"
      - series: debal_rounds_total{outcome="skipped", instance="c"}
        values: "0+0.1x200"
      - series: debal_rounds_total{outcome="certified", instance="c"}
        values: "0+0.1x200"
      - series: debal_htlc_oldest_age_seconds{instance="a"}
        values: "0+60x500"
    alert_rule_test:
      - eval_time: 9m
        alertname: DebalDown
        exp_alerts: []
      - eval_time: 12m
        alertname: DebalDown
        exp_alerts:
          - exp_labels: { severity: critical, job: debal, instance: a }
            exp_annotations:
              summary: "a: the agent is not responding"
              description: "An agent that is offline for too long can lose its in-flight HTLCs. Restart it; `debal status` shows the block by which it must be online."
      - eval_time: 150m
        alertname: DebalNoLeader
        exp_alerts:
          - exp_labels: { severity: warning, outcome: skipped, instance: a }
            exp_annotations:
              summary: "a: no leader was elected for two hours"
      - eval_time: 300m
        alertname: DebalHtlcOld
        exp_alerts: []
