package httpsource

import (
	"net/http"
	"time"

	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/sources/internal/pending"
)

// write is a request that has passed every check. Only the log can still refuse it.
type write struct {
	log     sources.Log
	request *http.Request // as it is stored
	body    []byte
	records [][]byte
	reply   reply
	arrived time.Time

	appended pending.Records
}

// store stores a request, then writes the success response.
func (s *Source) store(w http.ResponseWriter, checked *write) error {
	s.beginStore(checked)
	return s.finishStore(w, checked)
}

// beginStore appends the records. The caller must call finishStore.
func (s *Source) beginStore(checked *write) {
	s.count.writes.Begin()
	checked.appended = s.appendOnce(checked.log, checked.request, checked.body, checked.records)
}

// finishStore waits until the records are on stable storage, and only then writes the success response.
func (s *Source) finishStore(w http.ResponseWriter, checked *write) error {
	err := checked.appended.Wait()
	s.count.writes.End() // the response may wait for its sender
	if err != nil {
		return err
	}
	records := len(checked.records)
	if records > 0 && checked.appended.Repeated() == records {
		s.count.deduplicated.Add(1)
	}
	s.count.stored.Add(1)
	s.count.records.Add(uint64(records))
	if s.set.Stored != nil {
		s.set.Stored(records, time.Since(checked.arrived))
	}
	checked.reply(w)
	return nil
}

// Work shows whether the requests that were read get stored. weir's own monitoring calls it.
func (s *Source) Work() stages.Work { return s.count.writes.Work() }
