package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/system/secretfile"
	"github.com/weir-agent/weir/sinks/filesink"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/sources/filesource"
	"github.com/weir-agent/weir/sources/weidasource"
	"github.com/weir-agent/weir/wab/vfs"
	"github.com/weir-agent/weir/weida"
)

// checkDataDir also finds out whether this is the daemon's machine and user.
func (c *checker) checkDataDir() {
	dir := c.cfg.WAB.Dir
	c.hasRunHere = hasBeenUsed(dir)
	if isMissing(dir) {
		c.note("wab.dir", c.creatable(dir))
		return
	}
	info, err := os.Stat(dir)
	c.hasOtherUser = err == nil && !isOurs(info)
	if o := cmp.Or(link(dir), c.store(dir)); o != nil {
		c.note("wab.dir", o)
		return
	}
	for _, s := range c.cfg.AllSinks() {
		if queue := filepath.Join(dir, s.DeadLetterDir()); !isMissing(queue) {
			c.note("wab.dir", cmp.Or(opens(queue), c.store(queue)))
		}
	}
	entries, _ := os.ReadDir(dir) // it is readable
	for _, e := range entries {
		if _, isShard := segfile.ParseShardDir(e.Name()); isShard && e.IsDir() {
			c.note("wab.dir", access(filepath.Join(dir, e.Name()), "read", unix.R_OK|unix.X_OK))
		}
	}
}

// hasBeenUsed looks for a file of the first start, because the package and the image bring an empty data directory to
// CI too. A directory that is closed to this user is taken for the daemon's.
func hasBeenUsed(dataDir string) bool {
	_, err := os.Lstat(filepath.Join(dataDir, "instance"))
	return err == nil || errors.Is(err, fs.ErrPermission)
}

// opens checks a directory inside the data directory, which must not be a link.
func opens(path string) *obstacle {
	dir, err := vfs.OpenDir(path)
	if err != nil {
		return failed(err)
	}
	return failed(dir.Close())
}

// store checks the directory of the write-ahead log or of a dead-letter queue.
func (c *checker) store(dir string) *obstacle {
	return cmp.Or(c.dir(dir, private), access(dir, "read", unix.R_OK), c.file(filepath.Join(dir, "LOCK"), private))
}

func (c *checker) checkSinks() {
	writers := map[string]string{} // the key of each output file
	for i, s := range c.cfg.AllSinks() {
		switch o := s.Options().(type) {
		case *filesink.Options:
			key := c.cfg.SinkKeyPrefix(i) + "file.path"
			c.note(key, claim(writers, absolute(o.Path), key))
			c.note(key, c.output(o.Path))
		case *weidasink.Options:
			if slices.ContainsFunc(strings.Split(o.URL, ","), isOnTheNetwork) {
				c.note(c.cfg.SinkKeyPrefix(i)+"weida.identity_dir", c.identity(o.IdentityDir))
			}
		}
	}
}

func isOnTheNetwork(url string) bool {
	address, err := weida.ParseAddress(strings.TrimSpace(url))
	return err == nil && address.Carrier != weida.OverUnix
}

// claim records that the setting key takes a file or an address, which only one can have.
func claim(taken map[string]string, name, key string) *obstacle {
	if other, ok := taken[name]; ok {
		return &obstacle{settings, fmt.Errorf("%s is also used by %s: give each its own", name, other)}
	}
	taken[name] = key
	return nil
}

// output checks the file of a file sink.
func (c *checker) output(path string) *obstacle {
	dir := filepath.Dir(path)
	if c.isNewDataDir(dir) {
		return nil
	}
	return cmp.Or(c.dir(dir, shared), link(dir), access(dir, "read", unix.R_OK),
		c.file(path+".lock", shared), c.file(path, shared))
}

// identity checks a directory for weida.OpenIdentityDir.
func (c *checker) identity(dir string) *obstacle {
	key := filepath.Join(dir, "identity.pem")
	if isMissing(key) {
		return c.dirWithParents(dir, private)
	}
	return cmp.Or(c.dir(dir, private), c.identityKey(key))
}

func (c *checker) identityKey(path string) *obstacle {
	info, err := os.Lstat(path)
	if err != nil {
		return failed(err)
	}
	if !info.Mode().IsRegular() {
		return failed(fmt.Errorf("%s: %w", path, vfs.ErrNotRegular))
	}
	_, err = weida.IdentityFromFiles(path, path)
	if err == nil || !c.ownerRepairs(path, info) {
		return failed(err)
	}
	text, invalid := secretfile.Read(path)
	if invalid == nil {
		_, invalid = weida.IdentityFromPEM(text, text)
	}
	if invalid != nil || isOurs(info) {
		return failed(invalid)
	}
	return &obstacle{thisUser, err} // only the mode is wrong
}

func (c *checker) checkSources() {
	hasFileSource := false
	for _, s := range c.cfg.AllSources() {
		switch o := s.Options().(type) {
		case *weidasource.Options:
			c.note("source.weida.identity_dir", c.identity(o.IdentityDir))
		case *filesource.Options:
			if !hasFileSource { // all of them use the state of the first
				c.note("", c.positions(*o))
			}
			hasFileSource = true
		}
	}
}

// positions checks the file in which the file source keeps its state.
func (c *checker) positions(o filesource.Options) *obstacle {
	if _, err := os.Stat(o.State); err != nil {
		return nil // the start creates it in the data directory
	}
	return failed(filesource.CheckState(o.State))
}
