package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/weir-agent/weir/internal/system/durabledir"
	"github.com/weir-agent/weir/internal/system/ownership"
)

const (
	identityFile = "identity.pem"
	identityMode = 0o600
)

// IdentityDir is an identity stored in a directory. The file identity.pem holds the certificate
// chain and the private key. If the file is replaced, the next handshake uses the new identity. A
// new certificate for the same key does not affect peers that pin the key, but a new key makes this
// a different peer. It is safe for concurrent use.
type IdentityDir struct {
	path string

	mu      sync.Mutex
	current *Identity
	loaded  fs.FileInfo // the file that current was loaded from
}

var _ IdentitySource = (*IdentityDir)(nil)

// OpenIdentityDir opens the identity in dir. If there is none, it creates dir (0700) and an
// identity file (0600) for the given names. Processes that race to create it all get the same
// identity. It rejects a directory that other users can write to and a file that they can read.
func OpenIdentityDir(dir string, names ...string) (*IdentityDir, error) {
	d := &IdentityDir{path: filepath.Join(dir, identityFile)}
	if err := durabledir.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("open identity directory: %w", err)
	}
	// On Windows, an administrator may have shared the directory with a service's account.
	if err := ownership.CheckFolder(dir, false); err != nil && runtime.GOOS != "windows" {
		return nil, fmt.Errorf("open identity directory: %w", err)
	}
	if _, err := os.Lstat(d.path); errors.Is(err, fs.ErrNotExist) {
		if err := bootstrapIdentity(dir, names); err != nil {
			return nil, fmt.Errorf("open identity directory: %w", err)
		}
	}
	if _, err := d.Current(); err != nil {
		return nil, err
	}
	return d, nil
}

// bootstrapIdentity creates an identity in dir, unless another process does so first. It syncs the
// file and the directory, so that the key is durable before a peer can pin it.
func bootstrapIdentity(dir string, names []string) (err error) {
	id, err := GenerateIdentity(names...)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, identityFile+".*") // 0600
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	_, err = f.Write(id.PEM())
	err = errors.Join(err, f.Chmod(identityMode), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	// Unlike Rename, Link never replaces an existing file.
	if err := os.Link(f.Name(), filepath.Join(dir, identityFile)); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w; if this file system has no hard links, keep the identity on another, or copy one here",
			err)
	}
	return durabledir.Sync(dir)
}

// Current returns the identity in the file, reloading it if the file has changed. It fails for as
// long as the file is invalid.
func (d *IdentityDir) Current() (*Identity, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	info, err := os.Lstat(d.path)
	if err != nil {
		return nil, fmt.Errorf("read identity: %w", err)
	}
	if d.current != nil && os.SameFile(info, d.loaded) && info.ModTime().Equal(d.loaded.ModTime()) &&
		info.Size() == d.loaded.Size() {
		return d.current, nil
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("read identity: %s: %w", d.path, errExposedKey)
	}
	id, err := IdentityFromFiles(d.path, d.path)
	if err != nil {
		return nil, err
	}
	d.current, d.loaded = id, info
	return id, nil
}
