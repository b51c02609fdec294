# Alerts for weida brokers and clusters. Scrape every node, in a job named weida. If the job has several
# clusters, give the targets of each a label of their own, such as cluster.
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
      - alert: WeidaStoreFailing
        expr: weida_queue_store_failing == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/broker.md
          summary: "queue {{ $labels.queue }} cannot store messages"
          description: "The disk is full or failing. Run weida queue list for the cause."
      - alert: WeidaConnectorDegraded
        expr: min without (instance) (weida_connector_ready) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/connectors.md
          summary: "connector {{ $labels.connector }} is not forwarding messages"
          description: "Run weida connector list for the cause."
      - alert: WeidaClusterNoQuorum
        expr: weida_cluster_has_quorum == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "{{ $labels.instance }} cannot reach a majority of its cluster"
          description: "Start or reconnect the nodes that weida node list shows as unreachable."
      - alert: WeidaQueueNoQuorum
        expr: max without (instance) (weida_queue_has_quorum) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "queue {{ $labels.queue }} has no quorum and is unavailable"
          description: "Start or reconnect the nodes that are down. Removing them can lose confirmed messages."
      - alert: WeidaQueueUnderReplicated
        expr: min without (instance) (weida_queue_replicas - weida_queue_current_replicas) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "queue {{ $labels.queue }} has replicas that are not current"
          description: "Do not stop another node. Run weida node list to find the node that is down or catching up."
      - alert: WeidaNodeUnreachable
        expr: min without (instance) (weida_node_up) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "node {{ $labels.node }} is unreachable"
          description: "Start the node, repair its network, or replace it as docs/weida/cluster.md describes."
      - alert: WeidaNodeOvercommitted
        expr: max without (instance) (weida_node_reserved_bytes - weida_node_max_store_bytes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: https://github.com/weir-agent/weir/blob/main/docs/weida/cluster.md#monitor-the-cluster
          summary: "the queues on node {{ $labels.node }} can outgrow its disk space"
          description: "Raise cluster.max_store, or lower a queue's max_bytes."
