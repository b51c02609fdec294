package agents

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	floorChunk    = 1 << 20
	floorInFlight = 64
	floorLinger   = 10 * time.Millisecond
)

// floor is the least that an agent with a disk buffer can do: it copies what it is given to a file, syncs
// that, and sends it on. It has no checksums, positions, retries, recovery or limits.
type floor struct {
	Dir, Files, Listen, URL string

	buffer  *os.File
	client  http.Client
	senders errgroup.Group
}

// ServeFloor runs the floor with the configuration at path, until it fails.
func ServeFloor(path string) error {
	f := &floor{client: http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: floorInFlight}}}
	f.senders.SetLimit(floorInFlight)
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, f)
	}
	if err == nil {
		f.buffer, err = os.Create(filepath.Join(f.Dir, "buffer"))
	}
	switch {
	case err != nil:
		return err
	case f.Listen != "":
		return f.serve()
	}
	return f.follow()
}

func (f *floor) store(b []byte) error {
	_, err := f.buffer.Write(b)
	return errors.Join(err, f.buffer.Sync())
}

func (f *floor) send(b []byte) {
	f.senders.Go(func() error {
		resp, err := f.client.Post(f.URL, "application/x-protobuf", bytes.NewReader(b))
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return err
		}
		return resp.Body.Close()
	})
}

// follow copies the first file that matches.
func (f *floor) follow() error {
	paths, err := filepath.Glob(f.Files)
	if len(paths) == 0 {
		return errors.Join(errors.New("no file matches"), err)
	}
	in, err := os.Open(paths[0])
	for at := int64(0); err == nil; {
		b := make([]byte, floorChunk)
		n, readErr := in.ReadAt(b, at)
		if b = b[:bytes.LastIndexByte(b[:n], '\n')+1]; len(b) > 0 {
			at, err = at+int64(len(b)), f.store(b)
			f.send(b)
		} else if err = readErr; err == io.EOF {
			err = nil
			time.Sleep(floorLinger)
		}
	}
	return err
}

// serve takes OTLP requests. Those that wait share a sync, and are sent as one.
func (f *floor) serve() error {
	type request struct {
		body   []byte
		stored chan error
	}
	requests, stored := make(chan request, 1024), make(chan []byte, 1<<16)
	go func() {
		for first := range requests {
			group := []request{first}
			for len(requests) > 0 {
				group = append(group, <-requests)
				first.body = append(first.body, group[len(group)-1].body...)
			}
			err := f.store(first.body)
			for _, r := range group {
				r.stored <- err
			}
			stored <- first.body
		}
	}()
	go func() {
		for b := range stored {
			for due := time.After(floorLinger); due != nil && len(b) < floorChunk; {
				select {
				case more := <-stored:
					b = append(b, more...)
				case <-due:
					due = nil
				}
			}
			f.send(b)
		}
	}()
	return http.ListenAndServe(f.Listen, http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r := request{make([]byte, max(req.ContentLength, 0)), make(chan error, 1)}
		_, err := io.ReadFull(req.Body, r.body)
		if err == nil {
			requests <- r
			err = <-r.stored
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
}
