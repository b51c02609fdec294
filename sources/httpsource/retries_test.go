package httpsource

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sources/internal/pending"
	"github.com/weir-agent/weir/wab"
)

func TestARetryCounterDoesNotMakeARequestANewOne(t *testing.T) {
	post, stored := serveOn(t, vfstest.NewDisk(), FormatRequest)
	post(keyed{key: "k"})
	for adds, headers := range [][]string{
		0: {
			"X-CloudTasks-TaskRetryCount: 1", "X-CloudTasks-TaskExecutionCount: 1",
			"X-CloudTasks-TaskETA: 1767225600.123", "X-CloudTasks-TaskPreviousResponse: 503",
			"X-CloudTasks-TaskRetryReason: Instance Unavailable",
			"X-AppEngine-TaskRetryCount: 1", "X-AppEngine-TaskExecutionCount: 1", "X-AppEngine-TaskETA: 1767225600",
			"X-AppEngine-TaskPreviousResponse: 500", "X-AppEngine-TaskRetryReason: App Error",
			"aeg-delivery-count: 2", "X-Aws-Sqsd-Receive-Count: 3", "Upstash-Retried: 1", "Square-Retry-Number: 2",
			"X-Atlassian-Webhook-Retry: 1", "Twitch-Eventsub-Message-Retry: 1",
			"Twitch-Eventsub-Message-Timestamp: 2026-01-01T00:00:00Z", "X-Hookdeck-Attempt-Trigger: AUTOMATIC",
			"X-Hookdeck-Will-Retry-After: 60", "X-Gitlab-Webhook-UUID: 02affd2d-2cba-4033-917d-ec22d5dc4b38",
			// These stand for the senders that no list has.
			"X-Acme-Attempt: 2", "X-Acme-Attempts: 2/5", "X-Acme-AttemptNo: 2", "acme_retry_count: 2",
			"X-Redelivered: true", "X-Acme-Redelivery-Count: 1", "X-Dequeue-Count: 4", "X-Retries-Left: 0",
		},
		1: {
			"X-CloudTasks-TaskName: 7", "X-CloudTasks-QueueName: other", "X-Aws-Sqsd-Msgid: 7",
			"X-Exam-Attempt: 9f3c51d2", "X-Exam-Attempt: 1234567", "X-Payment-Attempt-Id: 2", "X-Item-Count: 2",
			"X-Country-Count: 2", "X-Delivery-Number: 2", "X-Retry-Policy: 2", "X-Tenant-Attempt: 2", "X-Present: true",
		},
	} {
		for _, header := range headers {
			before := stored()
			post(keyed{key: "k", header: header})
			if got := stored() - before; got != int64(adds) {
				t.Errorf("%s adds %d records, want %d", header, got, adds)
			}
		}
	}
}

func TestAKeyOfVersion130WithARetryCounterIsStillKnown(t *testing.T) {
	disk := vfstest.NewDisk()
	log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	name := sha256.Sum256(fmt.Appendf(nil, `"" record ["" ""] POST "/in"
"Idempotency-Key" ["k"]
"Upstash-Retried" ["0"]
"User-Agent" ["Go-http-client/1.1"]
%x all headers`, sha256.Sum256([]byte("a"))))
	earlier := pending.AppendOnce(log.Shards()[0], wab.NewWriter("source.http", string(name[:])), [][]byte{[]byte("a")})
	if err := earlier.Wait(); err != nil {
		t.Fatal(err)
	}
	log.Close()
	post, stored := serveOn(t, disk, FormatRecord)
	post(keyed{key: "k", header: "Upstash-Retried: 0"})
	if stored() != 1 {
		t.Errorf("%d records, want 1", stored())
	}
}
