package scrub

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage"
)

const (
	historyKey = "scrub"
	// maxFindings bounds the stored findings. The newest are kept.
	maxFindings = 32
	// A disk counts as failing after failingFindings findings within failingWindow.
	failingFindings = 3
	failingWindow   = 7 * 24 * time.Hour
	// repairsReported is how long a repair stays in the status, unless an operator requests another scrub.
	repairsReported = 24 * time.Hour
)

// history is what a node remembers of its scrubs across restarts. It is stored as JSON, so its field names are a format.
type history struct {
	Running bool
	Urgent  bool // the running scrub has the full rate
	Step    int  // the next one of the running scrub
	Error   string

	Began    time.Time // of the running or the last scrub
	Finished time.Time // of the last complete scrub
	Verified time.Time // all data has been verified since
	Due      time.Time
	Reviewed time.Time // repairs of damage that was found earlier are no longer reported
	Reviews  time.Time // the end of the last urgent scrub, which becomes Reviewed at the next one

	Findings []finding // oldest first
	Damaged  bool      // some damage is open, possibly more than Findings has
}

type finding struct {
	damage.Item
	// unconfirmed marks damage that was open before the restart, and has not been found again since.
	unconfirmed bool
}

// Store keeps a node's history.
type Store interface {
	// Load returns nil if nothing was saved.
	Load() ([]byte, error)
	Save([]byte) error
}

// InStore is a Store in a node's log store.
type InStore struct{ Store *storage.Store }

// Load implements Store.
func (s InStore) Load() ([]byte, error) {
	stored, err := s.Store.Load(nil, storage.MetaKey(historyKey))
	if errors.Is(err, fault.Of(fault.NotFound)) {
		return nil, nil
	}
	return stored, err
}

// Save implements Store.
func (s InStore) Save(encoded []byte) error {
	b := s.Store.NewBatch()
	defer b.Close()
	b.Set(storage.MetaKey(historyKey), encoded)
	return s.Store.Commit(b, true)
}

func loadHistory(store Store, now time.Time) (history, error) {
	h := history{Verified: now, Due: now.Add(retryDelay)}
	stored, err := store.Load()
	if err == nil && stored != nil {
		err = json.Unmarshal(stored, &h)
	}
	for i := range h.Findings {
		h.Findings[i].unconfirmed = h.Findings[i].State.Open()
	}
	// The owners of the data have forgotten its damage, and repair only what they know of.
	if h.Damaged {
		h.begin(now, true)
	}
	return h, err
}

func (h *history) clone() history {
	out := *h
	out.Findings = slices.Clone(h.Findings)
	return out
}

func (h *history) store(store Store) error {
	encoded, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return store.Save(encoded)
}

func (h *history) begin(now time.Time, urgent bool) {
	h.Running, h.Urgent, h.Step, h.Error, h.Began = true, urgent, 0, "", now
	if urgent {
		h.Reviewed = h.Reviews
	}
}

func (h *history) finish(now time.Time) {
	if h.Running = false; h.Error != "" {
		h.Due = now.Add(retryDelay)
		return
	}
	h.Finished, h.Verified, h.Due = now, h.Began, h.Began.Add(interval)
	if h.Urgent {
		h.Reviews = now
	}
	for i := range h.Findings {
		if f := &h.Findings[i]; f.unconfirmed {
			f.State, f.unconfirmed = damage.Removed, false
		}
	}
}

// absorb merges the registry's items into the findings. Damage that is found again after a restart counts once.
func (h *history) absorb(items []damage.Item) {
	for _, it := range items {
		at := slices.IndexFunc(h.Findings, func(f finding) bool {
			return f.Location == it.Location && (f.unconfirmed || f.Found.Equal(it.Found))
		})
		if at >= 0 {
			h.Findings[at] = finding{Item: it}
		} else {
			h.Findings = append(h.Findings, finding{Item: it})
		}
	}
	h.Damaged = slices.ContainsFunc(h.Findings, func(f finding) bool { return f.unconfirmed }) ||
		slices.ContainsFunc(items, func(it damage.Item) bool { return it.State.Open() })
	slices.SortStableFunc(h.Findings, func(a, b finding) int { return a.Found.Compare(b.Found) })
	h.Findings = slices.Delete(h.Findings, 0, max(0, len(h.Findings)-maxFindings))
}

// reported returns the open damage and the recent repairs, given the registry's items.
func (h *history) reported(items []damage.Item, now time.Time) []damage.Item {
	out := slices.DeleteFunc(items, func(it damage.Item) bool { return !it.State.Open() })
	for _, f := range h.Findings {
		if f.unconfirmed || f.State == damage.Repaired && f.Found.After(h.Reviewed) && now.Sub(f.Found) < repairsReported {
			out = append(out, f.Item)
		}
	}
	return out
}

func (h *history) diskFailing(now time.Time) bool {
	return len(h.Findings) >= failingFindings && now.Sub(h.Findings[len(h.Findings)-failingFindings].Found) < failingWindow
}
