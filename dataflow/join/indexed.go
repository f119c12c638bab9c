package join

import (
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// indexedRows maintains the cache of a join with plan.Op.ProbeIndex. A change does not reveal the other rows of its key, so only the groups of keys
// that have been looked up are cached.
type indexedRows struct {
	columns  []int // of the right input that are looked up
	expected map[string]bool
	loader   *Operator // the same join without left rows, whose state is the cache
	key      []byte
}

// probeByIndex sets indexed.
func (j *Operator) probeByIndex(b operator.Builder) (err error) {
	x, op := &indexedRows{expected: map[string]bool{}}, *b.Op
	for _, c := range op.Probe {
		at := slices.Index(op.Join.LeftKeys, c)
		if at < 0 {
			return operator.Defect("operator %d looks up column %d, which is not a key of the join", b.Index, c)
		}
		x.columns = append(x.columns, op.Join.RightKeys[at])
	}
	op.Probe, op.ProbeIndex = nil, nil
	b.Op, b.Env.State, b.Env.Keys = &op, j.probed.cache, nil
	x.loader, err = New(&b)
	j.indexed = x
	return err
}

func (x *indexedRows) load(rows *record.Delta) error {
	if err := x.loader.Port(1).Push(rows); err != nil {
		return err
	}
	return x.loader.join()
}

// expects reports whether the key of some right rows has been looked up. They all have the same key.
func (x *indexedRows) expects(d *record.Delta, rows []int32) bool {
	if len(rows) == 0 {
		return true
	}
	x.key = appendKey(x.key[:0], d, x.columns, int(rows[0]))
	return x.expected[string(x.key)]
}

// checkUnneeded fails if the tick's output has depended on a right group that was not cached.
func (j *Operator) checkUnneeded(w *joinWork) error {
	if j.countsRightRows() && (w.head[0].there || len(w.delta[0]) > 0) {
		return operator.Defect("operator %d has not looked up the right rows of a key", j.index)
	}
	return nil
}

// countsRightRows reports whether the output for a change of the right side depends on the other rows of its key.
func (j *Operator) countsRightRows() bool { return j.sides[1].codec.total && !j.sides[0].transient }

// Expect implements operator.IndexProber.
func (j *Operator) Expect(key []byte) {
	j.indexed.expected[string(key)] = true
	j.probed.cache.bytes += int64(len(key) + cachedEntryBytes)
}

// KeysNeeded implements operator.IndexProber. Only the keys of stored left rows can be needed.
func (j *Operator) KeysNeeded(changes *record.Delta) (*record.Delta, error) {
	if !j.countsRightRows() {
		return nil, nil
	}
	var needed []int32
	for i := range int32(changes.N) {
		if j.indexed.expects(changes, []int32{i}) {
			continue
		}
		j.keyOfRow(0, changes, int(i))
		_, stored, err := j.state.Get(j.key)
		if err != nil {
			return nil, err
		}
		if stored {
			needed = append(needed, i)
		}
	}
	return changes.Only(j.indexed.columns).Gathered(needed), nil
}

func appendKey(dst []byte, rows *record.Delta, columns []int, row int) []byte {
	for _, c := range columns {
		dst = record.AppendOrdered(dst, &rows.Cols[c], row)
	}
	return dst
}
