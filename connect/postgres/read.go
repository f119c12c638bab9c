package postgres

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// tickEvery is how often a reader reports a position that only other tables have advanced, and recomputes what the server may discard.
const tickEvery = 250 * time.Millisecond

// reader is the state of one Read. Its goroutine alone uses the intake, and receives from the stream, the snapshot job and the catalog watcher.
type reader struct {
	*capture
	intake  connect.CaptureIntake
	tables  []*capturedTable
	byOID   map[uint32][]*capturedTable
	server  *serverInfo
	version int
	slotAt  lsn  // the slot's confirmed position when it was last looked up
	noSlot  bool // the slot does not exist, or is invalid
	dirty   bool // the current unit has changed a state or a position

	job    *snapshotJob
	replan bool // the job has to be replaced

	stream    *stream
	at        lsn // all transactions that end at or before this position have been processed
	reported  lsn // the last position passed to Reached
	commit    lsn // the commit record of the current transaction; 0 between transactions
	xid       uint32
	touched   []*capturedTable // by the current transaction
	relations map[uint32]*relation
	previous  *relation // the preceding message, if that was a Relation
	message   message
	old, new  [][]byte // buffers for rows

	rewoundFrom lsn // the position before the last rewind, until the reader is back there
	rewoundAt   time.Time
	nextRewind  time.Time
}

// Read implements connect.Capture.
func (c *capture) Read(ctx context.Context, to connect.CaptureIntake) error {
	ctx, cancel := context.WithCancelCause(ctx)
	r := &reader{capture: c, intake: to, byOID: map[uint32][]*capturedTable{}, replan: true}
	var watchers sync.WaitGroup
	defer func() {
		cancel(nil)
		r.job.close()
		r.stream.close()
		watchers.Wait()
	}()
	if err := r.open(ctx); err != nil {
		return err
	}
	// A watcher's error also ends a Read that is blocked by backpressure, which would otherwise delay the server's shutdown.
	polls, duplicates := make(chan poll), make(chan *capturedTable)
	watchers.Go(func() { cancel(c.watchCatalog(ctx, polls)) })
	if queries := r.duplicateQueries(); len(queries) > 0 {
		watchers.Go(func() { cancel(c.watchKeys(ctx, queries, duplicates)) })
	}
	err := r.run(ctx, polls, duplicates)
	if ctx.Err() != nil && !errors.Is(err, connect.ErrRestart) {
		return context.Cause(ctx)
	}
	return err
}

func (r *reader) run(ctx context.Context, polls <-chan poll, duplicates <-chan *capturedTable) error {
	ticker := time.NewTicker(tickEvery)
	defer ticker.Stop()
	for {
		if err := r.plan(ctx); err != nil {
			return err
		}
		var batches <-chan [][]byte
		if r.stream != nil {
			batches = r.stream.batches
		}
		var events <-chan snapshotEvent
		if r.job != nil {
			events = r.job.events
		}
		var err error
		select {
		case <-ctx.Done():
			return ctx.Err()
		case batch := <-batches:
			err = r.consume(ctx, batch)
		case e := <-events:
			err = r.handle(ctx, e)
		case p := <-polls:
			err = r.handlePoll(ctx, p)
		case t := <-duplicates:
			if t.active && t.state.Snapshot == nil {
				r.refresh(t, duplicateKey)
			}
		case <-ticker.C:
			err = r.tick(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// open restores the tables, and suspends those that cannot continue.
func (r *reader) open(ctx context.Context) error {
	if err := r.connect(ctx); err != nil {
		return err
	}
	r.version = r.conn.version()
	for i, spec := range r.spec.Tables {
		spec.Columns, _ = spec.Columns.Shown()
		t := &capturedTable{CapturedTable: spec, name: r.names[i], active: !spec.Inactive, stored: spec.State}
		var err error
		if t.at, t.state, err = restore(spec); t.active {
			t.to = r.intake.Table(i)
		}
		if r.tables = append(r.tables, t); err != nil && t.active {
			r.deactivate(t)
			t.to.Stop(err)
		} else if t.active && t.State == "" && t.at != 0 {
			r.save(t) // the converted state, which stopping the table below would discard
		}
	}
	if err := r.endUnit(ctx); err != nil {
		return err
	}
	if err := r.openSlot(ctx); err != nil {
		return err
	}
	if err := r.publishNewTables(ctx); err != nil {
		return err
	}
	now := time.Now()
	found, err := r.conn.inspect(ctx, r.publication, r.names...)
	if err != nil {
		return err
	}
	for i, t := range r.tables {
		if err := r.reconcile(ctx, t, found[i], now); err != nil {
			return err
		}
		if t.active {
			r.byOID[found[i].OID] = append(r.byOID[found[i].OID], t)
		}
	}
	// This removes tables that RESYNC has replaced, and the inheritance children that release bf9dab99 published.
	needed := r.publishedFor(found, -1)
	return r.tolerate(r.unpublish(ctx, r.conn, func(oid uint32) bool { return !needed[oid] }))
}

// tolerate logs the error of a cleanup that is repeated later, and that no table's correctness depends on.
func (c *capture) tolerate(err error) error {
	if err != nil && !errors.Is(err, context.Canceled) {
		c.spec.Log.Warn("cannot clean up in PostgreSQL", "error", err)
		return nil
	}
	return err
}

// openSlot takes over the slot, and suspends the tables whose changes it cannot deliver.
func (r *reader) openSlot(ctx context.Context) error {
	if err := r.releaseSlot(ctx, r.conn, r.slot); err != nil {
		return err
	}
	slot, err := r.findSlot(ctx)
	if err != nil {
		return err
	}
	session, err := r.dial(ctx, true)
	if err != nil {
		return err
	}
	defer func() { _ = session.close() }()
	if r.server, err = session.identify(ctx); err != nil {
		return explain(err, "cannot identify the server")
	}
	if slot != nil && slot.synced {
		return fault.New(fault.Unavailable, "the server is a standby with a synchronized copy of replication slot %s; promote it, or connect to the primary", r.slot)
	}
	owned := slot == nil || r.slot == r.ownName || slices.ContainsFunc(r.tables, func(t *capturedTable) bool { return t.state.OwnsSlot })
	for _, t := range r.tables {
		switch t.state.OwnsSlot = owned; {
		case !t.active:
		case t.at != 0 && slot == nil: // the slot may exist on another host of the URL, so the table is retried
			r.fail(t, fault.New(fault.NotFound, "replication slot %s does not exist, so the changes since %s are lost; run ALTER TABLE %s RESYNC", r.slot, t.at, quote(t.Name)))
		case t.at != 0:
			if err := r.server.continues(t.state.Server, t.at, r.slot, slot); err != nil {
				r.stop(t, err)
			}
		case slot != nil && slot.invalid && !owned:
			r.fail(t, fault.New(fault.NotFound, "the server has invalidated replication slot %s; run SELECT pg_drop_replication_slot(%s)", r.slot, literal(r.slot)))
		}
	}
	if r.noSlot = slot == nil || slot.invalid; r.noSlot {
		// An invalid slot is kept until a snapshot replaces it, so that paused tables can still report the cause.
		if slot != nil && slices.ContainsFunc(r.tables, func(t *capturedTable) bool { return t.active }) {
			return r.dropSlot(ctx)
		}
		return nil
	}
	r.slotAt = slot.confirmed
	if owned && !slot.failover && r.version >= 17 && !r.server.Standby {
		return explain(session.run(ctx, "ALTER_REPLICATION_SLOT "+quote(r.slot)+" (FAILOVER true)"), "cannot enable failover for replication slot %s", r.slot)
	}
	return nil
}

// publishNewTables publishes the tables that start from scratch. That must precede their snapshot, because the server decodes each change with the
// publication as it was at the time.
func (r *reader) publishNewTables(ctx context.Context) error {
	for _, t := range r.tables {
		if !t.active || t.at != 0 {
			continue
		}
		found, err := r.conn.inspect(ctx, r.publication, t.name)
		if err != nil {
			return err
		}
		// reconcile reports why a table cannot be captured.
		if u := found[0]; u != nil && u.checkTable(t.CapturedTable, t.Key, r.version) == nil {
			if err = r.publish(ctx, u); err != nil && r.conn.IsClosed() {
				return err
			} else if err != nil {
				r.fail(t, err)
			}
		}
	}
	return nil
}

// plan runs between units. It starts what the tables need next, and ends the unit that has their new states.
func (r *reader) plan(ctx context.Context) error {
	if err := r.endUnit(ctx); err != nil {
		return err
	}
	if r.replan {
		r.startJob(ctx)
	}
	if err := r.positionStream(ctx); err != nil {
		return err
	}
	r.releaseKeys()
	return r.endUnit(ctx)
}

func (r *reader) endUnit(ctx context.Context) error {
	if !r.dirty {
		return nil
	}
	r.dirty = false
	if r.stream == nil {
		return r.intake.Reached(ctx, "")
	}
	r.reported = r.at
	return r.intake.Reached(ctx, r.at.String())
}

// positionStream lets tables join the reader, and restarts the stream at the oldest position if a table needs changes that the reader has passed.
func (r *reader) positionStream(ctx context.Context) error {
	if !slices.ContainsFunc(r.tables, (*capturedTable).wantsLog) {
		r.stream.close()
		r.stream, r.rewoundFrom = nil, 0
		return nil
	}
	if r.stream != nil {
		r.join(r.at)
		if r.rewoundFrom != 0 && r.at >= r.rewoundFrom {
			// A rewind delays all tables. While more snapshots are about to finish, rewinds take at most a fifth of the time.
			r.rewoundFrom, r.nextRewind = 0, time.Now().Add(4*time.Since(r.rewoundAt))
		}
		behind := slices.ContainsFunc(r.tables, func(t *capturedTable) bool { return t.wantsLog() && !t.joined && t.at <= r.at })
		if !behind || r.job != nil && (r.rewoundFrom != 0 || time.Now().Before(r.nextRewind)) {
			return nil
		}
		r.rewoundFrom, r.rewoundAt = r.at, time.Now()
	}
	return r.restartStream(ctx)
}

func (r *reader) restartStream(ctx context.Context) (err error) {
	from := lsn(math.MaxUint64)
	for _, t := range r.tables {
		if t.following() {
			r.pin(t, r.at)
		}
		if t.joined, t.missed, t.relation = false, 0, nil; t.wantsLog() {
			from = min(from, t.at)
		}
	}
	r.stream.close()
	r.stream, r.at, r.relations = nil, from, map[uint32]*relation{}
	if err := r.connect(ctx); err != nil {
		return err
	}
	if r.stream, err = r.openStream(ctx, from); err != nil {
		return err
	}
	// The server silently starts at the slot's position if that is later. Now that the slot is ours, nobody else can advance it.
	slot, err := r.findSlot(ctx)
	if err != nil {
		return err
	}
	if slot == nil || slot.confirmed > from {
		return fault.New(fault.Unavailable, "replication slot %s was changed by another client", r.slot)
	}
	r.slotAt = slot.confirmed
	r.join(from)
	return nil
}

// join lets the tables receive changes that have all transactions before a position, and have missed none since.
func (r *reader) join(at lsn) {
	for _, t := range r.tables {
		if !t.joined && t.wantsLog() && t.at <= at && t.at >= r.stream.start && t.missed < t.at {
			if t.joined = true; t.following() {
				t.to.Follow()
				r.dirty = true
			}
		}
	}
}

// discardable returns the position before which no table needs the log, or 0 if the slot must not advance.
func (r *reader) discardable() lsn {
	oldest := lsn(math.MaxUint64)
	for i, text := range *r.durable.Load() {
		switch p, _ := parsePosition(text); { // a table with an invalid position is stopped
		case p.At == 0 && (r.tables[i].active || r.tables[i].at != 0):
			return 0 // its first position is not durable yet, and may be older than those of the others
		case p.At >= r.slotAt && p.At != 0: // a table that is behind the slot needs RESYNC anyway
			oldest = min(oldest, p.At)
		}
	}
	return oldest
}

func (r *reader) tick(ctx context.Context) error {
	if r.stream == nil {
		return nil
	}
	if at := min(r.discardable(), r.at); at > r.slotAt {
		r.stream.confirmed.Store(uint64(at))
	}
	r.dirty = r.dirty || r.at > r.reported
	return r.endUnit(ctx)
}

func (r *reader) handlePoll(ctx context.Context, p poll) error {
	for i, t := range r.tables {
		if err := r.reconcile(ctx, t, p.found[i], p.started); err != nil {
			return err
		}
	}
	if at := r.discardable(); r.stream == nil && r.job == nil && !r.noSlot && at > r.slotAt {
		if err := r.advanceSlot(ctx, at); err != nil {
			return err
		}
	}
	// An idle session would delay a smart shutdown of the server.
	if r.job == nil && r.conn != nil && time.Since(r.conn.opened) > sessionLifetime {
		_ = r.disconnect() // the next use opens a new session
	}
	return nil
}
