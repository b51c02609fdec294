package ingest

import "github.com/weir-agent/weir/wab"

// nameStore is a NumberedAppender that keeps names and positions. With any other, the server answers as
// a daemon that lacks positions does.
type nameStore interface {
	Resume(n wab.Numbering, claim bool) (wab.Name, error)
	Names(name string) []wab.Name
}

var _ nameStore = (*wab.Shard)(nil)

// maxLabelBytes limits what is stored of an owner's label.
const maxLabelBytes = 4096

// owner is whom the producers of a connection belong to. See Server.AttachRenewable.
type owner struct {
	id     string
	label  string
	renews func(label string) bool // may be nil
}

// writer returns the writer of one of the owner's names: the one that it has used before, or else that
// of the only owner that it renews. With several such owners it starts afresh, because the progress of
// the wrong one would make it skip records.
func (o *owner) writer(name string, store nameStore) wab.Writer {
	own := wab.NewWriter(o.id, name)
	if o.renews == nil || store == nil {
		return own
	}
	at, err := store.Resume(wab.Numbering{Writer: own}, false)
	if used := at.Last > 0 || at.Name != ""; used || err != nil {
		return own
	}
	var renewed []wab.Writer
	for _, other := range store.Names(name) {
		if !o.renews(other.Owner) {
			continue
		}
		if other.Owner == o.label {
			return other.Writer
		}
		renewed = append(renewed, other.Writer)
	}
	if len(renewed) == 1 {
		return renewed[0]
	}
	return own
}
