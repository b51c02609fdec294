package setting

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// node is a key or table of a TOML file.
type node struct {
	name     string // quoted if it is not a bare key
	line     int
	start    int // offset of the value, or of the table's header
	value    any
	children []*node // a table's keys, in line order
	elements []*node // set for an array of tables
}

// parse parses a TOML document.
func parse(text string) (*node, error) {
	var top map[string]toml.Primitive
	md, err := toml.Decode(text, &top)
	if err != nil {
		return nil, err
	}
	root := &node{line: 1, children: children(&md, text, top)}
	for _, n := range root.children {
		if err := n.locateElements(text); err != nil {
			return nil, err
		}
	}
	return root, nil
}

// children returns the nodes of a table.
func children(md *toml.MetaData, text string, table map[string]toml.Primitive) []*node {
	var all []*node
	for name, p := range table {
		n := &node{name: toml.Key{name}.String()}
		// Decoding an already parsed value into its own type cannot fail.
		_ = md.PrimitiveDecode(p, &n.value)
		n.line, n.start = position(md, text, p)
		switch n.value.(type) {
		case map[string]any:
			var sub map[string]toml.Primitive
			_ = md.PrimitiveDecode(p, &sub)
			n.children = children(md, text, sub)
		case []map[string]any:
			var subs []map[string]toml.Primitive
			_ = md.PrimitiveDecode(p, &subs)
			for _, sub := range subs {
				n.elements = append(n.elements, &node{line: n.line, start: n.start, children: children(md, text, sub)})
			}
		}
		if n.line == 0 && len(n.children) > 0 { // a table without a header of its own
			n.line = n.children[0].line
		}
		all = append(all, n)
	}
	slices.SortFunc(all, func(a, b *node) int { return cmp.Or(a.line-b.line, strings.Compare(a.name, b.name)) })
	return all
}

// errPosition is never seen by a user.
var errPosition = errors.New("position")

// positioner always fails to decode, because the TOML library exposes positions only in errors.
type positioner struct{}

func (*positioner) UnmarshalTOML(any) error { return errPosition }

// position returns a value's line and offset, or zeros if the library does not know them.
func position(md *toml.MetaData, text string, p toml.Primitive) (line, start int) {
	perr, ok := errors.AsType[toml.ParseError](md.PrimitiveDecode(p, new(positioner)))
	if !ok || perr.Position.Line == 0 {
		return 0, 0
	}
	// For a multi-line string the library reports the last line, so count from the offset.
	start = min(perr.Position.Start, len(text))
	return 1 + strings.Count(text[:start], "\n"), start
}

// locateElements fixes the line numbers in an array of tables. The library keeps only the last
// position of each key, so this repeatedly cuts off the last table and parses again.
func (n *node) locateElements(text string) error {
	for i := len(n.elements) - 1; i > 0; i-- {
		text = text[:1+strings.LastIndex(text[:n.elements[i].start], "\n")]
		var top map[string]toml.Primitive
		md, err := toml.Decode(text, &top)
		if err != nil {
			return err
		}
		before := children(&md, text, map[string]toml.Primitive{n.name: top[n.name]})[0]
		n.elements[i-1] = before.elements[i-1]
	}
	return nil
}

// names returns the names of a table's keys, sorted.
func names[V any](table map[string]V) []string { return slices.Sorted(maps.Keys(table)) }
