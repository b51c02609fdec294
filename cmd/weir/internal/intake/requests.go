package intake

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/sources/httpsource"
)

func formOfHTTP(o *httpsource.Options) opening.Form {
	if o.Format == httpsource.FormatRequest {
		return opening.Request
	}
	return opening.Payload
}

func openHTTP(h host, o httpsource.Options) (opened, error) {
	h.connect(&o)
	o.Ready = func() bool { return h.intake.Accepts(h.Name) }
	if o.SigningSecretFile != "" || o.SigningSecretEnv != "" {
		h.entrance.signatures = admin.NoRefusedSignatures()
		o.Stored = func(records int, took time.Duration) {
			h.entrance.noteVerified()
			h.intake.stored(records, took)
		}
	}
	s, err := httpsource.New(o, nil)
	if err != nil {
		return opened{}, err
	}
	return h.openedServer(s), nil
}

func openOTLP(h host, o httpsource.OTLPOptions) (opened, error) {
	h.connect(&o.Server)
	s, err := httpsource.NewOTLP(o, nil)
	if err != nil {
		return opened{}, err
	}
	return h.openedServer(s, o.Listen[1:]...), nil
}

// connect gives a server its routes and its observers.
func (h host) connect(o *httpsource.Options) {
	o.Name = h.Name
	o.Route = h.Route
	o.Refused = h.entrance.refusedRequest
	o.Stored = h.intake.stored
}

func (h host) openedServer(server *httpsource.Source, moreAddresses ...string) opened {
	listen := strings.Join(slices.Concat([]string{server.Addr().String()}, moreAddresses), " ")
	h.intake.Logger.Info("accepting "+strings.ToUpper(h.Type)+" requests", "listen", listen, "source", h.Name)
	return opened{source: server, listen: listen, work: server.Work, count: func(st *admin.SourceState) {
		s := server.Stats()
		st.Records = s.Records
		st.HTTPSource = admin.HTTPSource{
			Connections: s.Open, Stored: s.Stored, Refused: s.Refused, Failed: s.Failed, Busy: s.Busy,
			MemoryBytes: s.MemoryBytes, Deduplicated: s.Deduplicated,
		}
	}}
}
