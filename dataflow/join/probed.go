package join

import (
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/record"
)

// cachedEntryBytes is the memory of a cached group besides its key and value.
const cachedEntryBytes = 96

// probedState is the state of a join with plan.Op.Probe. It diverts the groups of the right side to memory.
type probedState struct {
	opstate.State
	cache *cachedGroups
}

// cachedGroups has the groups of the right side.
type cachedGroups struct {
	opstate.MemState
	bytes int64 // that were written
}

func (c *cachedGroups) Set(key, value []byte) error {
	c.bytes += int64(len(key) + len(value) + cachedEntryBytes)
	return c.MemState.Set(key, value)
}

func isRightGroup(key []byte) bool { return key[1] == 2 }

func (s *probedState) of(key []byte) opstate.State {
	if isRightGroup(key) {
		return s.cache
	}
	return s.State
}

func (s *probedState) Get(key []byte) ([]byte, bool, error) { return s.of(key).Get(key) }

func (s *probedState) Delete(key []byte) error { return s.of(key).Delete(key) }

func (s *probedState) Set(key, value []byte) error { return s.of(key).Set(key, value) }

// Supply implements operator.Prober.
func (j *Operator) Supply(rows *record.Delta) (err error) {
	if j.indexed != nil {
		return j.indexed.load(rows)
	}
	for i := 0; i < rows.N && err == nil; i++ {
		err = j.cacheRow(rows, i)
	}
	return err
}

// CachedBytes implements operator.Prober.
func (j *Operator) CachedBytes() int64 { return j.probed.cache.bytes }

// ClearCache implements operator.Prober.
func (j *Operator) ClearCache() {
	if *j.probed.cache = (cachedGroups{}); j.indexed != nil {
		j.indexed.expected = map[string]bool{}
	}
}

// cacheRetracted caches the right rows that the tick retracts. A key has one row at most, so a change reveals what its group was.
func (j *Operator) cacheRetracted() (err error) {
	rows := &j.sides[1].delta.Rows
	for i := 0; i < rows.N && err == nil; i++ {
		if rows.Weights[i] < 0 {
			err = j.cacheRow(rows, i)
		}
	}
	return err
}

// keyOfRow sets j.key to the key of the group on side s that a right row belongs to or matches.
func (j *Operator) keyOfRow(s int, rows *record.Delta, i int) {
	j.key = append(j.key[:0], j.index, byte(1+s))
	for _, c := range j.sides[1].keys {
		j.key = j.sides[s].codec.appendKey(j.key, &rows.Cols[c], i)
	}
}

// cacheRow makes a right row the whole group of its key.
func (j *Operator) cacheRow(rows *record.Delta, i int) error {
	side := &j.sides[1]
	j.keyOfRow(1, rows, i)
	j.head = side.codec.appendHead(j.head[:0], &groupHead{total: 1})
	if !side.totalOnly {
		j.entry = side.codec.appendColumns(j.entry[:0], rows, side.early, i)
		late := len(j.entry)
		j.entry = side.codec.appendColumns(j.entry, rows, side.late, i)
		j.head = side.codec.appendRow(j.head, &groupRow{weight: 1, late: int32(late), to: int32(len(j.entry))}, j.entry)
	}
	return j.probed.Set(j.key, j.head)
}
