// Package brokerapi defines the types of the broker's HTTP admin API, and a client for it.
package brokerapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
)

const (
	// MaxMessages limits the messages in one response.
	MaxMessages = 1000
	// MaxPayloads limits the total payload bytes in one response. The excess is truncated.
	MaxPayloads = 16 << 20
	// MaxWait limits how long a request waits for a message to arrive.
	MaxWait = 30 * time.Second
	// maxResponseBytes limits the response that a client reads. It allows for base64 and metadata.
	maxResponseBytes = 64 << 20
)

// Queue is the state of one queue. Admitted and the counters after it reset when the broker starts.
type Queue struct {
	Path          string `json:"path"`
	Messages      int    `json:"messages"`  // all messages in the queue
	Unsettled     int    `json:"unsettled"` // those delivered but not settled
	Dead          int    `json:"dead"`      // those waiting to move to the dead-letter queue
	Bytes         int    `json:"bytes"`
	Consumers     int    `json:"consumers"`
	Admitted      uint64 `json:"admitted"`
	AdmittedBytes uint64 `json:"admitted_bytes"`
	Repeats       uint64 `json:"repeats"`
	Refused       uint64 `json:"refused"`
	Delivered     uint64 `json:"delivered"`
	Settled       uint64 `json:"settled"`
	Requeued      uint64 `json:"requeued"`
	DeadLettered  uint64 `json:"dead_lettered"`
	StoreError    string `json:"store_error,omitempty"`
	// DeliveryStall says why messages wait although the store works.
	DeliveryStall string `json:"delivery_stall,omitempty"`
	// Lost counts the messages that damage has ever destroyed, and UnacknowledgedLost those that are still reported.
	Lost               uint64 `json:"lost,omitempty"`
	UnacknowledgedLost uint64 `json:"unacknowledged_lost,omitempty"`
	// Delayed counts the messages that wait for their retry delay.
	Delayed int `json:"delayed,omitempty"`
	// OldestAgeSeconds is how long the oldest message has been in the queue.
	OldestAgeSeconds int64 `json:"oldest_age_seconds,omitempty"`
	// DeadLetter is the path of the queue that gets its dead letters.
	DeadLetter string `json:"dead_letter,omitempty"`
	// State is the queue's phase and owner. It is set only in a cluster.
	State string `json:"state,omitempty"`
	// Unknown means that the queue's owner did not reply, so the counts are 0.
	Unknown bool `json:"unknown,omitempty"`
	// Replicas is how many replicas a cluster's queue should have, and CurrentReplicas how many are up to date.
	Replicas        int `json:"replicas,omitempty"`
	CurrentReplicas int `json:"current_replicas,omitempty"`
	// NoQuorum means that too few replicas are reachable for the queue to work.
	NoQuorum bool `json:"no_quorum,omitempty"`
}

// DescribeLoss describes the lost messages that nobody has acknowledged, or returns "".
func (q Queue) DescribeLoss() string {
	if q.UnacknowledgedLost == 0 {
		return ""
	}
	return units.Count(q.UnacknowledgedLost, "message") + " lost to damage; check the disk, send again what you can, " +
		"and run weida queue acknowledge"
}

// Acknowledged is the response of /api/v1/acknowledge.
type Acknowledged struct {
	Lost uint64 `json:"lost"` // messages that are no longer reported
}

// Queues is the response of /api/v1/queues.
type Queues struct {
	Queues []Queue `json:"queues"`
	// Warnings are the problems of a cluster, a connector or a listener that do not belong to one queue.
	Warnings []string `json:"warnings,omitempty"`
}

// Message is a queued message.
type Message struct {
	Seq         uint64 `json:"seq"`
	ID          string `json:"id,omitempty"`
	Attempts    uint64 `json:"attempts"`
	State       string `json:"state"` // "ready", "delayed", "out" or "dead"
	Topic       string `json:"topic,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	Bytes       int    `json:"bytes"`
	Payload     []byte `json:"payload"` // base64; shorter than Bytes if truncated
}

// Messages is the response of /api/v1/messages.
type Messages struct {
	Messages []Message `json:"messages"`
}

// Removed is the response of /api/v1/requeue and /api/v1/purge.
type Removed struct {
	Removed int `json:"removed"`
	Left    int `json:"left"` // messages that the queue has afterwards
}

// Client calls a broker's admin API.
type Client struct {
	http *http.Client
	base string
	addr string
}

// NewClient returns a client for a broker's admin address: the path of its socket, or host:port.
func NewClient(address string) *Client {
	if _, _, err := net.SplitHostPort(address); err == nil && !strings.ContainsRune(address, '/') {
		return &Client{http: &http.Client{}, base: "http://" + address, addr: address}
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", address)
	}
	return &Client{
		http: &http.Client{Transport: &http.Transport{DialContext: dial}}, base: "http://broker",
		addr: address,
	}
}

// Queues returns the queues.
func (c *Client) Queues(ctx context.Context) ([]Queue, error) {
	var all Queues
	err := c.get(ctx, "/api/v1/queues", &all)
	return all.Queues, err
}

// Peek returns up to limit messages with a seq greater than after, oldest first. It blocks for up
// to wait until there is one.
func (c *Client) Peek(ctx context.Context, path string, after uint64, limit int, wait time.Duration) ([]Message,
	error,
) {
	return c.messages(ctx, url.Values{
		"path": {path}, "after": {strconv.FormatUint(after, 10)},
		"limit": {strconv.Itoa(limit)}, "wait": {strconv.Itoa(int(wait / time.Second))},
	})
}

// Newest returns the newest limit messages of a queue, oldest first.
func (c *Client) Newest(ctx context.Context, path string, limit int) ([]Message, error) {
	return c.messages(ctx, url.Values{"path": {path}, "newest": {strconv.Itoa(limit)}})
}

// EachPage calls visit with found, which Peek or Newest returned for limit. If MaxPayloads has cut that response
// short, it fetches and visits the rest. No page is empty, and only a payload above MaxPayloads stays truncated.
func (c *Client) EachPage(ctx context.Context, path string, found []Message, limit int,
	visit func([]Message) error,
) error {
	for len(found) > 0 {
		page, cutShort := firstPage(found)
		if err := visit(page); err != nil {
			return err
		}
		limit -= len(page)
		if !cutShort || limit <= 0 {
			break
		}
		var err error
		found, err = c.Peek(ctx, path, page[len(page)-1].Seq, limit, 0)
		if err != nil {
			return err
		}
	}
	return nil
}

// firstPage returns the messages before the first truncated one, but at least one message.
func firstPage(found []Message) (page []Message, cutShort bool) {
	for i, m := range found {
		if len(m.Payload) < m.Bytes {
			return found[:max(i, 1)], true
		}
	}
	return found, false
}

// Requeue moves the oldest limit waiting messages of a queue to another, or all if limit is 0.
func (c *Client) Requeue(ctx context.Context, path, to string, limit int) (done Removed, err error) {
	query := url.Values{"path": {path}, "to": {to}}
	if limit > 0 {
		query.Set("limit", strconv.Itoa(limit))
	}
	err = c.Do(ctx, http.MethodPost, "/api/v1/requeue?"+query.Encode(), nil, &done)
	return done, err
}

// Purge deletes the waiting messages of a queue.
func (c *Client) Purge(ctx context.Context, path string) (done Removed, err error) {
	err = c.Do(ctx, http.MethodPost, "/api/v1/purge?"+url.Values{"path": {path}}.Encode(), nil, &done)
	return done, err
}

// Acknowledge ends the report of a queue's lost messages.
func (c *Client) Acknowledge(ctx context.Context, path string) (done Acknowledged, err error) {
	err = c.Do(ctx, http.MethodPost, "/api/v1/acknowledge?"+url.Values{"path": {path}}.Encode(), nil, &done)
	return done, err
}

func (c *Client) messages(ctx context.Context, query url.Values) ([]Message, error) {
	var all Messages
	err := c.get(ctx, "/api/v1/messages?"+query.Encode(), &all)
	return all.Messages, err
}

func (c *Client) get(ctx context.Context, path string, into any) error {
	return c.Do(ctx, http.MethodGet, path, nil, into)
}

// Do sends a request with an optional body and decodes the JSON response. If into is a *string, it
// receives the raw response; if it is nil, the response is discarded.
func (c *Client) Do(ctx context.Context, method, path string, content io.Reader, into any) (err error) {
	resp, err := c.Open(ctx, method, path, content)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	switch {
	case err != nil:
		return err
	case resp.StatusCode == http.StatusNotFound && strings.HasPrefix(string(body), "404 page"):
		return fmt.Errorf("%s does not serve this request: set --admin to the broker's admin socket", c.addr)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", c.addr, strings.TrimSpace(string(body)))
	}
	if text, ok := into.(*string); ok {
		*text = string(body)
		return nil
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(body, into)
}

// Open sends a request and returns the response regardless of its status. The caller must close the
// body.
func (c *Client) Open(ctx context.Context, method, path string, content io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, content)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("connect to the broker at %s (is it running, and is this its --admin?): %w", c.addr,
			stripURL(err))
	}
	return resp, nil
}

// stripURL removes the request URL, which means nothing to the user, from err.
func stripURL(err error) error {
	if uerr, ok := errors.AsType[*url.Error](err); ok {
		return uerr.Err
	}
	return err
}
