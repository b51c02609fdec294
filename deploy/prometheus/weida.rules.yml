# Alerts for weida brokers and clusters. Scrape every node, in a job named weida. If the job has several
# clusters, give the targets of each a label of their own, such as cluster.
#
# One evaluation without a series would start an alert's "for" period again. So while scrapes fail, the rules use the
# last value for up to 5 minutes. The rules about a whole cluster do so only if no node answers.
groups:
  - name: weida
    rules:
      - alert: WeidaDown
        expr: up{job="weida"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/broker.md
          summary: "the weida broker on {{ $labels.instance }} is not responding"
          description: "Check systemctl status weida-broker and journalctl -u weida-broker."
      - alert: WeidaRestarts
        expr: changes(weida_start_time_seconds[1h]) > 2
        for: 0m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/broker.md#monitoring
          summary: "the weida broker on {{ $labels.instance }} has restarted {{ $value }} times within an hour"
          description: "Check journalctl -u weida-broker, and the memory limit."
      - alert: WeidaStoreFailing
        # After a start, the store counts as working until a write fails. The last part bridges that in a restart loop.
        expr: >-
          weida_queue_store_failing == 1
          or (last_over_time(weida_queue_store_failing[5m]) == 1 and on (job, instance) up == 0)
          or (max_over_time(weida_queue_store_failing[5m]) == 1 and on (job, instance) (
            changes(weida_start_time_seconds[1h]) > 1 and time() - weida_start_time_seconds < 120))
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/broker.md
          summary: "queue {{ $labels.queue }} cannot store messages"
          description: "The disk is full, failing or hung. Run weida queue list for the cause."
      - alert: WeidaMessagesLost
        expr: >-
          weida_queue_unacknowledged_lost_messages > 0
          or (last_over_time(weida_queue_unacknowledged_lost_messages[5m]) > 0 and on (job, instance) up == 0)
        for: 0m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/broker.md#lost-messages
          summary: "queue {{ $labels.queue }} has lost {{ $value }} messages to damage"
          description: "Check the disk, and send the messages again if you can. Then run weida queue acknowledge."
      - alert: WeidaDeliveryStalled
        # After a start, the broker needs a minute to notice a stall again. The last part bridges that in a restart loop.
        expr: >-
          weida_queue_delivery_stalled == 1
          or (last_over_time(weida_queue_delivery_stalled[5m]) == 1 and on (job, instance) up == 0)
          or (max_over_time(weida_queue_delivery_stalled[5m]) == 1 and on (job, instance) (
            changes(weida_start_time_seconds[1h]) > 1 and time() - weida_start_time_seconds < 120))
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/broker.md#stalls
          summary: "delivery from queue {{ $labels.queue }} is stalled"
          description: "A consumer has stopped, or dead letters cannot move. Run weida queue list for the cause. If a job may take this long, set the queue's settle_timeout."
      # A queue that has had no consumer for most of the last day has none on purpose.
      - alert: WeidaMessagesOld
        expr: >-
          last_over_time(weida_queue_oldest_message_age_seconds[2m]) > 600
          and avg_over_time((weida_queue_consumers > bool 0)[1d:1m]) > 0.5
          unless last_over_time(weida_queue_delivery_stalled[2m]) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/broker.md#monitoring
          summary: "a message has been in queue {{ $labels.queue }} for {{ $value | humanizeDuration }}"
          description: "Its consumers have exited or are too slow, or one message keeps failing. Run weida queue list."
      - alert: WeidaConnectorDegraded
        expr: >-
          (min without (instance) (weida_connector_ready)
          or min without (instance) (last_over_time(weida_connector_ready[5m]) and on (job, instance) up == 0)) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/connectors.md
          summary: "connector {{ $labels.connector }} is not forwarding messages"
          description: "Run weida connector list for the cause."
      - alert: WeidaClusterNoQuorum
        expr: (weida_cluster_has_quorum or (last_over_time(weida_cluster_has_quorum[5m]) and on (job, instance) up == 0)) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "{{ $labels.instance }} cannot reach a majority of its cluster"
          description: "Start or reconnect the nodes that weida node list shows as unreachable."
      - alert: WeidaQueueNoQuorum
        expr: >-
          (max without (instance) (weida_queue_has_quorum)
          or max without (instance) (last_over_time(weida_queue_has_quorum[5m]) and on (job, instance) up == 0)) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "queue {{ $labels.queue }} has no quorum and is unavailable"
          description: "Start or reconnect the nodes that are down. Removing them can lose confirmed messages."
      - alert: WeidaQueueUnderReplicated
        expr: >-
          (min without (instance) (weida_queue_replicas - weida_queue_current_replicas)
          or min without (instance) (last_over_time(weida_queue_replicas[5m]) - last_over_time(weida_queue_current_replicas[5m])
              and on (job, instance) up == 0)) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "queue {{ $labels.queue }} has replicas that are not current"
          description: "Do not stop another node. Run weida node list to find the node that is down or catching up."
      - alert: WeidaNodeUnreachable
        expr: >-
          (min without (instance) (weida_node_up)
          or min without (instance) (last_over_time(weida_node_up[5m]) and on (job, instance) up == 0)) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "node {{ $labels.node }} is unreachable"
          description: "Start the node, repair its network, or replace it as docs/weida/cluster.md describes."
      - alert: WeidaNodeOvercommitted
        expr: >-
          (max without (instance) (weida_node_reserved_bytes - weida_node_max_store_bytes)
          or max without (instance) (last_over_time(weida_node_reserved_bytes[5m]) - last_over_time(weida_node_max_store_bytes[5m])
              and on (job, instance) up == 0)) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "the queues on node {{ $labels.node }} can outgrow its disk space"
          description: "Raise cluster.max_store, or lower a queue's max_bytes."
