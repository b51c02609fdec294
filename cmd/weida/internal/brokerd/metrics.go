package brokerd

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/weir-agent/weir/weida/broker"
)

// collector reads the queue metrics at scrape time.
type collector struct {
	broker  queues
	metrics []metric
}

// metric is one metric of a queue.
type metric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*broker.QueueStats) float64
}

func queueMetrics() []metric {
	gauge := func(name, help string, value func(*broker.QueueStats) float64) metric {
		return metric{
			prometheus.NewDesc("weida_queue_"+name, help, []string{"queue"}, nil), prometheus.GaugeValue,
			value,
		}
	}
	counter := func(name, help string, value func(*broker.QueueStats) float64) metric {
		return metric{
			prometheus.NewDesc("weida_queue_"+name+"_total", help, []string{"queue"}, nil),
			prometheus.CounterValue, value,
		}
	}
	return []metric{
		gauge("messages", "Messages that are not settled.",
			func(s *broker.QueueStats) float64 { return float64(s.Messages) }),
		gauge("unsettled_messages", "Messages delivered but not yet settled.",
			func(s *broker.QueueStats) float64 { return float64(s.Unsettled) }),
		gauge("dead_messages", "Messages waiting to move to the dead-letter queue.",
			func(s *broker.QueueStats) float64 { return float64(s.Dead) }),
		gauge("delayed_messages", "Messages that have failed, and wait for their retry delay.",
			func(s *broker.QueueStats) float64 { return float64(s.Delayed) }),
		gauge("oldest_message_age_seconds", "How long the oldest message has been in the queue; 0 if it is empty.",
			func(s *broker.QueueStats) float64 { return s.OldestAge.Seconds() }),
		gauge("bytes", "Bytes that count against max_bytes.",
			func(s *broker.QueueStats) float64 { return float64(s.Bytes) }),
		gauge("consumers", "Subscriptions.", func(s *broker.QueueStats) float64 { return float64(s.Consumers) }),
		gauge("store_failing", "1 while the store fails or hangs.", func(s *broker.QueueStats) float64 {
			if s.StoreError != nil {
				return 1
			}
			return 0
		}),
		gauge("delivery_stalled", "1 while a consumer has stopped, or dead letters cannot move.",
			func(s *broker.QueueStats) float64 {
				if s.DeliveryStall != "" {
					return 1
				}
				return 0
			}),
		gauge("unacknowledged_lost_messages", "Messages lost to damage since the last weida queue acknowledge.",
			func(s *broker.QueueStats) float64 { return float64(s.UnacknowledgedLost) }),
		counter("lost_messages", "Messages lost to damage since the queue was created.",
			func(s *broker.QueueStats) float64 { return float64(s.Lost) }),
		counter("admitted_messages", "Messages that were confirmed and stored.",
			func(s *broker.QueueStats) float64 { return float64(s.Admitted) }),
		counter("admitted_bytes", "Payload bytes of admitted messages.",
			func(s *broker.QueueStats) float64 { return float64(s.AdmittedBytes) }),
		counter("repeated_messages", "Duplicates that were confirmed but not queued again.",
			func(s *broker.QueueStats) float64 { return float64(s.Repeats) }),
		counter("refused_messages", "Messages that were rejected.",
			func(s *broker.QueueStats) float64 { return float64(s.Refused) }),
		counter("deliveries", "Deliveries that were written to consumers.",
			func(s *broker.QueueStats) float64 { return float64(s.Delivered) }),
		counter("settled_messages", "Messages that a consumer has processed.",
			func(s *broker.QueueStats) float64 { return float64(s.Settled) }),
		counter("requeued_messages", "Deliveries returned unprocessed.",
			func(s *broker.QueueStats) float64 { return float64(s.Requeued) }),
		counter("dead_lettered_messages", "Messages moved to the dead-letter queue.",
			func(s *broker.QueueStats) float64 { return float64(s.DeadLettered) }),
	}
}

// Describe sends nothing, because the set of queues can change.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// Collect sends the metrics of every queue.
func (c collector) Collect(out chan<- prometheus.Metric) {
	for _, path := range c.broker.Paths() {
		st, exists := c.broker.Stats(path)
		if !exists { // another node owns it now
			continue
		}
		for _, m := range c.metrics {
			out <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&st), path)
		}
	}
}

func metricsHandler(b queues, more ...prometheus.Collector) http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(more...)
	// process_start_time_seconds is missing where /proc/stat is hidden, as in our systemd unit.
	started := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "weida_start_time_seconds", Help: "Start time, in Unix seconds.",
	})
	started.SetToCurrentTime()
	r.MustRegister(started)
	r.MustRegister(collector{b, queueMetrics()}, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{})
}
