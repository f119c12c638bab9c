package sinks

import (
	"context"
	"maps"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
)

// While a commit is partly written, Progress.Offsets describes it under these keys, which no partition has. A release that does not know them repeats the commit.
const (
	partialTickKey = -10 - iota
	partialWholeKey
	partialRoundKey
	partialTargetKey
	partialCountKey
	partialSumKey
	partialOpenKey // and the keys below it
)

// lastSaveLimit is how long a canceled writer may continue to store the progress of its commit.
const lastSaveLimit = 3 * time.Second

// commitID identifies a commit across attempts.
type commitID struct {
	tick   ids.Tick
	whole  bool
	round  uint64
	target int64 // its identity
}

// partial is a commit of which the target may have confirmed a part. The zero value stands for none.
type partial struct {
	commitID
	ledger *connect.Ledger
}

// loadPartial finds the commit that an earlier session left unfinished, and discards it if it no longer applies.
func (s *session) loadPartial() {
	o := s.progress.Offsets
	id := commitID{ids.Tick(o[partialTickKey]), o[partialWholeKey] == 1, uint64(o[partialRoundKey]), o[partialTargetKey]}
	// Without an identity, a target that the snapshot has created may have been deleted since.
	unidentified := id.whole && id.target == 0 && s.unsupported.Load() == nil
	switch {
	case id.tick <= s.Restored, id.round != s.Round, id.target != s.target, unidentified:
		s.dropPartial()
	case id != s.partial.commitID: // otherwise the ledger in memory is at least as complete
		from := connect.Checkpoint{Count: o[partialCountKey], Sum: o[partialSumKey]}
		for key, hash := range o {
			if key <= partialOpenKey {
				from.Open = append(from.Open, hash)
			}
		}
		s.partial = partial{id, connect.NewLedger(from)}
	}
}

// interrupted returns the tick of the unfinished snapshot or batch, or 0.
func (s *session) interrupted(whole bool) ids.Tick {
	if s.partial.whole != whole || s.partial.tick <= s.at {
		return 0
	}
	return s.partial.tick
}

// ledgerFor returns the ledger of a commit, which is empty unless the commit was interrupted.
func (s *session) ledgerFor(c *connect.Commit) *connect.Ledger {
	if id := (commitID{ids.Tick(c.Tick), c.HasAllRows(), s.Round, s.target}); id != s.partial.commitID || s.partial.ledger == nil || c.Resync {
		s.dropPartial()
		s.partial = partial{id, connect.NewLedger(connect.Checkpoint{})}
	}
	return s.partial.ledger
}

// dropPartial forgets the unfinished commit. The next save makes that durable.
func (s *session) dropPartial() {
	s.partial = partial{}
	maps.DeleteFunc(s.progress.Offsets, isPartialKey)
}

func isPartialKey(key, _ int64) bool { return key <= partialTickKey }

// savePartial stores the progress within the current commit.
func (s *session) savePartial(ctx context.Context) error {
	p, o, tick := s.partial, s.progress.Offsets, s.progress.Tick
	at := p.ledger.Checkpoint()
	maps.DeleteFunc(o, isPartialKey)
	o[partialTickKey], o[partialRoundKey], o[partialTargetKey], o[partialCountKey], o[partialSumKey] = int64(p.tick), int64(p.round), p.target, at.Count, at.Sum
	for i, hash := range at.Open {
		o[partialOpenKey-int64(i)] = hash
	}
	if p.whole {
		o[partialWholeKey] = 1
	} else {
		tick = max(tick, s.at) // the next session must start the batch at the same tick
	}
	return s.save(ctx, tick)
}

// partialSaver returns a function that stores the progress within the current commit if it has changed.
func (s *session) partialSaver() func(context.Context) error {
	saved := s.partial.ledger.Confirmed()
	return func(ctx context.Context) error {
		confirmed := s.partial.ledger.Confirmed()
		if confirmed == saved {
			return nil
		}
		if confirmed > saved {
			s.health.Progress()
		}
		err := s.savePartial(ctx)
		if err == nil {
			saved = confirmed
		}
		return err
	}
}
