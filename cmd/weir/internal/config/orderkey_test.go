package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAnOrderKeyIsCheckedAgainstItsSink(t *testing.T) {
	const (
		keyed = "drain.order_key = '{.order}'\n"
		kafka = "type = 'kafka'\nkafka.brokers = '127.0.0.1:2'\nkafka.topic = 't'\n"
		s3    = "type = 's3'\ns3.bucket = 'bucket'\ns3.region = 'r'\ndrain.linger = '5m'\n"
	)
	for text, want := range map[string]string{
		keyed + "[sink]\n" + rawSink: "",
		keyed + "drain.never_overtake = true\ndrain.max_in_flight = 8\n[sink]\n" + rawSink: "",
		keyed + "[sink]\n" + kafka + "kafka.key = '{.order}'":                              "",
		"[[sink]]\n" + rawSink + keyed + "[[sink]]\n" + s3:                                 "",
		keyed + "[[sink]]\n" + rawSink + "[[sink]]\n" + s3 + "drain.order_key = ''":        "",

		keyed + "[[sink]]\n" + rawSink + "[[sink]]\n" + s3:    "move it to the [sink.drain] section",
		keyed + "[sink]\n" + kafka:                            `set sink.kafka.key = "{.order}"`,
		keyed + "[sink]\n" + rawSink + "http.preset = 'loki'": "cannot keep this order",
		"drain.order_key = 'order'":                           `write "{.order}"`,
		"drain.order_key = '{order}'":                         "write {.order}",
		"drain.order_key = '{id}'":                            "write {.id}",
		"[sink]\n" + rawSink + "drain.order_key = '{.order'":  `sink.drain.order_key: "{.order" has a brace`,
	} {
		_, err := loadText(t, text)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestAConfigurationThatContradictsItsOrderIsRefused(t *testing.T) {
	const (
		keyed  = "drain.order_key = '{.a}'\n"
		strict = "drain.never_overtake = true\n"
		kafka  = "sink.type = 'kafka'\n[sink.kafka]\nbrokers = '127.0.0.1:2'\ntopic = 't'\n"
	)
	edge := func(path, keys string) string {
		var urls []string
		for i, key := range keys {
			urls = append(urls, fmt.Sprintf("weida://sha256:%s@127.0.0.1:%d%s", strings.Repeat(string(key), 64), i+1, path))
		}
		return fmt.Sprintf("sink.type = 'weida'\n[sink.weida]\nurl = %q\n", strings.Join(urls, ","))
	}
	for text, want := range map[string]string{
		keyed + "wab.shards = 2":                        "wab.shards = 1",
		strict + "wab.shards = 2":                       "wab.shards = 1",
		"wab.shards = 2\n[[sink]]\n" + rawSink + strict: "sink.drain.never_overtake: needs one shard",

		keyed + kafka + "key = '{.a}'\npartition = 'id'":      `remove sink.kafka.partition = "id"`,
		strict + kafka + "partition = 'id'":                   `remove sink.kafka.partition = "id"`,
		strict + kafka + "partition = 'sticky'":               `remove sink.kafka.partition = "sticky"`,
		strict + kafka + "partition = 'sticky'\nkey = '{id}'": `remove sink.kafka.partition = "sticky"`,
		strict + kafka + "key = '{.a}'":                       `set order_key = "{.a}"`,
		strict + kafka + "key = '{id}'":                       "",
		strict + kafka + "partition = 'sticky'\nkey = 'all'":  "",
		strict + keyed + kafka + "key = '{.a}'":               "",

		strict + edge("/records", "ab"):                                  "list one hub",
		strict + keyed + edge("/records", "ab"):                          "list one hub",
		keyed + edge("/records", "ab") + "spread_ordered = true":         "spread_ordered",
		keyed + edge("/records", "ab"):                                   "",
		strict + edge("/records", "aa"):                                  "",
		strict + edge("/orders", "abc"):                                  "",
		strict + edge("/records", "abc") + "required_ack = 'replicated'": "",
	} {
		_, err := loadText(t, text)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
