package aggregate

import (
	"encoding/binary"
	"errors"
	"reflect"
	"slices"

	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// ErrIncompatible means that an aggregate cannot continue from the state of the aggregate that is meant to provide it.
var ErrIncompatible = errors.New("the aggregates store their values differently")

// Conversion rewrites the state of one grouping for another one with the same groups and other aggregates. Its keys omit the operator's index.
// It is not safe for concurrent use.
type Conversion struct {
	old, new *Operator
	shape    *plan.Aggregate
	source   []int      // new accumulator -> the old one that it continues, fromNothing or fromRowCount
	retype   []retyping // new accumulator -> nil if it reads the old entry
	empty    [][]byte   // new accumulator -> its entry without any row
	verbatim bool
	sums     bool // blocks of panes begin with their sum

	keys        *groupKeys
	retypedKeys map[int]record.Type // by column
	order       []int               // of the columns in the new keys
	entries     [][]byte            // old accumulator -> its part of the entry that is being converted
	key, value  []byte
}

const (
	fromNothing  = -1
	fromRowCount = -2
)

// NewConversion returns the conversion in which aggregate i of to continues aggregate sources[i] of from, or starts empty if that is -1. It
// returns ErrIncompatible if there is none.
func NewConversion(from, to *plan.Op, sources []int) (*Conversion, error) {
	old, err := newDecoder(0, from)
	if err != nil {
		return nil, err
	}
	a, err := newDecoder(0, to)
	if err != nil {
		return nil, err
	}
	c := &Conversion{old: old, new: a, shape: from.Aggregate, keys: newGroupKeys(from), order: keyOrderOf(to.Aggregate), entries: make([][]byte, len(old.accs))}
	if err := c.pairAccumulators(a, sources); err != nil {
		return nil, err
	}
	if err := c.pairKeys(from, to); err != nil {
		return nil, err
	}
	c.verbatim = len(c.retypedKeys) == 0 && len(c.source) == len(old.accs) && slices.Equal(c.order, c.keys.order)
	for i, acc := range a.accs {
		c.empty = append(c.empty, acc.store(nil, 0))
		c.verbatim = c.verbatim && c.source[i] == i && c.retype[i] == nil
	}
	if p := c.shape.Panes; p != nil {
		w, err := eventtime.NewWindows(p.Size, p.Slide, p.Offset, p.Cumulate)
		if err != nil {
			return nil, err
		}
		_, c.sums = blockLayout(w, c.shape)
	}
	return c, nil
}

// pairAccumulators sets c.source and c.retype.
func (c *Conversion) pairAccumulators(a *Operator, sources []int) error {
	c.source = slices.Repeat([]int{fromNothing}, len(a.accs))
	c.retype = make([]retyping, len(a.accs))
	paired := make([]bool, len(a.accs))
	for i, parts := range a.parts {
		if sources[i] >= 0 && len(c.old.parts[sources[i]]) != len(parts) {
			return ErrIncompatible
		}
		for n, acc := range parts {
			source := fromNothing
			if sources[i] >= 0 {
				source = c.old.parts[sources[i]][n]
				if _, counts := c.old.accs[source].(*rowCount); counts && reflect.TypeOf(a.accs[acc]) == reflect.TypeFor[*valueCount]() {
					source = fromRowCount
				} else if !sameLayout(c.old.accs[source], a.accs[acc]) {
					if c.retype[acc] = newRetyping(c.old.accs[source], a.accs[acc]); c.retype[acc] == nil {
						return ErrIncompatible
					}
				}
			}
			// Aggregates that share an accumulator must agree on where it comes from.
			if paired[acc] && c.source[acc] != source {
				return ErrIncompatible
			}
			c.source[acc], paired[acc] = source, true
		}
	}
	// The entries of an index belong to one accumulator.
	for acc, source := range c.source {
		if source >= 0 && hasIndex(a.accs[acc]) && slices.Index(c.source, source) != acc {
			return ErrIncompatible
		}
	}
	return nil
}

// sameLayout reports whether two accumulators of the same function read each other's entries.
func sameLayout(was, is accumulator) bool {
	if reflect.TypeOf(was) != reflect.TypeOf(is) {
		return false
	}
	switch was := was.(type) {
	case *extremes:
		return was.typ == is.(*extremes).typ
	case *valueAgg:
		return was.filter == is.(*valueAgg).filter
	case *valueChanges:
		return was.filter == is.(*valueChanges).filter
	case *groupFold:
		return was.filter == is.(*groupFold).filter
	case *multiset:
		is := is.(*multiset)
		return len(was.filters) == len(is.filters) && was.packed == is.packed && was.runs == is.runs && len(was.schema) == len(is.schema)
	}
	return true
}

func hasIndex(acc accumulator) bool {
	switch acc.(type) {
	case *multiset, *indexedExtremes:
		return true
	}
	return false
}

// Convert returns the new form of a state entry, which is valid until the next call. keep is false if the new operator does not need it.
func (c *Conversion) Convert(key, value []byte) (newKey, newValue []byte, keep bool, err error) {
	ok := true
	switch c.value = c.value[:0]; {
	case c.verbatim, isOutsideGroups(key):
		return key, value, true, nil
	case c.shape.Session != nil && key[0] == sessionKeys:
		ok = len(value) > 0 && c.sessions(c.copyNumbers(c.copyByte(value), 3))
	case c.shape.Session != nil && key[0] == sessionArchive:
		ok = c.sessions(value)
	case c.shape.Panes != nil && key[0] == paneBlocks:
		ok = len(value) > 0 && c.block(c.copyNumbers(c.copyByte(value), 1))
	case c.old.whole:
		return key, value, true, nil
	default:
		return c.group(key, value)
	}
	if !ok {
		return nil, nil, false, errUnconvertible()
	}
	return key, c.value, true, nil
}

// Group returns the key columns of an old entry as one row, which is valid until the next call. The grouping must have no panes, sessions or TTL.
func (c *Conversion) Group(key []byte) (*record.Delta, error) {
	_, err := c.keys.split(key)
	return &record.Delta{N: 1, Cols: c.keys.cols}, err
}

func errUnconvertible() error {
	return opstate.Corrupted("an entry of an aggregate's state cannot be decoded")
}

// group converts the entry of a group, or an entry of one of its indexes.
func (c *Conversion) group(key, value []byte) (newKey, newValue []byte, keep bool, err error) {
	rest, err := c.keys.split(key)
	if err != nil {
		return nil, nil, false, err
	}
	if err := c.retypeKeys(); err != nil {
		return nil, nil, false, err
	}
	c.key = c.key[:0]
	for _, k := range c.order {
		c.key = append(c.key, c.keys.encoded[k]...)
	}
	if len(rest) >= 2 {
		acc := slices.Index(c.source, int(binary.BigEndian.Uint16(rest)))
		c.key = append(binary.BigEndian.AppendUint16(c.key, uint16(acc)), rest[2:]...)
		return c.key, value, acc >= 0, nil
	}
	if len(rest) > 0 || len(value) == 0 || value[0] != groupVersion {
		return nil, nil, false, errUnconvertible()
	}
	if rest = c.slot(c.copyByte(value)); rest == nil || len(rest) > 0 {
		return nil, nil, false, errUnconvertible()
	}
	return c.key, c.value, true, nil
}

// The following methods convert the beginning of src, append it to c.value, and return the rest. That is nil if src is nil or invalid.

func (c *Conversion) copyByte(src []byte) []byte {
	c.value = append(c.value, src[0])
	return src[1:]
}

// copyNumbers copies n varints, signed or not.
func (c *Conversion) copyNumbers(src []byte, n int) []byte {
	for range n {
		_, size := binary.Uvarint(src)
		if size <= 0 {
			return nil
		}
		c.value, src = append(c.value, src[:size]...), src[size:]
	}
	return src
}

// slot converts what Operator.storeSlot has written.
func (c *Conversion) slot(src []byte) []byte {
	rows, src, ok := opstate.ReadInt(src)
	for i := 0; ok && i < len(c.old.accs); i++ {
		var rest []byte
		if rest, ok = c.old.accs[i].load(0, src); ok {
			c.entries[i], src = src[:len(src)-len(rest)], src[len(src)-len(rest):]
		}
	}
	if !ok {
		return nil
	}
	c.value = binary.AppendVarint(c.value, rows)
	for i, source := range c.source {
		switch {
		case source == fromNothing:
			c.value = append(c.value, c.empty[i]...)
		case source == fromRowCount:
			c.value = binary.AppendVarint(c.value, rows)
		case c.retype[i] != nil:
			if c.new.accs[i].clear(0); c.retype[i]() != nil {
				return nil
			}
			c.value = c.new.accs[i].store(c.value, 0)
		default:
			c.value = append(c.value, c.entries[source]...)
		}
	}
	return src
}

// sessions converts a list of what encodeSession writes, and reports whether it was valid.
func (c *Conversion) sessions(src []byte) bool {
	for len(src) > 0 {
		src = c.slot(c.copyNumbers(src, 2))
	}
	return src != nil
}

// block converts what paneGroups.save writes after the last pane, and reports whether it was valid.
func (c *Conversion) block(src []byte) bool {
	if c.sums {
		src = c.slot(src)
	}
	missed, _ := binary.Uvarint(src)
	src = c.copyNumbers(src, 1)
	for i := uint64(0); len(src) > 0; i++ {
		if i < missed {
			src = c.copyNumbers(src, 1)
		}
		src = c.slot(c.copyNumbers(src, 1))
	}
	return src != nil
}

// isOutsideGroups reports whether a key without the operator's index is that of a withheld result or of a TTL. Their spaces lie between the keys
// that begin with a value and those that begin with NULL.
func isOutsideGroups(key []byte) bool {
	return len(key) > 0 && key[0] >= spaceWithheld && key[0] < nullKeys
}

// nullKeys is the ordered encoding of NULL.
var nullKeys = record.AppendOrderedValue(nil, record.Value{Type: record.BigInt, Null: true})[0]

// groupKeys decodes the state keys of a grouping without panes and sessions.
type groupKeys struct {
	order   []int
	cols    []record.Column // have the key that was split last
	encoded [][]byte        // by column
}

func newGroupKeys(op *plan.Op) *groupKeys {
	n := len(op.Aggregate.Keys)
	return &groupKeys{order: keyOrderOf(op.Aggregate), cols: record.NewDelta(op.Schema[:n], 1).Cols, encoded: make([][]byte, n)}
}

// split decodes the columns of a key without the operator's index. The rest is empty for a group, and otherwise belongs to one of its indexes.
func (k *groupKeys) split(key []byte) (rest []byte, err error) {
	for _, c := range k.order {
		k.cols[c].Reset()
		if rest, err = record.DecodeOrdered(key, &k.cols[c]); err != nil {
			return nil, err
		}
		k.encoded[c], key = key[:len(key)-len(rest)], rest
	}
	return key, nil
}

// keyOrderOf returns the order of the key columns in the state: the one by which groups expire comes first.
func keyOrderOf(p *plan.Aggregate) (order []int) {
	first := -1
	if p.Expire != nil && !p.Rows {
		first, order = p.Expire.Col, []int{p.Expire.Col}
	}
	for k := range p.Keys {
		if k != first {
			order = append(order, k)
		}
	}
	return order
}
