package handoff

import (
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

// startWithForeignLetter starts a pod with an empty log, and with a dead letter of another data directory. The letter
// has the position of the log's eleventh record in the first shard, and is in the bucket.
func (w *world) startWithForeignLetter() *pod {
	w.t.Helper()
	w.setWeather(down)
	w.endpoints[0].rejects = true
	first := w.start().push(20)
	first.pushRejected()
	time.Sleep(time.Minute)
	first.kill()

	v := first.volume
	merged := vfstest.NewDisk()
	name := v.files("letters_")[0]
	content, err := v.disk.Bytes(name)
	w.must(err)
	w.must(merged.Mkdir(path.Dir(name)))
	w.must(vfs.WriteFile(merged, name, func(f vfs.File) error {
		_, err := f.WriteAt(content, 0)
		return err
	}))
	v.disk = merged

	w.setWeather(fine)
	p := w.restart(v)
	time.Sleep(time.Minute)
	w.wantCopies(p, 1)
	return p
}

func (w *world) wantCopies(p *pod, records int64) {
	w.t.Helper()
	if st := p.status(); st.CopiedRecords != records || st.UncopiedRecords != 0 {
		w.t.Errorf("want copies of %d records and no others, but the status is %+v", records, st)
	}
}

func TestTheCopyOfALetterBeyondTheEndOfTheLogIsDeleted(t *testing.T) {
	simulate(t, 1, func(w *world) {
		p := w.startWithForeignLetter()
		w.locked(func() { w.endpoints[0].rejects = false })
		p.requeueDead()
		w.settle(time.Minute)
		w.wantDuplicates(0)
	})
}

func TestARecordAtThePositionOfAForeignLetterIsCopied(t *testing.T) {
	for name, leaseIsLost := range map[string]bool{"with the lease": false, "after a loss of the lease": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				p := w.startWithForeignLetter()
				w.setOutage(true)
				if leaseIsLost { // The copier then works out from its objects again which records have a copy.
					w.setWeather(down)
					synctest.Wait()
					p.handoff.sinks[0].copier.current.lease.isHeld.Store(false)
				}
				p.push(40)
				time.Sleep(copyTime)
				w.setWeather(fine)
				time.Sleep(2 * time.Minute)
				p.kill()

				w.locked(func() { w.endpoints[0].rejects = false })
				w.setOutage(false)
				p = w.start()
				w.await("the other records", 2*time.Minute, func() bool { return w.missing() == 1 && !p.status().Busy })
				p.requeueDead()
				w.settle(5 * time.Minute)
			})
		})
	}
}
