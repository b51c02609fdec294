// Package engine is a part of package cluster, which programs use instead.
//
// It embeds a NATS server in a cluster node, providing replicated logs, a key-value bucket and
// leader election. It requires -tags cluster.
package engine
