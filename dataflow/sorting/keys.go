package sorting

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/record"
)

// keyOverhead is the memory that a KeySorter needs for a key beside its bytes.
const keyOverhead = 32

var keySchema = record.Schema{{Type: record.Bytea}, {Type: record.Bytea}}

// KeySorter is an external sort of encoded rows, for operators of ad hoc queries. It uses no disk while the keys fit in its memory.
type KeySorter struct {
	runs   sortRuns
	link   *operator.Link
	clause string
	keys   *record.Delta
	size   int64 // bytes of keys
	held   int64 // bytes that were reported to link
}

// NewKeySorter returns a sorter that holds about limit bytes, and reports them as memory of the operator that b builds.
func NewKeySorter(b *operator.Builder, limit int64) *KeySorter {
	s := &KeySorter{link: b.Out, clause: operator.Clause(b.Op.Kind), keys: record.NewDelta(keySchema, 0)}
	s.runs = sortRuns{spill: b.Env.Spill, most: limit, schema: keySchema, order: compareKeys, check: func() error { return s.link.Reserve(0) }}
	return s
}

func compareKeys(a *record.Delta, i int, b *record.Delta, j int) int {
	if c := bytes.Compare(a.Cols[0].At(i), b.Cols[0].At(j)); c != 0 {
		return c
	}
	return bytes.Compare(a.Cols[1].At(i), b.Cols[1].At(j))
}

// Add copies a key.
func (s *KeySorter) Add(k rowtree.Key, weight int64) error {
	if s.size += int64(len(k.Order)+len(k.Row)) + keyOverhead; s.size > s.held {
		more := s.size - s.held + min(s.runs.most/16, runBlockBytes) // so that few keys need a report
		s.held += more
		if err := s.link.Reserve(more); err != nil {
			return operator.BlameClause(s.clause, err)
		}
	}
	s.keys.Cols[0].AppendBytes(k.Order)
	s.keys.Cols[1].AppendBytes(k.Row)
	s.keys.Weights = append(s.keys.Weights, weight)
	const maxBytes = 1 << 30 // a column's offsets have 32 bits
	if s.keys.N++; s.size < min(s.runs.most, maxBytes) {
		return nil
	}
	return s.runs.add(s.drainMemory)
}

// Drain calls fn with each distinct key in order, unless the sum of its weights is 0. The key is valid only during the call. The sorter is then
// empty, and holds no memory.
func (s *KeySorter) Drain(fn func(k rowtree.Key, weight int64) error) error {
	each := s.drainMemory
	if len(s.runs.done) > 0 {
		if err := s.runs.add(each); err != nil {
			return err
		}
		s.keys, each = nil, s.runs.merge
	}
	err := each(func(d *record.Delta, i int, weight int64) error {
		return fn(rowtree.Key{Order: d.Cols[0].At(i), Row: d.Cols[1].At(i)}, weight)
	})
	held := s.held
	s.keys, s.held = record.NewDelta(keySchema, 0), 0
	return cmp.Or(err, s.link.Reserve(-held))
}

// drainMemory is Drain for the keys that are not in a run.
func (s *KeySorter) drainMemory(fn func(d *record.Delta, i int, weight int64) error) error {
	order, err := s.sort()
	weight := int64(0)
	for i := 0; i < len(order) && err == nil; i++ {
		if weight += s.keys.Weights[order[i].index]; weight != 0 && (i+1 == len(order) || s.compare(order[i], order[i+1]) != 0) {
			err, weight = fn(s.keys, order[i].index, weight), 0
		}
		if err == nil && i%batch.ChunkRows == 0 {
			err = s.link.Reserve(0)
		}
	}
	s.keys.Reset()
	s.keys.Weights, s.size = s.keys.Weights[:0], 0
	return err
}

// abbreviatedKey has the first eight bytes of a key after the prefix that all keys share. They decide most comparisons without a cache miss.
type abbreviatedKey struct {
	head  uint64
	index int
}

func (s *KeySorter) compare(a, b abbreviatedKey) int {
	if a.head != b.head {
		return cmp.Compare(a.head, b.head)
	}
	return compareKeys(s.keys, a.index, s.keys, b.index)
}

func (s *KeySorter) sort() ([]abbreviatedKey, error) {
	if s.keys.N == 0 {
		return nil, nil
	}
	keys, order := &s.keys.Cols[0], make([]abbreviatedKey, s.keys.N)
	shared := keys.At(0)
	for i := range order {
		for !bytes.HasPrefix(keys.At(i), shared) {
			shared = shared[:len(shared)-1-len(shared)/64] // a long prefix need not be exact
		}
	}
	for i := range order {
		var head [8]byte
		copy(head[:], keys.At(i)[len(shared):])
		order[i] = abbreviatedKey{binary.BigEndian.Uint64(head[:]), i}
	}
	return order, operator.Sort(s.link, order, s.compare)
}
