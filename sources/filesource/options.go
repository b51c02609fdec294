package filesource

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/setting"
)

// The values of Options.Format.
const (
	FormatLine = "line"
	FormatJSON = "json"
)

// Options configures the source. Paths and State are required. Zero fields get their defaults;
// Declare describes each field.
type Options struct {
	Paths       []string
	Format      string
	RecordStart string

	// State is the file that stores the positions. Its directory must exist.
	State string
	// Observer receives events of interest to an operator.
	Observer Observer

	// Overridden in tests; see the default constants.
	interval, closeAfter, flushAfter time.Duration
	maxOpen                          int
}

// Declare declares the settings of the section [source.file].
func (o *Options) Declare(s *setting.Section) {
	s.Texts("paths", &o.Paths, nil, "Absolute paths of files to follow, or patterns like /var/log/app/*.log. "+
		"Empty: no files are followed.")
	s.Choice("format", &o.Format, "Record format: line (the text alone), or json, an object with the text as "+
		"\"line\" and the path of its file as \"file\".", FormatLine, FormatJSON)
	s.Text("record_start", &o.RecordStart, "", "Regular expression for the first line of a record. Lines that do "+
		"not match belong to the record before them. Empty: each line is a record.")
}

// Observer is a set of callbacks. Each may be nil.
type Observer struct {
	// Stored is called when all of a file's records before offset are stored.
	Stored func(path string, offset int64)
	// Failed is called when appending records, reading a file or directory, or saving the positions
	// fails. The operation is retried.
	Failed func(error)
	// Gone is called when a file was removed or compressed before the data after offset was read.
	Gone func(path string, offset int64)
}

// SetDataFolder defaults State to a file in the data directory dir.
func (o *Options) SetDataFolder(dir string) {
	if o.State == "" {
		o.State = filepath.Join(dir, "source-file.json")
	}
}

// Check validates the options and returns all errors, joined. Each starts with its configuration
// key. Check does no I/O.
func (o *Options) Check() error {
	set := *o
	return set.complete()
}

func (o *Options) complete() error {
	f := setting.Complete("source.file", o)
	f.If(len(o.Paths) == 0, "paths", "is required")
	o.Paths = slices.Clone(o.Paths)
	for i, p := range o.Paths {
		o.Paths[i] = filepath.Clean(p)
		f.If(!filepath.IsAbs(p), "paths", "%q is not an absolute path", p)
		_, err := filepath.Match(p, "")
		f.If(err != nil, "paths", "%q is not a valid pattern: check for an unclosed [", p)
	}
	if _, err := regexp.Compile(o.RecordStart); err != nil {
		f.Add("record_start", "%w", err)
	}
	o.interval = cmp.Or(o.interval, defaultInterval)
	o.closeAfter = cmp.Or(o.closeAfter, defaultCloseAfter)
	o.flushAfter = cmp.Or(o.flushAfter, defaultFlushAfter)
	o.maxOpen = cmp.Or(o.maxOpen, defaultMaxOpen)
	return f.Err()
}
