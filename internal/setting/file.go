package setting

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// node is a key or table of a TOML file.
type node struct {
	name     string // quoted if it is not a bare key
	line     int
	value    any
	children []*node // a table's keys, in line order
	elements []*node // set for an array of tables
}

// parse parses a TOML document.
func parse(text string) (*node, error) {
	text = strings.TrimPrefix(text, "\ufeff")
	headers, err := survey(text)
	if err != nil {
		return nil, err
	}
	whole, top, err := decode(text, 1)
	if err != nil {
		return nil, err
	}
	root := &node{line: 1, children: whole.children(top, false)}
	for _, n := range root.children {
		if _, isArray := n.value.([]map[string]any); !isArray {
			continue
		}
		own := slices.DeleteFunc(slices.Clone(headers), func(h header) bool { return h.name != n.name })
		if n.elements, err = elements(text, n, own); err != nil {
			return nil, err
		} else if n.elements == nil { // all tables get the lines of the last
			n.elements = whole.tables(top[n.name], n)
		}
		if whole.err() != nil {
			break
		}
	}
	return root, whole.err()
}

// part is a parsed part of a file.
type part struct {
	md    toml.MetaData
	text  string
	first int // the number of its first line
	keys  int // how many nodes were asked for
}

func decode(text string, first int) (p *part, top map[string]toml.Primitive, err error) {
	p = &part{text: text, first: first}
	p.md, err = toml.Decode(text, &top)
	return p, top, err
}

func (p *part) err() error {
	if p.keys > maxPartKeys {
		return &limitError{p.first, fmt.Sprintf("more than %d keys follow, not counting other [[tables]]", maxPartKeys)}
	}
	return nil
}

// elements returns the tables of the array n, or nil if they cannot be told apart by headers. The
// library keeps only the last position of each key, so each table is parsed by itself.
func elements(text string, n *node, headers []header) (all []*node, err error) {
	if len(headers) != len(n.value.([]map[string]any)) {
		return nil, nil
	}
	for i, h := range headers {
		end := len(text)
		if i+1 < len(headers) {
			end = headers[i+1].offset
		}
		p, top, err := decode(text[h.offset:end], h.line)
		if err != nil {
			return nil, nil // it contains a table that is valid only in its context
		}
		if all = append(all, p.tables(top[n.name], &node{line: h.line})...); p.err() != nil {
			return nil, p.err()
		}
	}
	return all, nil
}

// tables returns the nodes of an array of tables, with the line of n.
func (p *part) tables(array toml.Primitive, n *node) (all []*node) {
	var subs []map[string]toml.Primitive
	_ = p.md.PrimitiveDecode(array, &subs)
	for _, sub := range subs {
		all = append(all, &node{line: n.line, children: p.children(sub, true)})
	}
	return all
}

// children returns the nodes of a table, and if arrays is set, those in its arrays of tables.
func (p *part) children(table map[string]toml.Primitive, arrays bool) []*node {
	var all []*node
	for name, value := range table {
		if p.keys++; p.keys > maxPartKeys {
			break
		}
		n := &node{name: toml.Key{name}.String(), line: p.position(value)}
		// Decoding an already parsed value into its own type cannot fail.
		_ = p.md.PrimitiveDecode(value, &n.value)
		switch n.value.(type) {
		case map[string]any:
			var sub map[string]toml.Primitive
			_ = p.md.PrimitiveDecode(value, &sub)
			n.children = p.children(sub, true)
		case []map[string]any:
			if arrays {
				n.elements = p.tables(value, n)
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

// position returns a value's line, or 0 if the library does not know it.
func (p *part) position(value toml.Primitive) int {
	perr, ok := errors.AsType[toml.ParseError](p.md.PrimitiveDecode(value, new(positioner)))
	if !ok || perr.Position.Line == 0 {
		return 0
	}
	// For a multi-line string the library reports the last line, so count from the offset.
	return p.first + strings.Count(p.text[:min(perr.Position.Start, len(p.text))], "\n")
}

// names returns the names of a table's keys, sorted.
func names[V any](table map[string]V) []string { return slices.Sorted(maps.Keys(table)) }
