package intake

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/setting/expiry"
)

// certificateInterval is the least time between two reads of the certificate files.
const certificateInterval = time.Minute

// certificates caches the warnings about the configured certificate files. It is safe for concurrent use.
type certificates struct {
	reading sync.Mutex
	files   []expiry.File // guarded by reading

	mu       sync.Mutex
	warnings []expiry.Warning
	read     time.Time
}

// WatchCertificates replaces the files whose expiry the status reports, and reads them.
func (i *Intake) WatchCertificates(files []expiry.File) {
	c := &i.certificates
	c.reading.Lock()
	defer c.reading.Unlock()
	c.files = files
	c.readLocked()
}

func (c *certificates) readLocked() {
	warnings := expiry.Check(c.files, time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.warnings = warnings
	c.read = time.Now()
}

// current refreshes the warnings in the background, because the status must not wait for a disk.
func (c *certificates) current(now time.Time) []expiry.Warning {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.read) >= certificateInterval && c.reading.TryLock() {
		go func() {
			defer c.reading.Unlock()
			c.readLocked()
		}()
	}
	return slices.Clone(c.warnings)
}

// expiringCertificates returns those of the configuration and of the connected edges, the most urgent first.
func (i *Intake) expiringCertificates(now time.Time) (all []admin.Certificate) {
	warnings := i.certificates.current(now)
	for _, h := range i.hubs {
		warnings = append(warnings, h.Peers().Expiring(now)...)
	}
	for _, w := range warnings {
		all = append(all, admin.Certificate(w))
	}
	slices.SortFunc(all, func(a, b admin.Certificate) int {
		return cmp.Or(a.NotAfter.Compare(b.NotAfter), cmp.Compare(a.Where, b.Where))
	})
	return all
}
