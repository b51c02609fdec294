package brokerd

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/weir-agent/weir/internal/setting/expiry"
)

const (
	certificateInterval = time.Hour
	// maxCertificateWarnings limits the lines of one check, because a fleet's certificates often expire together.
	maxCertificateWarnings = 20
)

// warnOfExpiry logs the certificates that need to be renewed, until ctx is done.
func (c Config) warnOfExpiry(ctx context.Context, log *slog.Logger) {
	identity := expiry.File{Key: "broker.data_dir", Path: filepath.Join(c.Broker.DataDir, "identity", "identity.pem")}
	files := append([]expiry.File{identity}, c.certificates...)
	for _, connector := range c.Connectors {
		files = append(files, expiry.File{Key: "connector.ca_file", Path: connector.CAFile},
			expiry.File{Key: "connector.cert_file", Path: connector.CertFile})
	}
	for {
		all := append(expiry.Check(files, time.Now()), c.access.table.Expiring(time.Now())...)
		for _, w := range all[:min(len(all), maxCertificateWarnings)] {
			log.Warn("a certificate expires soon or has expired; renew it",
				"of", w.Where, "subject", w.Subject, "not_after", w.NotAfter)
		}
		select {
		case <-time.After(certificateInterval):
		case <-ctx.Done():
			return
		}
	}
}
