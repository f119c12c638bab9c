package subscribe

import (
	"errors"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views"
)

// maxShares bounds the passes of difference over its input.
const maxShares = 64

var errShareTooLarge = errors.New("the rows of one share do not fit in memory")

// Difference is difference within the memory of a statement. If the result does not fit, the error has the reason views.ReasonTickNotRetained.
func Difference(schema record.Schema, memory *reading.Holding, scan func(add func(rows *record.Delta, sign int64) error) error) (*record.Delta, error) {
	limit, held := memory.Limit()/2, int64(0) // the scan needs memory too
	return differenceWithin(schema, limit, scan, func(bytes int64) error {
		more := max(bytes-held, 0)
		held += more
		return memory.Add(more)
	}, func() error {
		return fault.SQL(fault.Exhausted, "53200", "the rows that change at one tick exceed %d MiB, which is half of the query memory; subscribe again without AFTER TICK", limit>>20).
			WithReason(views.ReasonTickNotRetained)
	})
}

// difference sums the weighted rows that scan passes to add, within limit bytes of memory. Only the result must fit: if the input does not, it is
// scanned several times, for one share of the rows each time.
func difference(schema record.Schema, limit int64, scan func(add func(rows *record.Delta, sign int64) error) error) (*record.Delta, error) {
	return differenceWithin(schema, limit, scan, func(int64) error { return nil }, func() error { return differenceTooLarge(limit) })
}

// differenceWithin reports the memory in use to holds, and fails with the result of tooLarge.
func differenceWithin(schema record.Schema, limit int64, scan func(func(*record.Delta, int64) error) error, holds func(bytes int64) error, tooLarge func() error) (*record.Delta, error) {
	result := newNetChange(schema)
	for share, shares := uint64(0), uint64(1); share < shares; {
		part := newNetChange(schema)
		err := scan(func(rows *record.Delta, sign int64) error {
			for i := range rows.N {
				if key := part.encode(rows, i); xxhash.Sum64(key)%shares == share {
					part.add(key, rows, i, sign*rows.Weight(i))
				}
			}
			if result.bytes+part.bytes > limit {
				return errShareTooLarge
			}
			return holds(result.bytes + part.bytes)
		})
		switch {
		case result.bytes+part.bytes <= limit && err != nil:
			return nil, err
		case err == nil && shares == 1:
			return part.delta(), nil
		case err == nil:
			result.addAll(part.delta())
			share++
		case shares < maxShares && result.bytes < limit-limit/8:
			result, share, shares = newNetChange(schema), 0, 4*shares
		default:
			return nil, tooLarge()
		}
	}
	return result.delta(), nil
}

// differenceTooLarge has the reason that makes sinks and server-sent events continue from a new snapshot.
func differenceTooLarge(limit int64) error {
	return fault.SQL(fault.Exhausted, "53200", "the view was replaced, and the difference between its old and new rows exceeds the %d MiB of --query-memory; subscribe again",
		limit>>20).WithReason(views.ReasonTickNotRetained)
}

// netChange sums the weights of equal rows. It ignores columns beyond those of its schema.
type netChange struct {
	schema  record.Schema
	columns []int
	rows    *record.Delta
	weights []int64
	at      map[string]int // by encoded row
	key     []byte
	bytes   int64
}

func newNetChange(schema record.Schema) *netChange {
	c := &netChange{schema: schema, columns: make([]int, len(schema)), rows: record.NewDelta(schema, 0), at: map[string]int{}}
	for i := range c.columns {
		c.columns[i] = i
	}
	return c
}

// encode returns the key of row i, which is valid until the next call.
func (c *netChange) encode(d *record.Delta, i int) []byte {
	c.key = record.AppendRow(c.key[:0], d, c.columns, i)
	return c.key
}

func (c *netChange) add(key []byte, d *record.Delta, i int, weight int64) {
	k, ok := c.at[string(key)]
	if !ok {
		k = len(c.weights)
		c.at[string(key)] = k
		c.bytes += int64(2*len(key)) + 64
		c.rows.AppendRow(&record.Delta{N: d.N, Cols: d.Cols[:len(c.schema)]}, i, 1)
		c.weights = append(c.weights, 0)
	}
	c.weights[k] += weight
}

func (c *netChange) addAll(d *record.Delta) {
	for i := range d.N {
		c.add(c.encode(d, i), d, i, d.Weight(i))
	}
}

// delta returns the rows whose weight is not zero, removals first.
func (c *netChange) delta() *record.Delta {
	out := record.NewDelta(c.schema, 0)
	out.Weights = []int64{}
	for _, removals := range []bool{true, false} {
		for i, w := range c.weights {
			if w != 0 && (w < 0) == removals {
				out.AppendRow(c.rows, i, w)
			}
		}
	}
	return out
}
