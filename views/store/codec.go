package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// rowLayout is how a view's rows are stored in its partitions.
type rowLayout uint8

const (
	// keyed: the ordered encoding of the plan's key columns -> the other columns (all, where a key column's encoding
	// doesn't tell equal values apart).
	keyed rowLayout = iota
	// weighted: the row's exact encoding -> its weight. For rows that may disappear and have no key.
	weighted
	// appended: tick, number -> a block of rows of that tick, as record.MarshalDelta encodes them. For rows that never
	// disappear: nothing is read to write them, nothing is done row by row, and they are the view's output deltas as well.
	appended
)

// Codec turns rows into stored entries and back. It is immutable.
type Codec struct {
	layout  rowLayout
	schema  record.Schema
	key     []int // columns of the key, in the order of plan.Key
	rest    []int // columns in the value of a keyed row
	all     []int
	wholeIn bool // rest holds all columns
	// named is the columns of plan.Key, by which rows are asked for. Those that others tell may be missing in key.
	named []int
	// Layout keyed: which operator has the rows in its state; both nil: they are stored by themselves.
	ranked  *rankedPlan
	grouped *groupedPlan
	// upserted is the prefix under which the state has a table's rows; nil for a view.
	upserted []byte
	// changes is the columns of the stage's output. With a retention it can have one more than schema: see retention.go.
	changes   record.Schema
	retention ids.Tick // layout appended: how long a block is visible; 0: permanently
	stamped   bool     // the extra column is the row's tick
	expiring  bool     // the extra column marks the rows that retention removes
}

// NewCodec returns how the rows of a view are stored.
func NewCodec(p *plan.Plan) *Codec {
	c := &Codec{schema: p.Output, changes: p.Output}
	for i := range p.Output {
		c.all = append(c.all, i)
	}
	switch {
	case p.Key != nil:
		c.layout, c.key, c.named, c.ranked, c.grouped = keyed, p.Key, p.Key, rankedRows(p), groupedRows(p)
		if c.grouped != nil {
			c.key = c.grouped.Key
		}
		c.upserted = upsertPrefix(p)
		c.split()
	case p.IsAppendOnly():
		c.layout = appended
	default:
		c.layout = weighted
	}
	c.setRetention(p)
	return c
}

// NewStageCodec is that of an earlier stage, whose rows are stored only until all who read it are beyond its history.
func NewStageCodec(schema record.Schema) *Codec {
	return &Codec{layout: weighted, schema: schema, changes: schema, all: columnsUpTo(len(schema))}
}

// Schema is that of the rows.
func (c *Codec) Schema() record.Schema { return c.schema }

// Keyed tells whether a row is found by its key, of so many columns.
func (c *Codec) Keyed() (columns int, ok bool) { return len(c.named), c.layout == keyed }

// Appended tells whether rows only come: they are stored with their ticks, and any tick can be read for good.
func (c *Codec) Appended() bool { return c.layout == appended }

// Ranked tells whether the state of a top-N has the rows.
func (c *Codec) Ranked() bool { return c.ranked != nil }

// Grouped tells whether the state of an aggregate has the rows.
func (c *Codec) Grouped() bool { return c.grouped != nil }

// inState tells whether the operators' state has the rows, and what the keys of their entries begin with there.
func (c *Codec) inState() (prefix []byte, ok bool) {
	switch {
	case c.ranked != nil:
		return c.ranked.prefix, true
	case c.grouped != nil:
		return c.grouped.prefix(), true
	case c.upserted != nil:
		return c.upserted, true
	}
	return nil, false
}

// Named returns the columns of the plan's key, by which rows are asked for.
func (c *Codec) Named() []int { return c.named }

// Order returns the columns by whose values, NULL last, all rows come when they are read; no two are equal in these. nil: they come in no order.
func (c *Codec) Order() []int {
	if c.layout != keyed || c.ranked != nil {
		return nil
	}
	return c.key
}

// newRows returns an empty delta of rows as they are read.
func (c *Codec) newRows() *record.Delta {
	d := record.NewDelta(c.schema, 0)
	if c.layout != keyed {
		d.Weights = []int64{}
	}
	return d
}

// split decides which columns a keyed row's value holds.
func (c *Codec) split() {
	inKey := make([]bool, len(c.schema))
	for _, i := range c.key {
		if c.schema[i].Type.HasForms() {
			c.rest, c.wholeIn = c.all, true
			return
		}
		inKey[i] = true
	}
	for i := range c.schema {
		if !inKey[i] {
			c.rest = append(c.rest, i)
		}
	}
}

// appendKey appends row i's key of layout keyed or weighted.
func (c *Codec) appendKey(dst []byte, d *record.Delta, i int) []byte {
	if c.layout == weighted {
		return record.AppendRow(dst, d, c.all, i)
	}
	for _, col := range c.key {
		dst = record.AppendOrdered(dst, &d.Cols[col], i)
	}
	return dst
}

// Key returns the stored key, or its beginning, of rows whose first key columns have these values.
func (c *Codec) Key(values []record.Value) ([]byte, error) {
	if len(values) == 0 {
		return nil, nil
	}
	return c.AppendKey(make([]byte, 0, 16*len(values)), values)
}

// AppendKey appends the result of Key to out.
func (c *Codec) AppendKey(out []byte, values []record.Value) ([]byte, error) {
	if len(values) == 0 {
		return out, nil
	}
	if c.layout != keyed || len(values) > len(c.named) {
		return nil, fault.New(fault.Internal, "views: a read by %d key columns of a view that has %d", len(values), len(c.named))
	}
	for i, v := range values {
		if v.Type != c.schema[c.named[i]].Type {
			return nil, fault.New(fault.Internal, "views: key column %d is %s, not %s", i, c.schema[c.named[i]].Type, v.Type)
		}
	}
	for _, col := range c.key {
		i := slices.Index(c.named[:len(values)], col)
		if i < 0 {
			break
		}
		out = record.AppendOrderedValue(out, values[i])
	}
	if len(c.key) < len(c.named) && c.grouped.contradicts(c.named, values) {
		out = append(out, noValue)
	}
	return out, nil
}

// noValue begins no ordered encoding, so a key that ends with it finds no row.
const noValue = 0

// StoredKeys converts keys from the ordered encoding of the columns of plan.Key to that of AppendKey.
func (c *Codec) StoredKeys(named [][]byte) ([][]byte, error) {
	if slices.Equal(c.key, c.named) {
		return named, nil
	}
	out, values, rows := make([][]byte, len(named)), make([]record.Value, len(c.named)), c.newRows()
	for k, key := range named {
		var err error
		for i, col := range c.named {
			if key, err = record.DecodeOrdered(key, &rows.Cols[col]); err != nil {
				return nil, err
			}
			values[i] = rows.Cols[col].Value(k)
		}
		if out[k], err = c.Key(values); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Keys are the stored keys of the rows that are wanted: all that begin with Prefix, or a part of these.
type Keys struct {
	Prefix    []byte
	from, to  []byte // the first one, and what the last ones begin with
	below     []byte // if not nil, what all keys are below
	Backwards bool   // the highest come first, where they come in order
	// Skipped, if not nil, marks the columns that the reader ignores. They may then have any number of values.
	Skipped []bool
}

// have reports whether a stored key may be wanted.
func (k *Keys) have(key []byte) bool { return bytes.HasPrefix(key, k.Prefix) }

// All reports whether the keys are all keys, in ascending order.
func (k *Keys) All() bool { return len(k.from)+len(k.to) == 0 && k.below == nil && !k.Backwards }

// bounds returns the range of the stored keys, which begin with prefix.
func (k *Keys) bounds(prefix []byte) (lo, hi []byte) {
	if _, hi = storage.PrefixRange(slices.Concat(prefix, k.to)); k.below != nil {
		hi = slices.Concat(prefix, k.below)
	}
	return slices.Concat(prefix, k.from), hi
}

// Keys returns the keys of the rows whose first key columns have these values, and of which the next one is within bounds, if any.
func (c *Codec) Keys(first []record.Value, low, high *record.Value) (Keys, error) {
	prefix, err := c.Key(first)
	k := Keys{Prefix: prefix, from: prefix, to: prefix}
	n := len(first) + 1
	if err != nil || len(c.Order()) < n || !slices.Equal(c.key[:n], c.named[:n]) {
		return k, err
	}
	for _, bound := range []struct {
		value *record.Value
		key   *[]byte
	}{{low, &k.from}, {high, &k.to}} {
		if bound.value != nil && bound.value.Type == c.schema[c.key[n-1]].Type {
			*bound.key = record.AppendOrderedValue(slices.Clone(prefix), *bound.value)
		}
	}
	return k, nil
}

// decode appends the row of a stored entry, or the rows of a block, to d, which has Weights unless the layout is keyed. key
// is without prefix.
func (c *Codec) decode(key, value []byte, d *record.Delta) error {
	switch c.layout {
	case weighted:
		w, n := binary.Varint(value)
		if n <= 0 {
			return badRow("weight")
		}
		return c.decodeWhole(key, w, d)
	case appended:
		_, block, err := c.decodeBlock(key, value)
		if err != nil {
			return err
		}
		for i := range block.N {
			d.AppendRow(block, i, block.Weight(i))
		}
		return nil
	}
	if err := record.DecodeRow(value, d, c.rest); err != nil {
		return err
	}
	// The key's columns aren't repeated in the value, unless they can't be had back from the key.
	if !c.wholeIn {
		var err error
		for _, col := range c.key {
			if key, err = record.DecodeOrdered(key, &d.Cols[col]); err != nil {
				return err
			}
		}
		if len(key) != 0 {
			return badRow("key")
		}
	}
	d.N++
	if d.Weights != nil {
		d.Weights = append(d.Weights, 1)
	}
	return nil
}

// decodeSome is decode for layout keyed, without the skipped columns. It also reads a table's rows from the state of its operator.
func (c *Codec) decodeSome(key, value []byte, d *record.Delta, skipped []bool, inState bool) error {
	d.N++
	if inState || c.wholeIn {
		return record.DecodeSome(value, d, c.all, skipped)
	}
	err := record.DecodeSome(value, d, c.rest, skipped)
	if slices.ContainsFunc(c.key, func(col int) bool { return !skipped[col] }) {
		for i := 0; i < len(c.key) && err == nil; i++ {
			key, err = record.DecodeOrdered(key, &d.Cols[c.key[i]])
		}
	}
	return err
}

func (c *Codec) decodeWhole(row []byte, weight int64, d *record.Delta) error {
	if err := record.DecodeRow(row, d, c.all); err != nil {
		return err
	}
	d.N++
	d.Weights = append(d.Weights, weight)
	return nil
}

// decodeBlock decodes a block of layout appended, which may use value in place.
func (c *Codec) decodeBlock(key, value []byte) (ids.Tick, *record.Delta, error) {
	if len(key) != blockKeyBytes {
		return 0, nil, badRow("key")
	}
	d, err := record.UnmarshalDelta(value, c.schema)
	if err != nil {
		return 0, nil, err
	}
	for _, w := range d.Weights {
		if w <= 0 {
			return 0, nil, badRow("weight")
		}
	}
	return ids.Tick(binary.BigEndian.Uint64(key)), d, nil
}

func badRow(what string) error {
	return fault.New(fault.Corrupted, "a stored row of a view has a %s that cannot be decoded", what)
}

func columnsUpTo(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i
	}
	return out
}
