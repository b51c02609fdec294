// Command go is an endpoint for weir that stores each record once: receiver ADDRESS FILE.
//
// It responds with 200 only after the record's line is on stable storage. A duplicate, recognized
// by its key, also gets a 200 but is not stored again. It takes the formats raw, request and ndjson,
// and templates that write one line for each record.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
)

type line struct {
	Key  string `json:"key"`
	Body []byte `json:"body"` // base64 in JSON
}

type store struct {
	mu   sync.Mutex
	file *os.File
	seen map[string]bool
}

func open(path string) (*store, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	s := &store{file: file, seen: map[string]bool{}}
	lines := bufio.NewReader(file)
	for {
		text, err := lines.ReadBytes('\n')
		var l line
		if json.Unmarshal(text, &l) == nil {
			s.seen[l.Key] = true
		}
		if err == io.EOF {
			if len(text) > 0 { // torn by a crash, so never acknowledged
				_, err = file.WriteString("\n")
				if err != nil {
					return nil, err
				}
			}
			return s, file.Sync() // an earlier run may have died between a write and its sync
		} else if err != nil {
			return nil, err
		}
	}
}

func (s *store) keep(records []line) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := json.NewEncoder(s.file)
	for _, r := range records {
		if s.seen[r.Key] {
			continue
		}
		if err := out.Encode(r); err != nil {
			stop(err)
		}
		s.seen[r.Key] = true
	}
	if err := s.file.Sync(); err != nil {
		stop(err)
	}
}

// stop exits, because after an error the file's state is unknown. The next run rereads it.
func stop(err error) { log.Fatal(err) }

var errKeys = errors.New("the request does not have one key for each record")

// recordsOf returns the records of a request with their keys.
func recordsOf(h http.Header, body []byte) ([]line, error) {
	if h.Get("Weir-Positions") == "" {
		// In a forwarded request, Idempotency-Key is the client's, and other records may have it too.
		key := cmp.Or(h.Get("Weir-Record-Id"), h.Get("Idempotency-Key"))
		if key == "" {
			return nil, errKeys
		}
		return []line{{key, body}}, nil
	}
	bodies := bytes.Split(bytes.TrimSuffix(body, []byte("\n")), []byte("\n"))
	keys := positions(h.Get("Weir-Positions"), len(bodies)+1)
	if len(keys) != len(bodies) {
		return nil, errKeys
	}
	records := make([]line, len(keys))
	for i, key := range keys {
		// A machine that is restored from a snapshot uses positions again, so the bytes count too.
		records[i] = line{fmt.Sprintf("%s %x", key, sha256.Sum256(bodies[i])), bodies[i]}
	}
	return records, nil
}

// positions expands a Weir-Positions like "A=1-2,5 B=1" to A=1, A=2, A=5 and B=1, up to a limit.
func positions(header string, limit int) (keys []string) {
	for group := range strings.FieldsSeq(header) {
		at := strings.LastIndex(group, "=") + 1
		for text := range strings.SplitSeq(group[at:], ",") {
			from, to, _ := strings.Cut(text, "-")
			first, firstErr := strconv.Atoi(from)
			last, lastErr := strconv.Atoi(cmp.Or(to, from))
			if firstErr != nil || lastErr != nil {
				return nil
			}
			for index := first; index <= last && len(keys) < limit; index++ {
				keys = append(keys, group[:at]+strconv.Itoa(index))
			}
		}
	}
	return keys
}

func main() {
	s, err := open(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 16<<20))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable) // weir will retry
			return
		}
		records, err := recordsOf(r.Header, body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		s.keep(records)
	})
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("receiving")
	log.Fatal(http.Serve(listener, nil))
}
