# Run with promtool test rules. All is well for ten minutes, and then every alert must fire.
rule_files:
  - weida.rules.yml
tests:
  - interval: 1m
    input_series:
      - series: 'weida_queue_replicas{job="weida",instance="a",queue="/q"}'
        values: 3x21
      - series: 'weida_node_max_store_bytes{job="weida",instance="a",node="n3"}'
        values: 10x21
      - series: 'up{job="weida",instance="a"}'
        values: 1x10 0x10
      - series: 'weida_queue_store_failing{job="weida",instance="a",queue="/q"}'
        values: 0x10 1x10
      - series: 'weida_queue_unacknowledged_lost_messages{job="weida",instance="a",queue="/q"}'
        values: 0x10 9x10
      - series: 'weida_queue_delivery_stalled{job="weida",instance="a",queue="/q"}'
        values: 0x10 1x10
      - series: 'weida_queue_oldest_message_age_seconds{job="weida",instance="a",queue="/exited"}'
        values: 0x10 601x10
      - series: 'weida_queue_consumers{job="weida",instance="a",queue="/exited"}'
        values: 1x12 0x8
      - series: 'weida_connector_ready{job="weida",instance="a",connector="c"}'
        values: 1x10 0x10
      - series: 'weida_cluster_has_quorum{job="weida",instance="a"}'
        values: 1x10 0x10
      - series: 'weida_queue_has_quorum{job="weida",instance="a",queue="/q"}'
        values: 1x10 0x10
      - series: 'weida_queue_current_replicas{job="weida",instance="a",queue="/q"}'
        values: 3x10 2x10
      - series: 'weida_node_up{job="weida",instance="a",node="n3"}'
        values: 1x10 0x10
      - series: 'weida_node_reserved_bytes{job="weida",instance="a",node="n3"}'
        values: 9x10 11x10
    promql_expr_test:
      - expr: ALERTS
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="WeidaDown"}', value: 1}
          - {labels: '{alertname="WeidaStoreFailing"}', value: 1}
          - {labels: '{alertname="WeidaMessagesLost"}', value: 1}
          - {labels: '{alertname="WeidaDeliveryStalled"}', value: 1}
          - {labels: '{alertname="WeidaMessagesOld"}', value: 1}
          - {labels: '{alertname="WeidaConnectorDegraded"}', value: 1}
          - {labels: '{alertname="WeidaClusterNoQuorum"}', value: 1}
          - {labels: '{alertname="WeidaQueueNoQuorum"}', value: 1}
          - {labels: '{alertname="WeidaQueueUnderReplicated"}', value: 1}
          - {labels: '{alertname="WeidaNodeUnreachable"}', value: 1}
          - {labels: '{alertname="WeidaNodeOvercommitted"}', value: 1}
  - name: a queue without a consumer on purpose, one with a nightly job, and one long message
    interval: 1m
    input_series:
      - series: 'weida_queue_oldest_message_age_seconds{queue="/dead"}'
        values: 0+60x120
      - series: 'weida_queue_consumers{queue="/dead"}'
        values: 0x120
      - series: 'weida_queue_oldest_message_age_seconds{queue="/nightly"}'
        values: 0+60x60 0+60x60
      - series: 'weida_queue_consumers{queue="/nightly"}'
        values: 0x55 1x5 0x60
      - series: 'weida_queue_delivery_stalled{queue="/slow"}'
        values: 0x115 1x4
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 59m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 120m
        exp_samples: []
