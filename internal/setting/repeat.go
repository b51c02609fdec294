package setting

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
)

// repeated is a section that may appear several times, as [[name]] tables.
type repeated struct {
	name string
	list reflect.Value // a slice
	all  func() []Sections
}

// Repeated lets a file replace the [name] section with several [[name]] tables, each with its own
// subsections. Load adds one element to list per table, and reads each table as if it were the only
// such section in a separate file. The program's Check validates them, using the loaders from
// Loader.Parts.
func Repeated[T any, P interface {
	*T
	Sections
}](s *Set, name string, list *[]T,
) {
	s.repeated = append(s.repeated, &repeated{
		name: name, list: reflect.ValueOf(list).Elem(),
		all: func() []Sections {
			all := make([]Sections, len(*list))
			for i := range *list {
				all[i] = P(&(*list)[i])
			}
			return all
		},
	})
}

// Parts returns a loader for each [[name]] table in the file.
func (l *Loader) Parts(name string) []*Loader { return l.parts[name] }

// readRepeated reads each table in n.
func (l *Loader) readRepeated(path string, r *repeated, n *node) {
	r.list.Set(reflect.MakeSlice(r.list.Type(), len(n.elements), len(n.elements)))
	for i, c := range r.all() {
		part := newLoader(c)
		part.env = l.env
		part.origins[r.name] = part.at(path, n.elements[i].line)
		part.readTable(path, r.name+".", n.elements[i])
		part.checkValues()
		l.parts[r.name] = append(l.parts[r.name], part)
	}
}

// mergeParts collects the parts' faults and sorts all faults by line. Faults without a line come
// last.
func (l *Loader) mergeParts() {
	for _, name := range names(l.parts) {
		for _, part := range l.parts[name] {
			part.finish()
			l.warnings = append(l.warnings, part.warnings...)
			l.all = append(l.all, part.all...)
			for origin, line := range part.lines {
				l.lines[origin] = line
			}
		}
	}
	slices.SortStableFunc(l.all, func(a, b *Fault) int {
		return cmp.Compare(cmp.Or(l.lines[a.Origin], math.MaxInt), cmp.Or(l.lines[b.Origin], math.MaxInt))
	})
}

// isReplaced reports whether the file replaces section with repeated tables.
func (l *Loader) isReplaced(section string) bool {
	for name := range l.parts {
		if section == name || strings.HasPrefix(section, name+".") {
			return true
		}
	}
	return false
}

// partKey returns the name of a key or section in part i, such as sink[1].type.
func partKey(name string, i int, key string) string {
	return fmt.Sprintf("%s[%d]%s", name, i, strings.TrimPrefix(key, name))
}

// update is Update for one list. If any change needs a restart, the whole list keeps its current
// values; otherwise a reordered table could receive another table's values.
func (r *repeated) update(current *repeated) (changed, restart []string) {
	was, is := current.all(), r.all()
	whole := len(was) == len(is)
	for i := 0; whole && i < len(is); i++ {
		some, others := Update(was[i], is[i])
		for _, key := range some {
			changed = append(changed, partKey(r.name, i, key))
		}
		whole = len(others) == 0
	}
	if whole {
		return changed, nil
	}
	r.list.Set(current.list)
	return nil, []string{r.name}
}
