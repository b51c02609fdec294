//go:build !nokafka

package kafkasink

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

func TestTimestampIsAppendTime(t *testing.T) {
	r := sinktest.BatchOf("a").Records[0]
	r.Appended = time.Date(2026, 12, 1, 9, 11, 12, 0, time.UTC)
	s := sinktest.Open(t, New, Options{Brokers: "127.0.0.1:1", Topic: "t"})
	records, _ := s.recordsOf(sinks.Batch{Records: []record.Record{r}})
	if got := records[0].Timestamp; !got.Equal(r.Appended) {
		t.Errorf("the timestamp is %v, want %v", got, r.Appended)
	}
}

func TestFieldsChooseTopicKeyAndTime(t *testing.T) {
	cluster := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(6, "to-a_b"))
	t.Cleanup(cluster.Close)
	address := cluster.ListenAddrs()[0]
	s := sinktest.Open(t, New, Options{Brokers: address, Topic: "to-{.kind}", Key: "{.customer}", TimeField: "{.at}"})
	payloads, at := []string{`{"kind":"missing"}`}, time.Now().Unix()-60
	for i := range 100 {
		payloads = append(payloads, fmt.Sprintf(`{"kind":"a/b","customer":%d,"at":%d}`, i%50, at))
	}
	if o := s.Deliver(t.Context(), sinktest.BatchOf(payloads...))[0]; o.Verdict != sinks.Hold || o.Unsent {
		t.Errorf("a record without a topic: %+v", o)
	}
	places, partitions := map[string]bool{}, map[int32]bool{}
	for _, r := range kafkatest.At(t, address).Records("to-a_b") {
		places[fmt.Sprint(r.Key, r.Partition)] = true
		partitions[r.Partition] = true
		if r.Timestamp.Unix() != at {
			t.Fatalf("the timestamp is %v", r.Timestamp)
		}
	}
	if len(places) != 50 || len(partitions) != 6 {
		t.Errorf("50 keys are in %d places of %d partitions", len(places), len(partitions))
	}
}

type ordered struct{ sinks.Batch }

func (ordered) IsOrdered() bool { return true }

func TestAKeyIsWholeOrAbsent(t *testing.T) {
	cluster := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(6, "t"))
	t.Cleanup(cluster.Close)
	address := cluster.ListenAddrs()[0]
	s := sinktest.Open(t, New, Options{Brokers: address, Topic: "t", Key: "{.k}"})
	long := strings.Repeat("k", 600)
	keys := map[string]string{`{"k":"` + long + `"}`: long, `{"k":{"a":1}}`: `{"a":1}`, `{"k":null}`: "", `{"k":""}`: ""}
	for i := range 20 { // Each is larger than what sticks to one partition.
		keys[fmt.Sprintf(`{"n":%d,"text":%q}`, i, strings.Repeat("x", 70<<10))] = ""
	}
	b := sinktest.BatchOf(slices.Collect(maps.Keys(keys))...)
	b.Monitor = ordered{}
	sinktest.DeliverAll(t, s, b)
	keylessIn := map[int32]bool{}
	for _, r := range kafkatest.At(t, address).Records("t") {
		if want := keys[string(r.Value)]; string(r.Key) != want || want == "" && r.Key != nil {
			t.Errorf("%.40s has the key %.40q", r.Value, r.Key)
		}
		if r.Key == nil {
			keylessIn[r.Partition] = true
		}
	}
	if len(keylessIn) != 1 {
		t.Errorf("the records without a key are in the partitions %v", keylessIn)
	}
	withFallback := sinktest.Open(t, New, Options{Brokers: address, Topic: "t", Key: "{.k|none}"})
	if records, _ := withFallback.recordsOf(sinktest.BatchOf("{}")); string(records[0].Key) != "none" {
		t.Errorf("the fallback gives the key %q", records[0].Key)
	}
}

func TestOAuthExtensionsAreSent(t *testing.T) {
	o := Options{SASL: SASLOAuth, TokenFile: sinktest.File(t, "token"), OAuthExtensions: "logicalCluster=a, pool=b"}
	mechanism, _ := o.mechanism(nil)
	_, first, err := mechanism.Authenticate(t.Context(), "")
	if !strings.Contains(string(first), "\x01logicalCluster=a\x01pool=b\x01") {
		t.Errorf("%q, %v", first, err)
	}
}
