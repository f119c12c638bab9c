package timeindex

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/ids"
)

// Timers schedules keys of an operator to be examined at a time. A timer cannot be canceled: its owner ignores it when it fires.
//
// State: (op, space, time, tick, number) is a list of keys, each after its length.
type Timers struct {
	Queue
	added map[int64][]byte // lists that are not written yet, by time
}

// NewTimers loads the Timers in one key space of an operator.
func NewTimers(b *operator.Builder, space byte) (Timers, error) {
	t := Timers{Queue: NewQueue(b, space), added: map[int64][]byte{}}
	return t, t.Load()
}

// Add schedules a key. It takes effect with Write.
func (t *Timers) Add(at int64, key []byte) {
	t.added[at] = opstate.AppendBytes(t.added[at], key)
}

// Write stores the timers that were added.
func (t *Timers) Write(tick ids.Tick) error {
	for _, at := range slices.Sorted(maps.Keys(t.added)) {
		for number, rest := uint32(0), t.added[at]; len(rest) > 0; number++ {
			t.key = binary.BigEndian.AppendUint64(t.AppendKey(t.key[:0], at), uint64(tick))
			t.key = binary.BigEndian.AppendUint32(t.key, number)
			_, taken, err := t.state.Get(t.key)
			if err != nil {
				return err
			}
			if taken { // by an earlier piece of the backfill
				continue
			}
			after := rest
			for len(after) > 0 && len(rest)-len(after) < ListBytes {
				_, after, _ = opstate.ReadBytes(after)
			}
			if err := t.state.Set(t.key, rest[:len(rest)-len(after)]); err != nil {
				return err
			}
			rest = after
		}
		t.Note(at)
	}
	if len(t.added) > batch.ChunkRows {
		t.added = map[int64][]byte{}
	}
	clear(t.added)
	return nil
}

// Fire calls fn for each stored timer up to now, and deletes it. fn may change the state.
func (t *Timers) Fire(now int64, fn func(at int64, key []byte) error) error {
	type list struct {
		at   int64
		keys []byte
	}
	for t.hasDue && t.due <= now {
		var lists []list
		size := 0
		err := t.Pop(now, func(key, value []byte) (bool, error) {
			lists = append(lists, list{KeyTime(key), bytes.Clone(value)})
			size += len(key) + len(value)
			return size < 4*ListBytes, nil
		})
		if err != nil {
			return err
		}
		for _, l := range lists {
			for len(l.keys) > 0 {
				key, rest, ok := opstate.ReadBytes(l.keys)
				if !ok {
					return opstate.Corrupted("the timers of operator %d cannot be decoded", t.index)
				}
				if err := fn(l.at, key); err != nil {
					return err
				}
				l.keys = rest
			}
		}
	}
	return nil
}
