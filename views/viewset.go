package views

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// viewSet is a set of views. The zero value is empty. It is safe for concurrent use, and its lock is the last in the lock order.
type viewSet struct {
	mu     sync.Mutex
	views  map[*view]bool
	listed atomic.Pointer[[]*view] // nil after a change
}

func (s *viewSet) add(v *view) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.insert(v)
}

// insert is add with mu held.
func (s *viewSet) insert(v *view) {
	if s.views == nil {
		s.views = map[*view]bool{}
	}
	if !s.views[v] {
		s.views[v] = true
		s.listed.Store(nil)
	}
}

// removeIf removes a view if a condition holds, which it evaluates with the lock held. A concurrent add is therefore never lost, if its caller has
// made the condition false before.
func (s *viewSet) removeIf(v *view, condition func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.views[v] && condition() {
		delete(s.views, v)
		s.listed.Store(nil)
	}
}

// list returns the views in the order of their IDs. The caller must not modify the result.
func (s *viewSet) list() []*view {
	if list := s.listed.Load(); list != nil {
		return *list
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	list := slices.SortedFunc(maps.Keys(s.views), compareIDs)
	s.listed.Store(&list)
	return list
}
