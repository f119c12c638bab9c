package journal

import (
	"context"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// section is the part of a lead that belongs to one kind. When the cluster grows, each section splits by itself, because the unfinished work of
// one kind may need the coordinators of another.
//
// A split has three steps, of which each is recorded in the section's scope:
//
//  1. The old partition stops coordinating the keys that move. No later lead resumes that, whatever cluster state it has.
//  2. It sends their entries to the new partitions. Each stores them, ends with a scope of its own, and begins to coordinate.
//  3. It discards the entries.
//
// A lead that finds a split incomplete repeats step 2. A partition that has a scope ignores that.
type section struct {
	lead  *Lead
	kind  Kind
	state State
	ready atomic.Bool // State.Loaded has returned

	adoptions chan adoption
	adopted   chan struct{}            // closed once the partition has a scope
	inherited *internalv1.JournalScope // that scope; set before adopted is closed
}

// adoption is a call of Journal.Adopt that waits for the section.
type adoption struct {
	req  *internalv1.AdoptRequest
	done chan<- error
}

// scopeKey returns the key of the section's scope. No kind has the prefix 0.
func (s *section) scopeKey() []byte { return []byte{0, s.kind.Prefix} }

// sectionOfScope returns the section whose scope has a key, or nil.
func (l *Lead) sectionOfScope(key []byte) *section {
	if len(key) != 2 || key[0] != 0 {
		return nil
	}
	return l.sections[key[1]]
}

// scope returns the stored scope, or nil if the partition is new and has not received its keys. Called with log.mu held.
func (s *section) scope() *internalv1.JournalScope {
	l, scope := s.lead, &internalv1.JournalScope{}
	if stored := l.log.alive[string(s.scopeKey())]; stored != nil && proto.Unmarshal(stored, scope) == nil {
		return scope
	}
	if original := uint32(l.counts[0]); uint32(l.id) < original {
		return &internalv1.JournalScope{Partitions: original, HandedOver: original}
	}
	return nil
}

// partitionOf returns the partition that has an entry's key, among so many.
func (s *section) partitionOf(key []byte, partitions int) ids.PartitionID {
	return ring.Partition([]byte(s.kind.NameOf(key)), partitions)
}

// apply passes an entry to the state, unless its key is moving to another partition.
func (s *section) apply(e Entry) {
	if l := s.lead; len(l.counts) == 1 || s.partitionOf(e.Key, l.width) == l.id {
		s.state.Apply(e)
	}
}

// start begins to coordinate once the log has been read: at once, or after the steps of a split that must come first.
func (s *section) start() {
	l := s.lead
	l.log.mu.Lock()
	scope := s.scope()
	l.log.mu.Unlock()
	switch {
	case int(l.id) >= l.width: // the cluster has grown, but not all its nodes can split yet
		s.open()
	case int(scope.GetPartitions()) > l.width: // the journal starts another lead when this node has applied the growth
	case int(scope.GetHandedOver()) == l.width:
		s.setInherited(scope)
		s.open()
	default:
		l.splits.Go(func() {
			if scope == nil {
				scope = s.awaitAdoption()
			}
			if scope != nil {
				s.setInherited(scope)
				s.split(proto.CloneOf(scope))
			}
		})
	}
}

func (s *section) setInherited(scope *internalv1.JournalScope) {
	s.inherited = scope
	close(s.adopted)
}

func (s *section) open() {
	s.state.Loaded()
	s.ready.Store(true)
}

// write appends entries, and waits for the outcome.
func (s *section) write(entries ...Entry) error {
	done := make(chan error, 1)
	s.lead.Append(entries, func(err error) { done <- err })
	return <-done
}

func (s *section) scopeEntry(scope *internalv1.JournalScope) Entry {
	value, _ := proto.Marshal(scope) // it has no text, which alone can fail
	return Entry{s.scopeKey(), value}
}

// writeScope stores a scope, and reports whether it has done so before the lead ended.
func (s *section) writeScope(scope *internalv1.JournalScope) bool {
	return retry.Do(s.lead.ctx, retry.Promptly, func(int) (bool, error) {
		err := s.write(s.scopeEntry(scope))
		return err != nil, err
	}) == nil
}

// awaitAdoption stores what the old partition sends. It returns the scope that ends this, or nil if the lead ends first.
func (s *section) awaitAdoption() *internalv1.JournalScope {
	for {
		select {
		case <-s.lead.ctx.Done():
			return nil
		case a := <-s.adoptions:
			err := s.adopt(a.req)
			if a.done <- err; err == nil && a.req.Scope != nil {
				return a.req.Scope
			}
		}
	}
}

func (s *section) adopt(req *internalv1.AdoptRequest) error {
	entries := make([]Entry, len(req.Entries), len(req.Entries)+1)
	for i, e := range req.Entries {
		entries[i] = Entry{e.Key, e.Value}
	}
	if req.Scope != nil {
		entries = append(entries, s.scopeEntry(req.Scope))
	}
	err := s.write(entries...)
	for i := 0; i < len(req.Entries) && err == nil; i++ {
		s.apply(entries[i])
	}
	return err
}

// Adopt stores entries that move to a partition whose primary is here. Its errors are retryable.
func (j *Journal) Adopt(ctx context.Context, req *internalv1.AdoptRequest) (*internalv1.AdoptResponse, error) {
	j.mu.Lock()
	l := j.leads[ids.PartitionID(req.Partition)]
	j.mu.Unlock()
	if l == nil || l.sections[byte(req.Kind)] == nil {
		return nil, moved()
	}
	s, done := l.sections[byte(req.Kind)], make(chan error, 1)
	select {
	case s.adoptions <- adoption{req, done}:
		if err := <-done; err != nil {
			return nil, err
		}
	case <-s.adopted:
	case <-l.ctx.Done():
		return nil, moved()
	case <-ctx.Done():
		return nil, fault.Wrap(fault.Unavailable, ctx.Err(), "partition %d: the coordinator is loading its state; retry", l.id)
	}
	return &internalv1.AdoptResponse{Tick: uint64(l.log.lastTick())}, nil
}
