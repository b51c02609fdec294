// Package hidden gives a public options struct a field that only this module can set. An exported field would be a
// promise to every user, and an unexported one would be out of reach of the module's other packages.
//
// The struct embeds a Field under an unexported alias, so that it gains no exported name:
//
//	type hosting = hidden.Field[host.Options]
//
//	type Options struct {
//		BatchRecords int
//		hosting
//	}
package hidden

// Field holds a value of type T, which is zero until Set is called. It is copied with the struct that embeds it.
type Field[T any] struct{ value T }

func (f *Field[T]) pointer() *T { return &f.value }

// Owner is a pointer to a struct that embeds a Field.
type Owner[T any] interface{ pointer() *T }

// Set stores a value in the Field of options.
func Set[T any](options Owner[T], value T) { *options.pointer() = value }

// Get returns the value in the Field of options.
func Get[T any](options Owner[T]) T { return *options.pointer() }
