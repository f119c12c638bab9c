package txn

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
)

// This file chooses the snapshots of all statements. "Statements by key" in ../DESIGN.md explains why each kind is consistent.

// snapshotKind is how a statement gets its tick.
type snapshotKind uint8

const (
	ordinarySnapshot  snapshotKind = iota // the primaries of the inputs report their progress
	pinnedSnapshot                        // the transaction's tick is final, so a read by key need not ask them
	confirmedSnapshot                     // the tick may be old, and the row's primary confirms that the row has not changed since
)

// readPurpose is what a statement does with the rows that it reads.
type readPurpose uint8

const (
	forStatement readPurpose = iota // anything; the read includes the writes of the node's other sessions
	forClient                       // they only go to the client, so the setting read_from applies
	forLock                         // it locks them, so a transaction's first read includes all acknowledged writes
	forCommit                       // a commit detects a tick that is too old, so the read does not wait for other sessions
	forConflict                     // as forCommit, after a conflict that the next tick explains
)

// snapshotRequest describes the reads of a statement.
type snapshotRequest struct {
	plan    *plan.Plan // has all inputs; nil if the caller cannot use an ordinary snapshot
	purpose readPurpose
	key     keyAccess
}

// Snapshot chooses the snapshot for a plan. If all inputs have AS OF, its tick is the newest of those. In a transaction, it includes the uncommitted
// changes.
func (rd *Reader) Snapshot(ctx context.Context, p *plan.Plan) (*reading.Snapshot, error) {
	return rd.chooseSnapshot(ctx, snapshotRequest{plan: p})
}

// QuerySnapshot is Snapshot for a statement that only returns rows to the client. It obeys the setting read_from.
func (rd *Reader) QuerySnapshot(ctx context.Context, p *plan.Plan) (*reading.Snapshot, error) {
	return rd.chooseSnapshot(ctx, snapshotRequest{plan: p, purpose: forClient})
}

// SnapshotOf chooses one ordinary snapshot for several queries outside a transaction, from all of their inputs. Concurrent calls are safe.
func (rd *Reader) SnapshotOf(ctx context.Context, inputs []reading.Input) (*reading.Snapshot, error) {
	return rd.awaitSnapshot(ctx, inputs, rd.Seen, rd.engine.written.Newest(), rd.engine.gateway.Readable)
}

// chooseSnapshot returns the snapshot for a statement. It returns nil without an error if the request has no plan and needs an ordinary snapshot.
func (rd *Reader) chooseSnapshot(ctx context.Context, r snapshotRequest) (snap *reading.Snapshot, err error) {
	gw, tx := rd.engine.gateway, &rd.tc.tx
	switch kind := rd.kindOf(r); {
	case kind == pinnedSnapshot:
		snap = gw.SnapshotAt(ctx, r.key.relation, tx.tick)
	case kind == confirmedSnapshot && tx.tick != 0:
		snap = gw.ConfirmedSnapshot(ctx, r.key.relation, tx.tick, tx.mustSee)
	case kind == confirmedSnapshot:
		snap = gw.ConfirmedSnapshot(ctx, r.key.relation, 0, rd.newestSeen(r.key.relation.ID))
	}
	// The gateway has no snapshot by key if the relation lags, or the node may be cut off.
	if snap == nil && r.plan != nil {
		snap, err = rd.findOrdinary(ctx, r)
	}
	if snap == nil || err != nil {
		return nil, err
	}
	if own := tx.visible(); own != nil {
		snap.Own = own
	}
	if reads := rd.tc.trackedReads(); reads != nil {
		snap.Reads = reads
	}
	return snap, nil
}

// kindOf returns the cheapest kind of snapshot that is consistent for a request.
func (rd *Reader) kindOf(r snapshotRequest) snapshotKind {
	tx, o := &rd.tc.tx, r.key.relation
	if o == nil || r.purpose == forClient && rd.readsZone() {
		return ordinarySnapshot
	}
	if tx.status != txOpen {
		// A shared tick can be a second old. That does not matter to a change, because its commit validates the row.
		tooStale := r.purpose != forCommit && rd.MaxStaleness < time.Second
		if !r.key.confirmable || rd.tc.DefaultIsolation == Serializable || tooStale {
			return ordinarySnapshot
		}
		return confirmedSnapshot
	}
	// If the table's rows were rebuilt, the read would miss the transaction's changes. The ordinary path reports that, and a min_tick that is too new.
	if o.Kind != syntax.ObjectTable || tx.changes.checkSameRows(rd.catalog.Snapshot().Views[ids.StreamID(o.ID)]) != nil {
		return ordinarySnapshot
	}
	switch final := tx.tick != 0 && tx.mustSee == 0; {
	case final && rd.MinTick <= tx.tick:
		return pinnedSnapshot
	// When the tick advances, checkAdvance validates only the buffered rows. A rollback to a savepoint could remove a row that the client has read.
	case final || !r.key.confirmable || tx.isolation == Serializable || tx.compound != nil || tx.changes.undoing:
		return ordinarySnapshot
	}
	return confirmedSnapshot
}

// newestSeen returns the newest tick whose writes the session must see in a relation. It is at least 1.
func (rd *Reader) newestSeen(relation uint64) ids.Tick {
	return max(rd.Seen, rd.MinTick, rd.engine.written.Newest(), rd.strictTickOf(reading.Input{Object: relation}), 1)
}

// readsZone reports whether a query may read followers. A transaction may not, because it could write what it has read. A strict read may not,
// because followers lag.
func (rd *Reader) readsZone() bool { return rd.FromZone && !rd.Strict && rd.tc.tx.status == txIdle }

// findTick is reading.Gateway.Readable, or a variant of it.
type findTick func(ctx context.Context, inputs []reading.Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*reading.Snapshot, error)

// findOrdinary returns an ordinary snapshot for a request.
func (rd *Reader) findOrdinary(ctx context.Context, r snapshotRequest) (snap *reading.Snapshot, err error) {
	p, inputs := r.plan, reading.InputsOf(r.plan)
	// A transaction may later read other rows at its tick, and would wait for them anyway.
	if r.key.relation != nil && rd.tc.tx.status == txIdle {
		inputs = reading.RowInputs(rd.catalog.Snapshot(), p)
	}
	if r.purpose == forLock && rd.tc.tx.tick == 0 { // or COMMIT could fail because of a holder that has already finished
		if err := rd.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	var wanted ids.Tick
	if r.purpose == forStatement || r.purpose == forClient || r.purpose == forLock {
		wanted = rd.engine.written.Newest()
	}
	if len(inputs) == 0 && !readsTick(p) { // it needs no current tick
		snap = &reading.Snapshot{Tick: rd.sessionBound(rd.Seen)}
	} else {
		snap, err = rd.awaitSnapshot(ctx, inputs, rd.Seen, wanted, rd.finderFor(r, inputs))
	}
	if err != nil {
		return nil, err
	}
	if p.ReadsSystem() {
		snap.System = rd.names.SystemCatalog(p)
	}
	if reading.DropsLate(p) {
		snap.Late = new(atomic.Int64)
	}
	if mayWarn(p, snap) {
		rd.warning = snap
	}
	return snap, nil
}

// finderFor returns the function that asks the nodes for their progress.
func (rd *Reader) finderFor(r snapshotRequest, inputs []reading.Input) findTick {
	gw := rd.engine.gateway
	// Only primaries report how far back a view can be read.
	asOf := slices.ContainsFunc(inputs, func(in reading.Input) bool { return in.AsOf > 0 })
	switch {
	case r.purpose == forClient && rd.readsZone() && len(inputs) > 0 && !asOf:
		return func(ctx context.Context, _ []reading.Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*reading.Snapshot, error) {
			return gw.ReadableInZone(ctx, r.plan, minTick, wanted, maxStaleness)
		}
	case r.purpose == forConflict || rd.changed.found && !rd.changed.hot():
		return gw.ReadableAfterChange
	}
	return gw.Readable
}

// sessionBound returns the lowest tick that the session may read. A transaction that has a tick keeps it, whatever the session has seen since.
func (rd *Reader) sessionBound(seen ids.Tick) ids.Tick {
	if rd.tc.tx.tick > 0 {
		return rd.MinTick
	}
	return max(seen, rd.MinTick)
}

// tickBounds are the conditions on the tick of an ordinary snapshot.
type tickBounds struct {
	least    ids.Tick // the partitions must have reached it
	exact    ids.Tick // if not 0, it is the tick: that of the transaction, or the newest of AS OF
	past     bool     // all inputs have AS OF
	advances bool     // the transaction's tick is not final, and moves to the new one
}

// awaitSnapshot waits until the inputs can be read within their bounds, and makes that tick the transaction's. wanted is a further lower bound, which
// is ignored in a transaction that has a tick, and by a node that is cut off.
func (rd *Reader) awaitSnapshot(ctx context.Context, inputs []reading.Input, seen, wanted ids.Tick, find findTick) (*reading.Snapshot, error) {
	wait, cancel := retry.WithinDeadline(ctx, rd.engine.limits.StatementTimeout)
	defer cancel()
	b, err := rd.boundsOf(wait, inputs, seen)
	if err != nil {
		return nil, err
	}
	if b.exact != 0 || b.advances {
		wanted = 0
	}
	var strict ids.Tick
	if b.exact == 0 {
		strict = rd.awaiting(rd.strictTickOf(inputs...))
	}
	if len(inputs) == 0 {
		inputs = []reading.Input{{}} // selects the tick that all partitions have closed
	}
	rd.engine.groups.Excuse(&rd.writer.pace) // the tick may be waiting for the outcome of the session's last group
	snap, err := find(wait, inputs, max(b.least, b.exact, strict), wanted, rd.MaxStaleness)
	if err != nil {
		return nil, rd.explainLag(ctx, inputs, strict, err)
	}
	if tx := &rd.tc.tx; b.exact != 0 {
		snap.Tick = b.exact
	} else if tx.status == txOpen {
		if b.advances {
			if err := rd.writer.checkAdvance(wait, snap, tx.tick); err != nil {
				return nil, err
			}
		}
		tx.tick, tx.mustSee = snap.Tick, 0
	}
	if b.past || snap.Alone { // the past does not become stale, and a node that reads alone has checked the age
		return snap, nil
	}
	return snap, rd.catalog.Fresh(rd.MaxStaleness)
}

// boundsOf returns the bounds that the session, its transaction and the inputs put on a tick.
func (rd *Reader) boundsOf(ctx context.Context, inputs []reading.Input, seen ids.Tick) (b tickBounds, err error) {
	var asOf ids.Tick
	b.past = len(inputs) > 0
	for _, in := range inputs {
		b.past, asOf = b.past && in.AsOf > 0, max(asOf, in.AsOf)
		if err := rd.catalog.CheckNotLost(in.AsOf); err != nil {
			return b, err
		}
	}
	if err := rd.catalog.CheckSeenTick(asOf); err != nil {
		return b, err
	}
	var pinned ids.Tick // all statements of a transaction read the tick of the first
	switch tx := &rd.tc.tx; {
	case b.past:
		b.least, b.exact = asOf, asOf
	case tx.tick > 0 && tx.mustSee > 0:
		b.least, b.advances = max(rd.sessionBound(seen), asOf, tx.tick, tx.mustSee), true
	default:
		b.least, b.exact, pinned = max(rd.sessionBound(seen), asOf), tx.tick, tx.tick
	}
	c := rd.catalog.Snapshot()
	for _, in := range inputs {
		v := c.Views[ids.StreamID(in.Object)]
		if v == nil {
			continue
		}
		first, err := rd.catalog.SwapTick(ctx, in.Object)
		switch {
		case err != nil:
			return b, err
		case in.AsOf > 0 && in.AsOf < first:
			return b, reading.NotRetained(in, first)
		case pinned > 0 && first > pinned:
			return b, reading.ReplacedInTransaction(in.Name)
		}
		if err := rd.tc.tx.changes.checkSameRows(v); err != nil && in.AsOf == 0 {
			return b, err
		}
		if b.least = max(b.least, ids.Tick(v.CreatedTick), first); b.exact == 0 {
			b.least = max(b.least, ids.Tick(v.PatchedTick)) // a RECOMPUTE of another session may have returned before that tick was issued
		}
	}
	if pinned > 0 && b.least > pinned {
		return b, fault.SQL(fault.Conflict, "25001", "the transaction reads tick %d, but the statement needs the later tick %d; begin a new transaction", pinned, b.least)
	}
	if b.exact == 0 && rd.MaxStaleness <= rd.engine.limits.MaxStaleness {
		// After a crash, tables and views replay their logs from a checkpoint. Reading them meanwhile would lose acknowledged writes from sight.
		b.least = max(b.least, rd.engine.written.Started())
	}
	return b, nil
}
