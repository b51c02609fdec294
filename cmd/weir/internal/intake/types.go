package intake

import (
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sources/filesource"
	"github.com/weir-agent/weir/sources/httpsource"
	"github.com/weir-agent/weir/sources/outboxsource"
	"github.com/weir-agent/weir/sources/weidasource"
)

// The types for which the configuration has rules of its own, such as the sinks that they may go to.
const (
	HTTP   = "http"
	OTLP   = "otlp"
	File   = "file"
	Weida  = "weida"
	Outbox = "outbox"
)

// Types lists the types of source. This is the only place where a new one must be registered.
var Types = []Type{
	{
		Name: HTTP, Key: "listen", HasPaths: true,
		Help: "Stores HTTP requests from unmodified clients.",
		Driver: driver[httpsource.Options]{
			isOn: func(o *httpsource.Options) bool { return o.Listen != "" },
			form: formOfHTTP,
			open: openHTTP,
		},
	},
	{
		Name: OTLP, Key: "listen", HasPaths: true,
		Help: "Accepts OpenTelemetry logs, metrics and traces over gRPC and HTTP.",
		Driver: driver[httpsource.OTLPOptions]{
			isOn: func(o *httpsource.OTLPOptions) bool { return len(o.Listen) > 0 },
			form: func(*httpsource.OTLPOptions) opening.Form { return opening.Request },
			open: openOTLP,
		},
	},
	{
		Name: File, Key: "paths",
		Help: "Tails files and stores each line appended to them.",
		Driver: driver[filesource.Options]{
			isOn: func(o *filesource.Options) bool { return len(o.Paths) > 0 },
			form: formOfFile,
			open: addFileInput,
		},
	},
	{
		Name: Weida, Key: "listen", HasPaths: true,
		Help: "Makes this weir a hub, which receives records from other weir instances (edges). " +
			"See docs/sources/hub.md.",
		Driver: driver[weidasource.Options]{
			isOn: (*weidasource.Options).On,
			form: func(*weidasource.Options) opening.Form { return opening.Forwarded },
			open: openHub,
		},
	},
	{
		Name: Outbox, Key: "url",
		Help: "Relays the rows of an outbox table in PostgreSQL. See docs/sources/outbox.md.",
		Driver: driver[outboxsource.Options]{
			isOn: (*outboxsource.Options).On,
			form: func(*outboxsource.Options) opening.Form { return opening.Forwarded },
			open: openOutbox,
		},
	},
}

// Type is a type of source.
type Type struct {
	Name, Help string
	// Key is the usual key that turns the source on.
	Key string
	// HasPaths is set if sinks can select the source's records by their path.
	HasPaths bool
	Driver
}

// TypeNamed returns the type with that name, or nil.
func TypeNamed(name string) *Type {
	for i := range Types {
		if Types[i].Name == name {
			return &Types[i]
		}
	}
	return nil
}

// Options are the options of a source.
type Options interface {
	setting.Options
	// Check returns all faults, joined. It has no side effects.
	Check() error
}

// Driver works with the options of one type. Its methods accept only what its own NewOptions has returned.
type Driver interface {
	NewOptions() Options
	// IsOn reports whether a [source] section turns the source on.
	IsOn(Options) bool
	// Form returns how the source stores its records.
	Form(Options) opening.Form
	start(host) (opened, error)
}

// driver is the Driver for options of type O. *O must implement Options.
type driver[O any] struct {
	isOn func(*O) bool
	form func(*O) opening.Form // nil for opening.Payload
	open func(host, O) (opened, error)
}

func (driver[O]) NewOptions() Options { return any(new(O)).(Options) }

func (d driver[O]) IsOn(o Options) bool { return d.isOn(any(o).(*O)) }

func (d driver[O]) Form(o Options) opening.Form {
	if d.form == nil {
		return opening.Payload
	}
	return d.form(any(o).(*O))
}

func (d driver[O]) start(h host) (opened, error) { return d.open(h, *any(h.Options).(*O)) }
