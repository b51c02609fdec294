package ingest

import "github.com/weir-agent/weir/wab"

// maxLabelBytes limits what is stored of an owner's label.
const maxLabelBytes = 4096

// Owner is whom the producers of a connection belong to. Producers of different owners are distinct even if they have
// the same name.
type Owner struct {
	ID string
	// Label describes the owner; default ID. Its first 4,096 bytes are stored with each of the owner's names.
	Label string
	// Renews, unless it is nil, is for an owner whose ID changes when its credentials are renewed. A name that this ID
	// has not used continues that of the one owner whose label Renews accepts.
	Renews func(label string) bool
}

// writer returns the writer of one of the owner's names: the one that it has used before, or else that
// of the only owner that it renews. With several such owners it starts afresh, because the progress of
// the wrong one would make it skip records.
func (o *Owner) writer(name string, store Appender) wab.Writer {
	own := wab.NewWriter(o.ID, name)
	if o.Renews == nil {
		return own
	}
	at, err := store.Resume(wab.Numbering{Writer: own}, false)
	if used := at.Last > 0 || at.Name != ""; used || err != nil {
		return own
	}
	var renewed []wab.Writer
	for _, other := range store.Names(name) {
		if !o.Renews(other.Owner) {
			continue
		}
		if other.Owner == o.Label {
			return other.Writer
		}
		renewed = append(renewed, other.Writer)
	}
	if len(renewed) == 1 {
		return renewed[0]
	}
	return own
}
