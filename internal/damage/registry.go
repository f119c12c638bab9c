package damage

import (
	"log/slog"
	"slices"
	"sync"
	"time"
)

// MaxItems bounds the items of a Registry. Resolved items are evicted first. If all are open, further damage is only logged and counted.
const MaxItems = 1024

// State is the progress of an item's repair. Its values are stable.
type State string

// The states of an item.
const (
	Repairing   State = "repairing"   // a good copy may exist
	Irreparable State = "irreparable" // every other copy is known to be damaged or missing
	Repaired    State = "repaired"
	Removed     State = "removed" // by salvage, by retention, or with its object
)

// Open reports whether the data is still damaged.
func (s State) Open() bool { return s == Repairing || s == Irreparable }

// Item is one occurrence of damage.
type Item struct {
	Location
	State State
	Cause string
	Found time.Time
}

// Counts are totals since the node started.
type Counts struct{ Found, Repaired uint64 }

// Registry lists a node's damage. It is safe for concurrent use, and never blocks. A nil Registry discards all reports.
type Registry struct {
	logger  *slog.Logger
	changed chan struct{}

	mu     sync.Mutex
	items  []Item // oldest first
	counts Counts
}

// NewRegistry returns an empty registry that logs each change.
func NewRegistry(logger *slog.Logger) *Registry {
	return &Registry{logger: logger, changed: make(chan struct{}, 1)}
}

// Changed receives a value after one or more changes. It is for a single reader.
func (r *Registry) Changed() <-chan struct{} { return r.changed }

func (r *Registry) notify() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// Found reports damage. Repeated reports of an open item have no effect.
func (r *Registry) Found(at Location, cause error) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open(at) != nil {
		return
	}
	r.counts.Found++
	r.notify()
	r.logger.Error("stored data is damaged", append(at.attributes(), "error", cause)...)
	if len(r.items) == MaxItems {
		resolved := slices.IndexFunc(r.items, func(it Item) bool { return !it.State.Open() })
		if resolved < 0 {
			return
		}
		r.items = slices.Delete(r.items, resolved, resolved+1)
	}
	r.items = append(r.items, Item{Location: at, State: Repairing, Cause: cause.Error(), Found: time.Now()})
}

// Update changes the state of the open item at a location, if there is one.
func (r *Registry) Update(at Location, state State) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	it := r.open(at)
	if it == nil || it.State == state {
		return
	}
	it.State = state
	r.notify()
	if state == Repaired {
		r.counts.Repaired++
	}
	r.logger.Warn("the state of damaged data has changed", append(at.attributes(), "state", state)...)
}

// Items returns the open and the recently resolved items, oldest first.
func (r *Registry) Items() ([]Item, Counts) {
	if r == nil {
		return nil, Counts{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.items), r.counts
}

func (r *Registry) open(at Location) *Item {
	for i := range r.items {
		if it := &r.items[i]; it.Location == at && it.State.Open() {
			return it
		}
	}
	return nil
}

func (at Location) attributes() []any {
	switch at.Kind {
	case File:
		return []any{"kind", at.Kind, "file", at.File}
	case Replica:
		return []any{"kind", at.Kind, "partition", at.Partition}
	case ViewState:
		return []any{"kind", at.Kind, "object", at.Object, "partition", at.Partition}
	}
	return []any{"kind", at.Kind, "object", at.Object, "partition", at.Partition, "from", at.From, "to", at.To}
}
