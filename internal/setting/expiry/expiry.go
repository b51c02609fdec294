// Package expiry finds the certificates that have expired or will soon.
package expiry

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

const (
	notice = 14 * 24 * time.Hour
	// A certificate that is valid for less than shortLived is renewed by a program, usually with a third of its time
	// left. It gets a warning only in its last quarter, or the warning would never end.
	shortLived = 36 * time.Hour
)

// Warning is a certificate that needs to be renewed.
type Warning struct {
	// Where names the setting and its file, or the peer.
	Where    string
	Subject  string
	NotAfter time.Time
}

// OfChain returns a warning about the first certificate of a chain that needs to be renewed.
func OfChain(where string, chain []*x509.Certificate, now time.Time) (w Warning, found bool) {
	for _, c := range slices.SortedFunc(slices.Values(chain), byExpiry) {
		ahead := notice
		if lifetime := c.NotAfter.Sub(c.NotBefore); lifetime < shortLived {
			ahead = lifetime / 4
		}
		if c.NotAfter.Sub(now) < ahead {
			subject := cmp.Or(c.Subject.CommonName, c.Subject.String())
			return Warning{Where: where, Subject: fmt.Sprintf("%.100s", subject), NotAfter: c.NotAfter}, true
		}
	}
	return Warning{}, false
}

func byExpiry(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// File is a PEM file, and the key of the setting that names it.
type File struct{ Key, Path string }

// Files returns the certificate files that a configuration names, each once.
func Files(values []setting.Value) (files []File) {
	for _, v := range values {
		path, err := strconv.Unquote(v.Value)
		if err != nil || path == "" {
			continue
		}
		switch filepath.Ext(v.Key) {
		case ".cert_file", ".ca_file":
		case ".identity_dir":
			path = filepath.Join(path, "identity.pem")
		default:
			continue
		}
		if !slices.ContainsFunc(files, func(f File) bool { return f.Path == path }) {
			files = append(files, File{Key: v.Key, Path: path})
		}
	}
	return files
}

// Check reads the files. It skips those that it cannot read, because their users report that.
func Check(files []File, now time.Time) (all []Warning) {
	for _, f := range files {
		certificates := read(f.Path)
		// A bundle of CAs often has expired ones that nobody uses, or an old one next to its replacement.
		if strings.HasSuffix(f.Key, ".ca_file") && len(certificates) > 1 {
			certificates = []*x509.Certificate{slices.MaxFunc(certificates, byExpiry)}
		}
		if w, found := OfChain(fmt.Sprintf("%s (%s)", f.Key, f.Path), certificates, now); found {
			all = append(all, w)
		}
	}
	return all
}

func read(name string) (all []*x509.Certificate) {
	path, err := secret.Path(name)
	if err != nil {
		return nil
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a read would empty a pipe
		return nil
	}
	text, _ := secret.ReadFile(name) // there is no text after an error
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil { // other blocks are keys
			all = append(all, c)
		}
	}
	return all
}
