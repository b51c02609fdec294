//go:build !nokafka

package kafkasink

import "github.com/twmb/franz-go/pkg/kgo"

// keyless is the kgo.Record.Partition of an ordered record that lacks its key. Such records share the first partition,
// so that they keep their order among themselves.
const keyless = -1

// byKey is the client's default partitioner, except for the records that are marked keyless.
type byKey struct{ usual kgo.Partitioner }

func newByKey() byKey {
	const stickyBytes = 64 << 10 // as in the client's default
	return byKey{kgo.UniformBytesPartitioner(stickyBytes, true, true, nil)}
}

func (p byKey) ForTopic(topic string) kgo.TopicPartitioner {
	return topicByKey{p.usual.ForTopic(topic).(kgo.TopicBackupPartitioner)}
}

type topicByKey struct{ kgo.TopicBackupPartitioner }

func (p topicByKey) RequiresConsistency(r *kgo.Record) bool {
	return r.Partition == keyless || p.TopicBackupPartitioner.RequiresConsistency(r)
}

func (p topicByKey) PartitionByBackup(r *kgo.Record, n int, backup kgo.TopicBackupIter) int {
	if r.Partition == keyless {
		return 0
	}
	return p.TopicBackupPartitioner.PartitionByBackup(r, n, backup)
}
