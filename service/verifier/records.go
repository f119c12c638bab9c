package verifier

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

const recordsKey = "verifications"

// records has at most one record for each view of the catalog, by catalog.Ancestor. A record is replaced, and never modified.
type records struct {
	store   *storage.Store
	changed chan struct{} // buffered; signals a new finding
	saving  sync.Mutex    // orders the writes

	mu      sync.Mutex
	byView  map[uint64]*internalv1.ViewVerification
	unsaved bool
}

func loadRecords(store *storage.Store) (*records, error) {
	r := &records{store: store, changed: make(chan struct{}, 1), byView: map[uint64]*internalv1.ViewVerification{}}
	encoded, err := store.Load(nil, storage.MetaKey(recordsKey))
	if errors.Is(err, fault.Of(fault.NotFound)) {
		return r, nil
	}
	stored := &internalv1.VerificationRecords{}
	if err == nil {
		err = proto.Unmarshal(encoded, stored)
	}
	for _, v := range stored.Views {
		r.byView[v.Ancestor] = v
	}
	return r, err
}

// get returns a view's record, or nil.
func (r *records) get(ancestor uint64) *internalv1.ViewVerification {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byView[ancestor]
}

// list returns the records that have a finding, or all.
func (r *records) list(all bool) []*internalv1.ViewVerification {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(r.byView)), func(v *internalv1.ViewVerification) bool {
		return !all && v.Rows == nil && v.Replicas == nil
	})
}

// later returns the newer of two versions of a part. Either may be nil.
func later[T interface{ GetTimeUs() int64 }](known, other T) T {
	if other.GetTimeUs() > known.GetTimeUs() {
		return other
	}
	return known
}

// merge adopts the parts that are newer than the known ones, and reports whether a finding is among them.
func (r *records) merge(others ...*internalv1.ViewVerification) (newFinding bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, other := range others {
		known := r.byView[other.Ancestor]
		v := &internalv1.ViewVerification{
			Ancestor: other.Ancestor, VerifiedUs: max(known.GetVerifiedUs(), other.VerifiedUs), Attempt: later(known.GetAttempt(), other.Attempt),
			Rows: later(known.GetRows(), other.Rows), Replicas: later(known.GetReplicas(), other.Replicas),
		}
		newFinding = newFinding || v.Rows != known.GetRows() || v.Replicas != known.GetReplicas()
		r.unsaved = r.unsaved || newFinding || v.VerifiedUs != known.GetVerifiedUs() || v.Attempt != known.GetAttempt()
		r.byView[v.Ancestor] = v
	}
	if newFinding {
		select {
		case r.changed <- struct{}{}:
		default:
		}
	}
	return newFinding
}

// forget removes the records of views that are gone.
func (r *records) forget(gone func(ancestor uint64) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := len(r.byView)
	maps.DeleteFunc(r.byView, func(ancestor uint64, _ *internalv1.ViewVerification) bool { return gone(ancestor) })
	r.unsaved = r.unsaved || len(r.byView) != before
}

// save stores the records if they have changed.
func (r *records) save() error {
	r.saving.Lock()
	defer r.saving.Unlock()
	r.mu.Lock()
	unsaved := r.unsaved
	r.unsaved = false
	r.mu.Unlock()
	if !unsaved {
		return nil
	}
	stored := proto.CloneOf(&internalv1.VerificationRecords{Views: r.list(true)})
	for _, v := range stored.Views {
		if v.Rows != nil {
			v.Rows.Statement = "" // ERASE would not find its keys here
		}
	}
	encoded, err := proto.Marshal(stored)
	if err == nil {
		b := r.store.NewBatch()
		defer b.Close()
		b.Set(storage.MetaKey(recordsKey), encoded)
		err = r.store.Commit(b, true)
	}
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.unsaved = true
	}
	return err
}
