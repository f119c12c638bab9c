package mysql

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	logged "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// retryInterval is the pause after a table was found locked.
const retryInterval = 3 * time.Second

// reader reads the binary log once for all tables of a capture. See DESIGN.md.
type reader struct {
	capture *capture
	server  *server
	to      connect.CaptureIntake
	feeds   []*feed

	log      *binlog
	gtids    logged.GTIDSet // of all transactions before the reader's place; nil if unknown
	prepared []string       // see position
	txn      *transaction   // nil between transactions
	reported coordinates    // the place of the last unit

	snapshots snapshots
	ddl       lookahead
	checkAt   time.Time // of the next check of a definition
	checked   int       // the table of the last check
}

func newReader(c *capture, s *server, to connect.CaptureIntake) *reader {
	r := &reader{capture: c, server: s, to: to, checkAt: time.Now().Add(minCheckInterval)}
	r.checked = rand.IntN(1 + len(c.spec.Tables)) // a capture that is reopened often must not always check the same tables
	for i := range c.spec.Tables {
		if table := &c.spec.Tables[i]; !table.Inactive {
			f, err := newFeed(table, s.fold(c.names[i]), to.Table(i))
			if r.feeds = append(r.feeds, f); err != nil {
				f.stop("%v", err)
			}
		}
	}
	return r
}

func (r *reader) run(ctx context.Context) error {
	defer func() { r.log.close() }()
	if err := r.resolvePositions(ctx); err != nil {
		return explain(err, "cannot find the tables' positions in the binary log")
	}
	for {
		// The reader skips the part of the log that no table needs, so a table that fails repeatedly at an old position does not delay the others.
		if err := r.to.Reached(ctx, ""); err != nil {
			return err
		}
		if !r.has(unplaced) && !r.has(waiting) {
			r.log.close()
			<-ctx.Done()
			return ctx.Err()
		}
		err := r.seek(ctx)
		if err == nil {
			err = r.follow(ctx)
		}
		if err = r.handleLogError(ctx, err); err != nil {
			return err
		}
	}
}

func (r *reader) has(p phase) bool {
	return slices.ContainsFunc(r.feeds, func(f *feed) bool { return f.phase == p })
}

// oldest returns the waiting table with the oldest stored position, or nil.
func (r *reader) oldest() (oldest *feed) {
	for _, f := range r.feeds {
		if f.phase != waiting || f.Position == "" {
			continue
		}
		// After a failover, different GTID sets can have the same coordinates. The reader's set must not claim more than any table has.
		if oldest == nil || f.from.before(oldest.from.coordinates) || f.from.coordinates == oldest.from.coordinates && r.isSubset(f.from.gtids, oldest.from.gtids) {
			oldest = f
		}
	}
	return oldest
}

func (r *reader) isSubset(gtids, of string) bool {
	if gtids == of || gtids == "" {
		return false
	}
	subset, err := logged.ParseGTIDSet(r.server.flavor(), gtids)
	superset, superErr := logged.ParseGTIDSet(r.server.flavor(), of)
	return err == nil && superErr == nil && superset.Contain(subset)
}

// seek opens the log at the oldest position of a waiting table, or at its end if all tables start from scratch.
func (r *reader) seek(ctx context.Context) (err error) {
	r.log.close()
	r.log, r.txn, r.gtids, r.ddl, r.snapshots = nil, nil, nil, lookahead{}, snapshots{}
	for _, f := range r.feeds {
		if f.phase == waiting && f.Position == "" { // the new place may be after the one at which the definition was read
			f.phase = unplaced
		}
	}
	var from position
	if f := r.oldest(); f != nil {
		from = f.from
	} else if from, err = r.server.currentPosition(ctx); err != nil {
		return err
	}
	if from.hasGTIDs && r.server.gtids {
		if r.gtids, err = logged.ParseGTIDSet(r.server.flavor(), from.gtids); err != nil {
			return fault.Wrap(fault.Corrupted, err, "the GTID set %q is invalid", from.gtids)
		}
	}
	r.prepared = slices.Clone(from.prepared)
	r.log, err = r.server.openLog(r.capture.serverID, from.coordinates, nil)
	return err
}

// follow reads events until a table has ended and no other table follows the log.
func (r *reader) follow(ctx context.Context) error {
	live := func() (n int) {
		for _, f := range r.feeds {
			if f.phase != ended {
				n++
			}
		}
		return n
	}
	for initial := live(); ; {
		r.capture.waiting.Store(int64(time.Since(r.capture.opened)))
		e, err := r.log.next(ctx)
		r.capture.waiting.Store(0)
		if err != nil {
			return err
		}
		if err = r.apply(ctx, e); err != nil {
			return err
		}
		if r.txn != nil || r.log.created == 0 {
			continue
		}
		if err = r.betweenTransactions(ctx); err != nil {
			return err
		}
		if !r.has(following) && live() < initial {
			return nil
		}
	}
}

// betweenTransactions does the work that needs a position: tables join, definitions are read, and snapshots advance.
func (r *reader) betweenTransactions(ctx context.Context) error {
	now := time.Now()
	for _, f := range r.feeds {
		var err error
		if f.phase == unplaced && now.After(f.retryAt) {
			err = r.place(ctx, f)
		}
		if err == nil && f.phase == waiting && f.from.file == r.log.at.file && f.stopIfReset(r.log.created) {
			err = r.endUnit(ctx)
		}
		if err == nil && f.phase == waiting && !r.log.at.before(f.from.coordinates) {
			err = r.join(ctx, f)
		}
		if err == nil && f.phase == following && f.state.Altered != nil && now.After(f.retryAt) && !r.log.at.before(f.awaited) {
			err = r.redefine(ctx, f)
		}
		if err != nil {
			return err
		}
	}
	if err := r.checkDefinition(ctx, now); err != nil {
		return err
	}
	return r.advanceSnapshots(ctx)
}

// join makes a table follow the log from the reader's place.
func (r *reader) join(ctx context.Context, f *feed) error {
	f.phase, f.dirty = following, f.dirty || f.State == "" || f.Position == ""
	f.intake.Follow()
	r.adoptPrepared(f)
	if f.state.Altered == nil && !f.matchesDefinition() {
		f.state.Altered, f.dirty = &alteration{}, true
	}
	if f.state.Altered == nil {
		r.bind(f)
	}
	if f.Position == "" && !f.changesOnly() {
		r.beginSnapshot(f)
	} else if f.state.Snapshot != nil {
		r.resetWindow()
	}
	return r.endUnit(ctx)
}

// bind prepares a table for its current definition.
func (r *reader) bind(f *feed) {
	d := f.state.Definition
	f.codec, f.tableMap = newCodec(r.server, f.upstream, d, f.CapturedTable), nil
	f.chunks = newChunker(r.server, f.upstream, d, f.Key, f.codec)
}

// endUnit commits everything since the last unit, with the reader's place as the position of all following tables.
func (r *reader) endUnit(ctx context.Context) error {
	for _, f := range r.feeds {
		if err := f.saveState(); err != nil {
			return err
		}
	}
	p := position{coordinates: r.log.at, server: r.server.identity(), created: r.log.created, prepared: r.prepared}
	if r.gtids != nil {
		p.gtids, p.hasGTIDs = r.gtids.String(), true
	}
	r.reported = r.log.at
	return r.to.Reached(ctx, p.String())
}

// handleTableError fails one table, unless the error concerns the whole capture.
func (r *reader) handleTableError(ctx context.Context, f *feed, err error) error {
	switch {
	case errors.Is(err, errLocked), isLockTimeout(err):
		f.retryAt = time.Now().Add(retryInterval)
		return nil
	case errors.Is(err, connect.ErrRestart), ctx.Err() != nil, connect.IsOutage(err):
		return err
	}
	f.fail(err)
	return r.endUnit(ctx)
}

// handleLogError returns nil if the reader can continue with the remaining tables.
func (r *reader) handleLogError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	r.endTransaction()
	const sameServerID = 4052 // MariaDB's code
	switch code, text := codeOf(err), err.Error(); {
	case code == sameServerID, strings.Contains(text, "same server_uuid/server_id"):
		return fault.Wrap(fault.Conflict, err, "another replica or reader uses server_id %d; choose another one with the option server_id", r.capture.serverID)
	case code != logged.ER_MASTER_FATAL_ERROR_READING_BINLOG:
		return r.server.explainDenied(ctx, err)
	}
	affected := slices.DeleteFunc(slices.Clone(r.feeds), func(f *feed) bool { return f.phase != following })
	if oldest := r.oldest(); len(affected) == 0 && oldest != nil {
		affected = append(affected, oldest)
	}
	if len(affected) == 0 {
		return explain(err, "cannot read the binary log")
	}
	for _, f := range affected {
		// In a log that was reset, the position is probably in the middle of an event. The server then reports a damaged or oversized event.
		if f.phase == waiting {
			created, probeErr := r.server.fileCreated(ctx, f.from.file)
			if probeErr == nil && f.stopIfReset(created) {
				continue
			}
		}
		f.fail(fault.Wrap(fault.NotFound, err, "the server cannot read its binary log after the table's position; remove the cause, or run ALTER TABLE %s RESYNC", f.Name))
	}
	return nil
}
