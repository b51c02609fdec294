package kafkatest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Cluster runs n brokers with the ids 1 to n and min.insync.replicas=2. proxy is as in Config.
func Cluster(t testing.TB, n int, proxy func(address string) string) (all []*Server) {
	t.Helper()
	var controllers, voters []string
	for i := range n {
		controllers = append(controllers, testaddr.Reserve(t))
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, controllers[i]))
	}
	for i := range n {
		s := prepare(t, controllers[i], Config{Proxy: proxy, More: fmt.Sprintf(
			"node.id=%d\ncontroller.quorum.voters=%s\nmin.insync.replicas=2\nbroker.session.timeout.ms=9000",
			i+1, strings.Join(voters, ","))})
		ready := s.Ready
		s.Ready = func() bool { return true } // none is ready without the others
		s.Start(t)
		s.Ready = ready
		all = append(all, s)
	}
	for _, s := range all {
		s.AwaitReady()
	}
	return all
}

// AddReplicatedTopic creates a topic with one partition on the given brokers. The first is its leader.
func (s *Server) AddReplicatedTopic(name string, brokers ...int32) {
	s.t.Helper()
	one := kmsg.NewCreateTopicsRequestTopic()
	one.Topic, one.NumPartitions, one.ReplicationFactor = name, -1, -1
	one.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: brokers}}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics, req.TimeoutMillis = append(req.Topics, one), 30_000
	resp, err := req.RequestWith(s.t.Context(), s.Client())
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		s.t.Fatalf("topic %s: %v", name, err)
	}
	s.await(name, false)
}

// AwaitNewLeader waits until another broker than old leads the topic's first partition.
func (s *Server) AwaitNewLeader(topic string, old int32) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), sinktest.WaitTimeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	seed := s.Client().SeedBrokers()[0]
	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		resp, err := req.RequestWith(ctx, seed)
		if err != nil || len(resp.Topics[0].Partitions) == 0 {
			continue
		}
		if leader := resp.Topics[0].Partitions[0].Leader; leader > 0 && leader != old {
			s.await(topic, false)
			return
		}
	}
	s.t.Fatalf("topic %s has no new leader", topic)
}
