package ingest

import "time"

// AnswerBucket counts the replies that took at most Upto and longer than the previous bucket's
// bound. Upto is 0 in the last bucket.
//
// Deprecated: Use the Buckets of [Stats.AnswerTimes].
type AnswerBucket struct {
	Upto  time.Duration
	Count uint64
}

// AnswerQuantile returns an upper bound for quantile q of the reply latencies.
//
// Deprecated: Use st.AnswerTimes.Quantile.
func (st *Stats) AnswerQuantile(q float64) time.Duration { return st.AnswerTimes.Quantile(q) }
