package catalog

import (
	"cmp"
	"slices"
	"sync/atomic"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Published definitions are immutable, and their lists are ordered by ID. Comparing the pointers of two lists therefore finds what has changed, and
// is about a hundred times faster than reading every definition.

// Definition is the element type of the lists of a state that can be long.
type Definition interface {
	*internalv1.StreamDef | *internalv1.ViewDef | *internalv1.PlainViewDef
}

func definitionID[T Definition](def T) uint64 {
	if s, ok := any(def).(*internalv1.StreamDef); ok {
		return s.Stream.Id
	}
	return any(def).(interface{ GetId() uint64 }).GetId()
}

// Change is an object whose definition differs between two states. Old is nil if it was created, and New is nil if it was dropped.
type Change[T Definition] struct {
	ID       uint64
	Old, New T
}

// Changes compares a list of two states, and returns the changes in the order of their IDs.
func Changes[T Definition](old, now []T) (out []Change[T]) {
	if sameArray(old, now) {
		return nil
	}
	for len(old)+len(now) > 0 {
		switch {
		case len(old) > 0 && len(now) > 0 && old[0] == now[0]:
			old, now = old[1:], now[1:]
		case len(now) == 0 || len(old) > 0 && definitionID(old[0]) < definitionID(now[0]):
			out, old = append(out, Change[T]{ID: definitionID(old[0]), Old: old[0]}), old[1:]
		case len(old) == 0 || definitionID(now[0]) < definitionID(old[0]):
			out, now = append(out, Change[T]{ID: definitionID(now[0]), New: now[0]}), now[1:]
		default:
			out, old, now = append(out, Change[T]{definitionID(now[0]), old[0], now[0]}), old[1:], now[1:]
		}
	}
	return out
}

func sameArray[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// HasDropped reports whether a list has lost an object.
func HasDropped[T Definition](old, now []T) bool {
	return slices.ContainsFunc(Changes(old, now), func(c Change[T]) bool { return c.New == nil })
}

// Subset filters a list of successive states, and examines only the definitions that have changed since its last call. The zero value is ready for
// use, and it is safe for concurrent use. The rules of this package cannot use it, because they modify the definitions of a working state.
type Subset[T Definition] struct {
	last atomic.Pointer[filtered[T]]
}

type filtered[T Definition] struct{ all, kept []T }

// Of returns the definitions for which keep is true, in the order of the list. keep must depend on the definition alone, and must be the same in
// all calls. The caller must not modify the result.
func (s *Subset[T]) Of(list []T, keep func(T) bool) []T {
	var last filtered[T]
	if p := s.last.Load(); p != nil {
		last = *p
	}
	if sameArray(last.all, list) {
		return last.kept
	}
	var added []T
	removed := map[T]bool{}
	for _, c := range Changes(last.all, list) {
		if c.Old != nil && keep(c.Old) {
			removed[c.Old] = true
		}
		if c.New != nil && keep(c.New) {
			added = append(added, c.New)
		}
	}
	kept := last.kept
	if len(added)+len(removed) > 0 {
		kept = append(slices.DeleteFunc(slices.Clone(kept), func(def T) bool { return removed[def] }), added...)
		slices.SortFunc(kept, func(a, b T) int { return cmp.Compare(definitionID(a), definitionID(b)) })
	}
	kept = slices.Clip(kept)
	s.last.Store(&filtered[T]{list, kept})
	return kept
}
