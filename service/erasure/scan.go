package erasure

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// maxRanges bounds the ranges of offsets, and the versions of rows, that one search holds in memory.
const maxRanges = 500_000

var errTooMany = fault.SQL(fault.TooLarge, "54000", "one statement can erase at most %d scattered records, or %d rows of a table; narrow the condition, and erase in several statements",
	maxRanges, maxKeys)

// Select runs a query that sees all acknowledged writes. It fails unless the first relation in FROM is the stream, or has the log, with an ID.
type Select func(ctx context.Context, q *syntax.Select, id uint64, emit func(*record.Delta) error) error

// position is that of a record in a stream or in a table's log.
type position struct {
	partition int // of the stream
	offset    ids.Offset
	forced    uint64 // see ErasedRecords.FromTick
}

// search is a query for records of one stream or log.
type search struct {
	run       Select
	def       *streamv1.Stream
	condition *syntax.Erase
	from      syntax.FromItem
	state     *internalv1.ClusterState // has the forced recoveries
}

// newSearch returns a search with a generated condition, and the privileges of the node.
func (s *Service) newSearch(def *streamv1.Stream, condition string) (search, error) {
	parsed, err := parser.Parse("ERASE FROM " + syntax.Quoted(def.Name) + " WHERE " + condition)
	if err != nil {
		return search{}, err
	}
	st := parsed[0].(*syntax.Erase)
	return search{s.SQL.SelectAsNode, def, st, *st.Target(), s.Applied.State()}, nil
}

// aborted returns the same search among the records of aborted transactions.
func (s search) aborted() search {
	s.from.Aborted = true
	return s
}

// each visits the matching records with the values of some columns, which are valid during the call. Those of a partition arrive in the order in
// which they took effect.
func (s search) each(ctx context.Context, columns []string, visit func(position, []record.Value) error) error {
	for _, c := range s.def.Columns {
		if slices.Contains([]string{plan.ColPartition, plan.ColOffset, plan.ColTick}, c.Name) {
			return fault.SQL(fault.Unsupported, "0A000", "ERASE needs the hidden column %s, but %q has its own column of that name; rename it", c.Name, s.def.Name)
		}
	}
	s.from.Log = true
	hidden, forced := []string{plan.ColPartition, plan.ColOffset}, len(s.state.ForcedTicks) > 0
	if forced {
		hidden = append(hidden, plan.ColTick)
	}
	return s.rows(ctx, slices.Concat(hidden, columns), func(row []record.Value) error {
		at := position{partition: int(row[0].Int), offset: ids.Offset(row[1].Int)}
		if forced {
			at.forced = catalog.ForcedBefore(s.state, uint64(row[2].Int))
		}
		return visit(at, row[len(hidden):])
	})
}

// rows visits the matching rows. Of a table, those are the current ones.
func (s search) rows(ctx context.Context, columns []string, visit func([]record.Value) error) error {
	row := make([]record.Value, len(columns))
	return s.run(ctx, s.condition.Query(s.from, columns...), s.def.Id, func(d *record.Delta) error {
		for i := range d.N {
			for c := range row {
				row[c] = d.Cols[c].Value(i)
			}
			if err := visit(row); err != nil {
				return err
			}
		}
		return nil
	})
}

// positions collects records of one stream or log. The zero value is empty.
type positions struct {
	byPartition map[position]*offsets.Builder // the keys have no offset
	ranges      int
	count       uint64
}

func (p *positions) add(at position) error {
	if p.byPartition == nil {
		p.byPartition = map[position]*offsets.Builder{}
	}
	part := position{partition: at.partition, forced: at.forced}
	if p.byPartition[part] == nil {
		p.byPartition[part] = &offsets.Builder{}
	}
	if p.count++; p.byPartition[part].Add(at.offset, at.offset+1) {
		p.ranges++
	}
	if p.ranges > maxRanges {
		return errTooMany
	}
	return nil
}

func (p *positions) addAll(ctx context.Context, s search) error {
	return s.each(ctx, nil, func(at position, _ []record.Value) error { return p.add(at) })
}

// records returns the positions as the catalog stores them. c must be as new as the queries that found them, because the stream may have been widened.
func (p *positions) records(c *catalogcache.Snapshot, stream uint64) (out []*internalv1.ErasedRecords, _ error) {
	def := c.Streams[ids.StreamID(stream)]
	if def == nil {
		return nil, fault.SQL(fault.NotFound, "42P01", "the relation was dropped concurrently")
	}
	order := func(a, b position) int { return cmp.Or(a.partition-b.partition, cmp.Compare(a.forced, b.forced)) }
	for _, part := range slices.SortedFunc(maps.Keys(p.byPartition), order) {
		at, log, ok := c.Place(def.Stream, part.partition)
		if !ok {
			return nil, fault.New(fault.Unavailable, "%q was widened concurrently; retry", def.Stream.Name)
		}
		out = append(out, &internalv1.ErasedRecords{Log: uint64(log), Partition: uint32(at), Offsets: p.byPartition[part].Set().Encode(), FromTick: part.forced})
	}
	return out, nil
}
