package txn

import (
	"cmp"
	"context"
	"sync"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
)

// lastNumbers holds the values for currval() and lastval(), by sequence ID or table log. It has a mutex because cursors call nextval()
// concurrently.
type lastNumbers struct {
	mu   sync.Mutex
	of   map[uint64]int64
	last int64
	any  bool
}

// forget is DISCARD SEQUENCES.
func (g *lastNumbers) forget() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.of, g.last, g.any = nil, 0, false
}

func (g *lastNumbers) give(of uint64, n int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.of == nil {
		g.of = map[uint64]int64{}
	}
	g.of[of], g.last, g.any = n, n, true
}

// got returns the last number of a sequence, or of any sequence if of is 0.
func (g *lastNumbers) got(of uint64) (int64, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if of == 0 {
		return g.last, g.any
	}
	n, ok := g.of[of]
	return n, ok
}

// statementNumbers records the results of a statement's nextval() calls, so that a retry after a conflict gets the same numbers.
type statementNumbers struct {
	of map[uint64][]int64
	at map[uint64]int
}

func (d *statementNumbers) rewind() { d.at = map[uint64]int{} }

// again returns the next recorded number, if there is one.
func (d *statementNumbers) again(of uint64) (n int64, ok bool) {
	if d == nil || d.at[of] >= len(d.of[of]) {
		return 0, false
	}
	d.at[of]++
	return d.of[of][d.at[of]-1], true
}

func (d *statementNumbers) drew(of uint64, n int64) {
	if d == nil {
		return
	}
	if d.of == nil {
		d.of = map[uint64][]int64{}
	}
	d.of[of] = append(d.of[of], n)
	d.at[of]++
}

// mayNumber authorizes nextval() and setval(). An identity column requires INSERT on its table.
func (wr *Writer) mayNumber(of uint64, want access.Privilege) error {
	c := wr.catalog.Snapshot()
	if q := c.SequenceByID(of); q != nil {
		on := access.Object{Class: access.Relation, Name: q.Name, Kind: "sequence"}
		if want == access.Insert && wr.auth.Check(access.Update, on) == nil {
			return nil
		}
		return wr.auth.Check(want, on)
	}
	s := c.Streams[ids.StreamID(of)]
	if s == nil {
		return fault.SQL(fault.NotFound, "42P01", "the sequence was dropped concurrently")
	}
	return wr.auth.CheckRestricted(access.Insert, access.Object{Class: access.Relation, Name: s.Stream.Name, Kind: "table"})
}

// NextNumber implements pgcatalog.Numbers.
func (wr *Writer) NextNumber(of uint64) (int64, error) {
	if err := cmp.Or(wr.tc.Writable("nextval()"), wr.mayNumber(of, access.Insert)); err != nil {
		return 0, err
	}
	if n, ok := wr.drawn.again(of); ok {
		wr.last.give(of, n)
		return n, nil
	}
	ctx, cancel := retry.WithinDeadline(context.Background(), wr.engine.limits.StatementTimeout)
	defer cancel()
	got, err := wr.engine.tables.writer(ids.StreamID(of)).numbers.take(ctx, wr.engine, of, 1)
	if err != nil {
		return 0, err
	}
	wr.drawn.drew(of, got[0])
	wr.last.give(of, got[0])
	return got[0], nil
}

// GivenNumber implements pgcatalog.Numbers.
func (wr *Writer) GivenNumber(of uint64) (int64, bool) { return wr.last.got(of) }

// SetNumber implements pgcatalog.Numbers.
func (wr *Writer) SetNumber(of uint64, n int64, taken bool) error {
	if err := cmp.Or(wr.tc.Writable("setval()"), wr.mayNumber(of, access.Update)); err != nil {
		return err
	}
	ctx, cancel := retry.WithinDeadline(context.Background(), wr.engine.limits.StatementTimeout)
	defer cancel()
	set := &internalv1.SetNumbers{Log: of, Next: n, Taken: taken}
	if wr.catalog.Snapshot().SequenceByID(of) == nil && taken { // a table's counter always increments by 1
		set.Next, set.Taken = n+1, false
	}
	if _, err := wr.tc.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_SetNumbers{SetNumbers: set}}); err != nil {
		return err
	}
	if taken {
		wr.last.give(of, n)
	}
	return nil
}

// restartNumbers restarts all identity columns of a table.
func (wr *Writer) restartNumbers(ctx context.Context, table string) error {
	c := wr.catalog.Snapshot()
	o := c.ByName[table]
	if o == nil {
		return nil
	}
	for _, at := range dml.NumberedColumns(o) {
		if err := wr.RestartColumn(ctx, o, o.Columns[at].Name, nil); err != nil {
			return err
		}
	}
	return nil
}

// RestartColumn sets the next value of an identity column. nil selects its start value.
func (wr *Writer) RestartColumn(ctx context.Context, table *sql.Object, column string, with *int64) error {
	c := wr.catalog.Snapshot()
	set := &internalv1.SetNumbers{Log: c.NumbersOf(table.Stream.Id, column)}
	if q := c.SequenceByID(set.Log); with != nil {
		set.Next = *with
	} else if q != nil {
		set.Next = q.Start
	} else {
		set.Next = catalogcache.FirstNumber(c.Streams[ids.StreamID(set.Log)])
	}
	_, err := wr.tc.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_SetNumbers{SetNumbers: set}})
	return err
}

// DiscardSequences implements DISCARD SEQUENCES.
func (wr *Writer) DiscardSequences() { wr.last.forget() }
