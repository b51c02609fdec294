//go:build cluster

package brokerd

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
)

// clusterCollector exports the state of replication. Every node exports it for all queues, so that the metrics
// outlast a queue's owner and its quorum.
type clusterCollector struct{ *node }

// Describe sends nothing, because the queues and nodes can change.
func (clusterCollector) Describe(chan<- *prometheus.Desc) {}

// Collect surveys the cluster.
func (c clusterCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(name, help string, labels prometheus.Labels, value float64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.GaugeValue, value)
	}
	state := c.node.node.Replication(context.Background())
	gauge("weida_cluster_has_quorum", "1 while this node reaches a majority of the cluster.", nil,
		oneIf(state.CheckQuorum() == nil))
	for path, g := range state.Queues {
		queue := prometheus.Labels{"queue": path}
		gauge("weida_queue_replicas", "Replicas that the queue should have.", queue, float64(g.Wanted))
		gauge("weida_queue_current_replicas", "Replicas that are reachable and up to date.", queue,
			float64(len(g.Current)))
		gauge("weida_queue_has_quorum", "1 while a majority of the replicas is reachable.", queue, oneIf(g.HasQuorum()))
	}
	for name, member := range state.Nodes {
		node := prometheus.Labels{"node": name}
		gauge("weida_node_up", "1 while the node is reachable.", node, oneIf(member.Reachable))
		if member.Reachable {
			gauge("weida_node_reserved_bytes", "Disk space that the node's queues may need.", node,
				float64(member.Reserved))
			gauge("weida_node_max_store_bytes", "The node's cluster.max_store.", node, float64(member.MaxStore))
		}
	}
	for _, r := range c.connectors(state) {
		gauge("weida_connector_ready", "1 while messages can flow.",
			prometheus.Labels{"connector": r.Connector.Spec.Name}, oneIf(r.Ready()))
	}
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
