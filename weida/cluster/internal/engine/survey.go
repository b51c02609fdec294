//go:build cluster

package engine

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/weir-agent/weir/weida/replication"
)

// surveyTimeout is how long a survey waits for a node that is connected, but may hang.
const surveyTimeout = 2 * time.Second

// Survey asks every node about its replicas. It needs no leader. A node that does not answer is left out.
func (e *Engine) Survey(ctx context.Context) replication.Survey {
	options := server.JSzOptions{Account: Account, Streams: true}
	survey := replication.Survey{Nodes: map[string]replication.Report{}}
	answers := e.askAll(ctx, options)
	survey.Incomplete = len(answers) <= e.Server.NumRemotes()
	for name, info := range answers {
		if info.Disabled || info.Meta == nil {
			continue
		}
		survey.Quorum = max(survey.Quorum, info.Meta.QuorumNeeded)
		survey.Nodes[name] = toReport(name, info)
	}
	return survey
}

// askAll returns the answers that arrive in time, by node.
func (e *Engine) askAll(ctx context.Context, options server.JSzOptions) map[string]*server.JSInfo {
	answers := map[string]*server.JSInfo{}
	if own, err := e.Server.Jsz(&options); err == nil {
		answers[e.Server.Name()] = own
	}
	request, _ := json.Marshal(options) // it has only plain fields
	sub, err := e.sys.SubscribeSync(e.sys.NewInbox())
	if err != nil { // the engine is closed
		return answers
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only if the connection is closed
	if e.sys.PublishRequest("$SYS.REQ.SERVER.PING.JSZ", sub.Subject, request) != nil {
		return answers
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	for len(answers) <= e.Server.NumRemotes() {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			break
		}
		var answer server.ServerAPIJszResponse
		if json.Unmarshal(m.Data, &answer) == nil && answer.Server != nil && answer.Data != nil {
			answers[answer.Server.Name] = answer.Data
		}
	}
	return answers
}

func toReport(name string, info *server.JSInfo) replication.Report {
	report := replication.Report{MaxStore: info.Config.MaxStore, Replicas: map[string]replication.Replica{}}
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			// A stream without a Raft group is starting or stopping, and would name itself as the leader.
			if stream.Cluster != nil && stream.Cluster.RaftGroup != "" {
				report.Replicas[stream.Name] = toReplica(replication.PeerID(name), stream)
			}
		}
	}
	return report
}

func toReplica(self string, stream server.StreamDetail) replication.Replica {
	replica := replication.Replica{
		Leader: stream.Cluster.Leader, Voters: []string{self},
		Last: stream.State.LastSeq, Bytes: int64(stream.State.Bytes),
	}
	for _, peer := range stream.Cluster.Replicas {
		switch {
		case peer.Peer == self: // a node lists itself only while there is no leader
		case peer.Pending:
			replica.Joining = append(replica.Joining, peer.Peer)
		default:
			replica.Voters = append(replica.Voters, peer.Peer)
		}
	}
	return replica
}
