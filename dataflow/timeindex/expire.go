package timeindex

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Expiry deletes entries when the horizon passes the timestamp at the start of their keys. Keys with a NULL time never
// expire.
type Expiry struct {
	st     opstate.State
	prefix []byte
	delay  int64
	first  Earliest
}

// NewExpiry returns the Expiry for the keys that consist of prefix, the ordered encoding of a timestamp, and any suffix.
func NewExpiry(st opstate.State, prefix []byte, p *plan.Expire) (*Expiry, error) {
	e := &Expiry{st: st, delay: p.Delay}
	c := record.NewColumn(record.TimestampTZ, 1)
	c.AppendInt(0)
	e.prefix = bytes.Clone(prefix)
	e.prefix = record.AppendOrdered(e.prefix, &c, 0)[:len(prefix)+1] // with the byte that tells it from NULL
	return e, FirstTime(st, e.prefix, &e.first.At, &e.first.Valid)
}

// Advance deletes the entries that have expired at a horizon.
func (e *Expiry) Advance(horizon int64) error {
	if horizon == operator.NoWatermark || horizon < math.MinInt64+e.delay || !e.first.Reached(horizon-e.delay) {
		return nil
	}
	hi := opstate.PrefixEnd(e.prefix)
	if mark := horizon - e.delay; mark < math.MaxInt64 {
		hi = AppendTime(bytes.Clone(e.prefix), mark+1)
	}
	if err := opstate.DeleteRange(e.st, e.prefix, hi); err != nil {
		return err
	}
	return FirstTime(e.st, e.prefix, &e.first.At, &e.first.Valid)
}

// Forgot reports whether a time precedes all entries.
func (e *Expiry) Forgot(at int64) bool { return !e.first.Reached(at) }

// Note must be called with the time of each key that the operator stores.
func (e *Expiry) Note(at int64) { e.first.Note(at) }

// AppendTime appends t as 8 bytes that sort in time order.
func AppendTime(dst []byte, t int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(t)^1<<63)
}

// ReadTime decodes the result of AppendTime.
func ReadTime(src []byte) int64 { return int64(binary.BigEndian.Uint64(src) ^ 1<<63) }

// FirstTime sets has to whether any key begins with prefix, and at to the time that follows the prefix in the first one.
func FirstTime(st opstate.State, prefix []byte, at *int64, has *bool) error {
	*has = false
	return st.Scan(prefix, opstate.PrefixEnd(prefix), func(key, _ []byte) (bool, error) {
		if len(key) < len(prefix)+8 {
			return false, opstate.Corrupted("a time in the state of operator %d cannot be decoded", prefix[0])
		}
		*at, *has = ReadTime(key[len(prefix):]), true
		return false, nil
	})
}

// Earliest is a lower bound of the times in an index.
type Earliest struct {
	// At is the bound.
	At int64
	// Valid is false if the index is empty.
	Valid bool
}

// Note lowers the bound to t if necessary.
func (f *Earliest) Note(t int64) {
	if !f.Valid || t < f.At {
		f.At, f.Valid = t, true
	}
}

// Reached reports whether the index may have a time at or before mark.
func (f *Earliest) Reached(mark int64) bool { return f.Valid && f.At <= mark }
