//go:build !nokafka

package kafkasink

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

// outcomeOf maps the result of producing a record to its outcome. keyed is whether records have
// keys.
func outcomeOf(err error, keyed bool) sinks.Outcome {
	if err == nil {
		return sinks.Outcome{Verdict: sinks.Delivered}
	}
	o := sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason(err.Error())}
	if _, ok := errors.AsType[*setup.ConfigError](err); ok {
		o.Verdict = sinks.Hold
		return o
	}
	if brokerErr, ok := errors.AsType[*kerr.Error](err); ok {
		o.Status = int(brokerErr.Code)
		o.Verdict = verdictOf(brokerErr, keyed)
		if brokerErr == kerr.InvalidRecord && !keyed {
			o.Reason = sinks.CleanReason("a compacted topic may require keys (sink.kafka.key): " + err.Error())
		}
		// Azure Event Hubs refuses a codec with the second error.
		if brokerErr == kerr.UnsupportedCompressionType || brokerErr == kerr.UnsupportedForMessageFormat {
			o.Reason = sinks.CleanReason(err.Error() + ` Try sink.kafka.compression = "none".`)
		}
	}
	return o
}

// verdictOf classifies a broker error.
func verdictOf(e *kerr.Error, keyed bool) sinks.Verdict {
	switch e {
	case kerr.MessageTooLarge, kerr.RecordListTooLarge:
		return sinks.Split
	case kerr.InvalidRecord:
		if keyed {
			return sinks.Reject
		}
		return sinks.Hold
	case kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InconsistentTopicID:
		return sinks.Hold // although Kafka marks these retriable, in case the topic is being created
	case kerr.UnknownServerError, kerr.OutOfOrderSequenceNumber, kerr.DuplicateSequenceNumber,
		kerr.UnknownProducerID, kerr.InvalidProducerEpoch,
		kerr.InvalidProducerIDMapping, kerr.ProducerFenced:
		return sinks.Retry
	}
	if e.Retriable {
		return sinks.Retry
	}
	return sinks.Hold
}

// isTopicError reports whether err concerns one topic, and not the others.
func isTopicError(err error) bool {
	return isAny(err, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InconsistentTopicID,
		kerr.InvalidTopicException, kerr.TopicAuthorizationFailed)
}

// isFatal reports whether err breaks the client permanently, so that it must be replaced.
func isFatal(err error) bool {
	_, badFiles := errors.AsType[*setup.ConfigError](err)
	return badFiles || isAny(err, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed,
		kerr.SaslAuthenticationFailed,
		kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState, kerr.UnsupportedVersion, kerr.ProducerFenced,
		kerr.InvalidProducerEpoch)
}

func isAny(err error, targets ...error) bool {
	for _, one := range targets {
		if errors.Is(err, one) {
			return true
		}
	}
	return false
}
