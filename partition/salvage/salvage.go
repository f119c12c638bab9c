// Package salvage makes the stored log of a partition consistent after its store has lost arbitrary writes or keys. It works offline.
//
// It must keep the offset and the LSN of every surviving batch, and report every record that it knows to be missing. The headers are stored twice,
// in the batches and in the index, and everything else is derived from them again.
package salvage

import (
	"bytes"
	"cmp"
	"math"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// Marks has the offsets at which a batch of a stream is known to have ended, each with that batch's tick or 0.
type Marks map[ids.StreamID]map[ids.Offset]ids.Tick

// commitBytes bounds one commit.
const commitBytes = 8 << 20

// pass salvages one partition. Its memory grows with the streams and the gaps of the index, but not with the batches.
type pass struct {
	store *storage.Store
	batch *storage.Batch
	p     ids.PartitionID
	hard  logformat.HardState
	marks Marks

	streams map[ids.StreamID]*stream
	last    logformat.Header // of the index
	gaps    []gap
	holes   []hole
	losses  []damage.Loss
}

type stream struct {
	logformat.StreamState
	stored bool             // it has a state or batches; otherwise it may have been dropped
	last   logformat.Header // of its last batch so far; before the first, an empty one at the start
	filled ids.Offset       // the end of its last hole
}

// Log salvages the log of a partition, whose surviving state is hard. The caller must sync the store.
func Log(store *storage.Store, p ids.PartitionID, hard logformat.HardState, marks Marks) ([]damage.Loss, error) {
	s := &pass{store: store, batch: store.NewBatch(), p: p, hard: hard, marks: marks, streams: map[ids.StreamID]*stream{}}
	defer s.batch.Close()
	steps := []func() error{s.readStreams, s.indexBatches, s.findHoles, s.fillHoles, s.fillEnds, s.deriveTransactions, s.deriveTerms, s.finish}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, err
		}
		if err := s.commit(0); err != nil {
			return nil, err
		}
	}
	return s.losses, nil
}

func (s *pass) commit(least int) error {
	if s.batch.Len() < least {
		return nil
	}
	defer s.batch.Reset()
	return s.store.Commit(s.batch, false)
}

// each visits a range of keys as they were before the call.
func (s *pass) each(lo, hi []byte, fn func(*storage.Iter) error) error {
	it, err := s.store.Iter(lo, hi)
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = cmp.Or(fn(it), s.commit(commitBytes))
	}
	return cmp.Or(err, it.Close())
}

// eachEntry visits the index, and deletes the entries that cannot be decoded.
func (s *pass) eachEntry(fn func(*logformat.Header) error) error {
	return s.each(logformat.IndexKey(s.p, 0), logformat.IndexKey(s.p, math.MaxUint64), func(it *storage.Iter) error {
		head, _, err := logformat.DecodeIndex(it.Value())
		if err == nil && bytes.Equal(it.Key(), logformat.IndexKey(head.Partition, head.LSN)) {
			return fn(&head)
		}
		s.batch.Delete(it.Key())
		return unlessDamage(err)
	})
}

func unlessDamage(err error) error {
	if kind := fault.KindOf(err); kind == fault.Corrupted || kind == fault.NotFound {
		return nil
	}
	return err
}

// header returns the header of a stored batch. Its LSN is 0 if the batch is missing or unreadable.
func (s *pass) header(id ids.StreamID, base ids.Offset) (head logformat.Header, exists bool, err error) {
	it, err := s.store.Iter(storage.LogKey(s.p, id, base), storage.LogKey(s.p, id, base+1))
	if err != nil {
		return head, false, err
	}
	if exists = it.First(); exists {
		if head, err = (&logformat.Locator{Partition: s.p, Stream: id}).DecodeHeader(it); err != nil {
			head = logformat.Header{}
		}
	}
	return head, exists, unlessDamage(cmp.Or(err, it.Close()))
}

func (s *pass) stream(id ids.StreamID) *stream {
	if s.streams[id] == nil {
		s.streams[id] = &stream{}
	}
	return s.streams[id]
}

// put stores a batch and its index entry, or only the entry if payload is nil.
func (s *pass) put(head logformat.Header, payload []byte) {
	e := &logformat.Entry{Header: head, Gone: payload == nil}
	head.Encode(e.Encoded[:])
	logformat.Put(s.batch, &logformat.Write{Entry: e, Payload: payload})
}

func (s *pass) lose(id ids.StreamID, from, to ids.Offset, detail string) {
	at := damage.Location{Kind: damage.Records, Object: logformat.OwnerOf(id), Partition: s.p, From: from, To: to}
	s.losses = append(s.losses, damage.Loss{Location: at, Detail: detail})
}

func (s *pass) readStreams() error {
	return s.each(logformat.StreamKey(s.p, 0), logformat.TrimmedKey(s.p, math.MaxUint64), func(it *storage.Iter) (err error) {
		var state logformat.StreamState
		if _, isTrim := logformat.ParseTrimmedKey(it.Key()); isTrim {
			err = new(logformat.TrimState).Decode(it.Value())
		} else if id, isState := logformat.ParseStreamKey(it.Key()); isState {
			if err = state.Decode(it.Value()); err == nil {
				s.streams[id] = &stream{StreamState: state, stored: true, last: logformat.Header{Base: state.Start, StreamBytes: state.StartBytes}}
			}
		}
		if err != nil {
			s.batch.Delete(it.Key())
		}
		return unlessDamage(err)
	})
}

// indexBatches restores the index entries of the stored batches. It deletes the batches whose deletion was lost, and those that nothing describes.
func (s *pass) indexBatches() error {
	lo, hi := storage.LogPartitionRange(s.p)
	return s.each(lo, hi, func(it *storage.Iter) error {
		_, id, base, _ := storage.ParseLogKey(it.Key())
		head, _, err := s.header(id, base)
		if err == nil && head.LSN == 0 {
			head, err = (&logformat.Locator{Partition: s.p, Stream: id, Next: base}).IndexedHeader(s.store)
		}
		entry, missing := s.store.Load(nil, logformat.IndexKey(s.p, head.LSN))
		if err := cmp.Or(unlessDamage(err), unlessDamage(missing)); err != nil {
			return err
		}
		st := s.stream(id)
		switch indexed, _, err := logformat.DecodeIndex(entry); {
		case head.LSN == 0:
			st.Next = max(st.Next, base+1)
			s.batch.Delete(it.Key())
		case head.End() <= st.Start, err == nil && head.Term.Less(indexed.Term):
			s.batch.Delete(it.Key())
		case err != nil || !indexed.SameBatch(head):
			s.put(head, nil)
		}
		st.stored = true
		return nil
	})
}

// deriveTerms rewrites the term history from the first entry on.
func (s *pass) deriveTerms() error {
	var derived, history logformat.History
	if err := s.eachEntry(func(head *logformat.Header) error { derived.Append(head.Term, head.LSN); return nil }); err != nil || len(derived.Starts) == 0 {
		return err
	}
	first := derived.Starts[0]
	s.hard.First, s.hard.Base = first.First, min(s.hard.Base, first.First-1)
	lo, hi := storage.EpochRange(s.p)
	err := s.each(lo, hi, func(it *storage.Iter) error {
		_, epoch, _ := storage.ParseEpochKey(it.Key())
		terms, err := logformat.DecodeTerms(epoch, it.Value())
		for _, t := range terms {
			if t.First < first.First && !first.Term.Less(t.Term) {
				history.Append(t.Term, t.First)
			}
		}
		s.batch.Delete(it.Key())
		return unlessDamage(err)
	})
	for _, t := range derived.Starts {
		history.Append(t.Term, t.First)
	}
	for _, t := range history.Starts {
		s.batch.Set(storage.EpochKey(s.p, t.Term.Epoch), logformat.AppendTerms(nil, history.Of(t.Term.Epoch)))
	}
	return err
}

// finish commits the whole log, because the index may have gaps only below the commit LSN.
func (s *pass) finish() error {
	if s.hard.Commit, s.hard.Failed = max(s.last.LSN, s.hard.Base), false; s.hard.Term.Less(s.last.Term) {
		s.hard.Term = s.last.Term
	}
	s.hard.First = min(s.hard.First, s.hard.Commit+1)
	s.batch.Set(logformat.StateKey(s.p), s.hard.Append(nil))
	s.batch.Delete(logformat.FailureKey(s.p))
	s.batch.Delete(logformat.GarbageKey(s.p)) // the next sweep reads the whole index
	s.batch.DeleteRange(logformat.SummaryKey(s.p, 0, 0, 0), logformat.SummaryKey(s.p, math.MaxUint64, 0, 0))
	lo, hi := storage.ProducerPartitionRange(s.p)
	return s.each(lo, hi, func(it *storage.Iter) error {
		var rec logformat.ProducerRecord
		err := rec.Decode(it.Value())
		if err != nil {
			s.batch.Delete(it.Key())
		} else if rec.Truncate(s.hard.Commit) {
			s.batch.Set(it.Key(), rec.Append(nil))
		}
		return unlessDamage(err)
	})
}
