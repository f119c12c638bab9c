package txn

import (
	"context"
	"math"
	"strconv"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/rowlocks"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// spareRows is how many rows beyond its LIMIT a query with SKIP LOCKED reads at first. It reads eight times as many while too few are free.
const spareRows = 64

// lockHolder returns the advisory row locks of the open transaction. ROLLBACK TO releases those that the caller adds.
func (tc *Controller) lockHolder() *rowlocks.Holder {
	if tc.held == nil {
		tc.held = tc.engine.rowLocks.Begin()
	}
	if tc.tx.changes.undoing {
		tc.tx.changes.undone(tc.held.Savepoint())
	}
	return tc.held
}

// unlockRows releases the advisory row locks. tick is that of the commit, or 0.
func (tc *Controller) unlockRows(tick ids.Tick) {
	if tc.held != nil {
		tc.held.End(tick)
		tc.held = nil
	}
}

// ReleaseRows releases the advisory row locks if their transaction has ended.
func (tc *Controller) ReleaseRows() {
	if !tc.CanContinue() {
		tc.unlockRows(0)
	}
}

// candidates is the result of a locking query, followed by the columns of the locked tables.
type candidates struct {
	bufferedOutput
	shown  record.Schema
	tables []*rowLocks
	tick   ids.Tick
}

// lockFreeRows runs a query with SKIP LOCKED or NOWAIT in the open transaction.
func (wr *Writer) lockFreeRows(ctx context.Context, st *syntax.Select, out result.Output) (string, error) {
	if wr.tc.tx.tick == 0 { // an older snapshot could lack the last commit of another worker
		if err := wr.reader.CatchUp(ctx); err != nil {
			return "", err
		}
	}
	offset, limit := wr.rowRange(ctx, st)
	memory := wr.engine.memory.Begin(ctx)
	defer memory.End()
	for read := offset + limit + spareRows; ; read *= 8 {
		wider, want := *st, math.MaxInt
		if limit > 0 {
			wider.Limit, wider.Offset, want = &syntax.Constant{At: st.Lock.At, Kind: syntax.LitNumber, Text: strconv.Itoa(read)}, nil, offset+limit
		}
		c, err := wr.readCandidates(ctx, &wider, memory)
		if err != nil {
			return "", err
		}
		if len(c.tables) == 0 {
			return wr.lockRows(ctx, st, out, false)
		}
		giveUp := wr.tc.lockHolder().Savepoint()
		free, err := wr.acquireRows(ctx, c, st.Lock, want, out)
		if err != nil {
			return "", err
		}
		if limit == 0 || len(free) == want || c.rows.N < read {
			return wr.sendLocked(c, free[min(offset, len(free)):], out)
		}
		giveUp()
	}
}

// rowRange evaluates OFFSET and LIMIT, which apply after locked rows have been skipped. It returns zeros if the query should run as it is written,
// which also reports an invalid value.
func (wr *Writer) rowRange(ctx context.Context, st *syntax.Select) (offset, limit int) {
	if st.Limit == nil || st.Ties || !st.Lock.SkipLocked {
		return 0, 0
	}
	q := &syntax.Select{Base: st.Base, At: st.At, With: st.With}
	q.Bound = nil
	for _, e := range []syntax.Expr{st.Limit, st.Offset} {
		if e != nil {
			q.Items = append(q.Items, syntax.SelectItem{Expr: &syntax.CastTo{At: st.Lock.At, Arg: e, Type: record.BigInt, Name: "int8"}})
		}
	}
	var values [2]int64
	_, err := wr.reader.Query(ctx, q, result.Rows(func(d *record.Delta) {
		for i := 0; i < len(d.Cols) && d.N > 0; i++ {
			values[i] = d.Cols[i].Value(0).Int
		}
	}))
	if err != nil || values[0] <= 0 || values[1] < 0 || max(values[0], values[1]) > math.MaxInt32 {
		return 0, 0
	}
	return int(values[1]), int(values[0])
}

func (wr *Writer) readCandidates(ctx context.Context, st *syntax.Select, memory *reading.Holding) (*candidates, error) {
	var tables []compile.LockedTable
	p, snap, err := wr.reader.PlanRead(ctx, func(c sql.Catalog) (p *plan.Plan, err error) {
		p, tables, err = compile.PlanLocked(st, c)
		return p, err
	})
	if err != nil || len(tables) == 0 {
		return &candidates{}, err
	}
	if !wr.tc.IsOpen() { // reading a view has committed an implicit transaction
		wr.tc.beginImplicit()
		wr.tc.tx.tick = snap.Tick
	}
	wr.reader.Seen = max(wr.reader.Seen, snap.Tick)
	c := &candidates{bufferedOutput: bufferedOutput{memory: memory}, shown: p.Output[:tables[0].At], tick: snap.Tick}
	for _, t := range tables {
		r, err := wr.newRowLocks(t, st.Lock.Shared)
		if err != nil {
			return nil, err
		}
		c.tables = append(c.tables, r)
	}
	if err := c.Schema(p.Output); err != nil {
		return nil, err
	}
	return c, wr.engine.gateway.Query(ctx, p, snap, c.Rows)
}

// acquireRows locks up to want free rows, and returns their positions. If the locks are unavailable, it warns and treats all rows as free.
func (wr *Writer) acquireRows(ctx context.Context, c *candidates, lock *syntax.Locking, want int, out result.Output) ([]uint32, error) {
	if c.rows.N == 0 {
		return nil, nil
	}
	first := c.tables[0].ch.Table
	req := &internalv1.RowLockRequest{Table: first.Stream.Id, KeysPerRow: uint32(len(c.tables)), Limit: uint64(want), Shared: lock.Shared}
	if req.Keys = make([]uint64, c.rows.N*len(c.tables)); lock.SkipLocked {
		req.Snapshot = uint64(c.tick)
	}
	for t, r := range c.tables {
		rows := r.rowsIn(c.rows)
		for i := range rows.N {
			if !rows.Cols[r.key[0]].Null(i) {
				req.Keys[i*len(c.tables)+t] = rowlocks.Key(r.ch.Table.Stream.Id, r.keyOf(rows, i))
			}
		}
	}
	free, err := wr.engine.rowLocks.Acquire(ctx, wr.tc.held, req)
	switch {
	case err != nil && ctx.Err() == nil:
		for free = nil; len(free) < min(want, c.rows.N); {
			free = append(free, uint32(len(free)))
		}
		return free, out.Notice("01000", "the row locks of other transactions are unknown, so COMMIT may fail with 40001: "+err.Error())
	case err == nil && lock.NoWait && len(free) < c.rows.N:
		return nil, fault.SQL(fault.Conflict, "55P03", "could not obtain lock on row in relation %q", first.Bare())
	}
	return free, err
}

// sendLocked adds some candidates to the transaction as FOR UPDATE does, and returns them to the client.
func (wr *Writer) sendLocked(c *candidates, positions []uint32, out result.Output) (string, error) {
	rows := record.NewDelta(c.columns, len(positions))
	for _, i := range positions {
		rows.AppendRow(c.rows, int(i), 1)
	}
	for _, r := range c.tables {
		if err := r.take(rows); err != nil {
			return "", err
		}
		if err := wr.mergeInto(wr.tc.tx.changes, r.ch.Table, r.own); err != nil {
			return "", err
		}
	}
	if err := out.Schema(c.shown); err != nil {
		return "", err
	}
	return selectTag(int64(rows.N)), out.Rows(reading.Scaled(c.shown, &record.Delta{N: rows.N, Cols: rows.Cols[:len(c.shown)]}))
}
