# Tests when the paging alerts fire, and their texts. Run with promtool test rules.
rule_files:
  - weir.rules.yml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'weir_ready{instance="a", job="weir"}'
        values: "1x5 0x20"
      - series: 'weir_drain_state{instance="a", job="weir", shard="0", state="held"}'
        values: "0x5 1x20"
      - series: 'weir_final_dead_letters_total{instance="a", job="weir", shard="0"}'
        values: "0x10 3x20"
      - series: 'weir_used_bytes{instance="a", job="weir"}'
        values: "10x40"
      - series: 'weir_max_bytes{instance="a", job="weir"}'
        values: "100x40"
      - series: 'weir_source_refusing{instance="a", job="weir", source="http"}'
        values: "0 1 0 0 1 0 0 1 0 0 1 0 0 1 0"
      - series: 'weir_source_refusing{instance="a", job="weir", source="tls"}'
        values: "0 1 0x20"
      - series: 'weir_followed_losses_total{instance="a", job="weir"}'
        values: "0x10 1x20"
    alert_rule_test:
      - eval_time: 13m
        alertname: WeirFollowedLinesLost
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, job: weir}
            exp_annotations:
              summary: A followed file on a went away before weir had read it
              description: weir status names the file. Keep more rotations, or rotate by renaming.
      - eval_time: 13m
        alertname: WeirSourceRefuses
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, job: weir, source: http}
            exp_annotations:
              summary: source http on a keeps refusing senders
              description: Their records are not stored. Run weir status for the reason and the setting.
      - eval_time: 4m
        alertname: WeirRefusesPushes
        exp_alerts: []
      - eval_time: 8m
        alertname: WeirRefusesPushes
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, job: weir}
            exp_annotations:
              summary: weir on a is refusing pushes
              description: A size limit was reached, the disk is full, or a shard cannot write. Run weir status for the cause.
      - eval_time: 12m
        alertname: WeirDeliveryHeld
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, job: weir, shard: "0", state: held}
            exp_annotations:
              summary: "shard 0 on a is not delivering: held"
              description: "held: the endpoint rejects the credentials or address; fix them and run weir reload. deadletter_full: drop or requeue dead letters. failed: see the log."
      - eval_time: 20m
        alertname: WeirFillsUp
        exp_alerts: []
