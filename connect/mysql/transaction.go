package mysql

import (
	"context"
	"slices"
	"strings"
	"time"

	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/google/uuid"

	"github.com/millrace/millrace/internal/fault"
)

const (
	// maxRetainedBytes bounds the changes that the reader remembers of one transaction, for snapshots and XA.
	maxRetainedBytes = 8 << 20
	// maxSavepoints bounds the savepoints of a transaction. Some frameworks create one for each statement; the oldest are forgotten.
	maxSavepoints = 10_000
	// mariadbPreparedXA is the flag in a GTID event that marks the changes of an XA transaction.
	mariadbPreparedXA = 64
)

// transaction is the group of events that the reader is in.
type transaction struct {
	addGTID    func(to logged.GTIDSet) logged.GTIDSet // returns nil for an anonymous transaction
	explicit   bool                                   // the group ends with a commit or rollback, and not with its only statement
	xa         bool
	xid        string // the digest of the XA ID, once it is known
	start      savepoint
	savepoints []savepoint
	tables     map[uint64]*mapping // by table ID

	retained      []retainedChange
	retainedBytes int
	incomplete    []*feed // tables for which retained does not have all changes
}

type retainedChange struct {
	feed *feed
	change
}

type savepoint struct {
	name     string
	rollback func() error
	retained int
}

func (t *transaction) markIncomplete(f *feed) {
	if !slices.Contains(t.incomplete, f) {
		t.incomplete = append(t.incomplete, f)
	}
}

// apply processes one event.
func (r *reader) apply(ctx context.Context, e event) error {
	switch {
	case e.beginsTransaction():
		return r.begin(e)
	case e.isQuery():
		return r.applyQuery(ctx, e)
	case isRows(e.EventType):
		return r.applyRows(ctx, e)
	}
	switch e.EventType {
	case replication.TABLE_MAP_EVENT:
		return r.applyTableMap(e)
	case replication.XID_EVENT:
		return r.commit(ctx, e)
	case replication.XA_PREPARE_LOG_EVENT:
		return r.prepareXA(ctx, e)
	case replication.TRANSACTION_PAYLOAD_EVENT:
		return unpack(e, func(inner event) error { return r.apply(ctx, inner) })
	case replication.FORMAT_DESCRIPTION_EVENT:
		return r.abandon()
	case replication.PREVIOUS_GTIDS_EVENT:
		return r.adoptGTIDs(e)
	case replication.INCIDENT_EVENT:
		for _, f := range r.feeds {
			if f.phase == following {
				f.stop("the server reported that changes are missing from its binary log before %s", r.log.at)
			}
		}
		return r.commit(ctx, e)
	case replication.HEARTBEAT_EVENT:
		if r.txn != nil || r.log.created == 0 {
			return nil
		}
		r.to.Behind(0)
		if r.reported != r.log.at { // otherwise the position's file could be purged while the server is idle
			return r.endUnit(ctx)
		}
	}
	return nil
}

// adoptGTIDs takes the GTID set from the start of a file, which lets a capture fail over after gtid_mode was turned on.
func (r *reader) adoptGTIDs(e event) error {
	if r.gtids != nil || !r.server.gtids {
		return nil
	}
	gtids, err := logged.DecodeMysqlGTIDSet(e.body())
	if err != nil {
		return fault.Wrap(fault.Corrupted, err, "cannot decode the GTIDs at the start of %s", r.log.at.file)
	}
	r.gtids = gtids
	return nil
}

// current returns the transaction, and starts one if necessary.
func (r *reader) current() *transaction {
	if r.txn == nil {
		r.txn = &transaction{start: savepoint{rollback: r.to.Savepoint()}}
	}
	return r.txn
}

// abandon discards a transaction without an end, which a crash of the server can leave in the log.
func (r *reader) abandon() error {
	t := r.txn
	if t == nil {
		return nil
	}
	r.endTransaction()
	return t.rollbackTo(t.start)
}

func (t *transaction) rollbackTo(s savepoint) error {
	t.retained = t.retained[:s.retained]
	return s.rollback()
}

func (r *reader) begin(e event) error {
	decoded, err := r.log.parse(e)
	if err != nil {
		return err
	}
	if err = r.abandon(); err != nil {
		return err
	}
	t := r.current()
	if tagged, ok := decoded.(*replication.GtidTaggedLogEvent); ok {
		decoded = &tagged.GTIDEvent
	}
	switch g := decoded.(type) {
	case *replication.MariadbGTIDEvent:
		t.explicit, t.xa = !g.IsStandalone(), g.Flags&mariadbPreparedXA != 0
		t.addGTID = func(to logged.GTIDSet) logged.GTIDSet {
			to.(*logged.MariadbGTIDSet).Sets[g.GTID.DomainID] = &g.GTID
			return to
		}
	case *replication.GTIDEvent:
		t.addGTID = func(to logged.GTIDSet) logged.GTIDSet {
			source, err := uuid.FromBytes(g.SID)
			if err != nil || g.GNO == 0 { // after an anonymous transaction, GTIDs no longer identify the place
				return nil
			}
			to.(*logged.MysqlGTIDSet).AddGTIDWithTag(source, g.Tag, g.GNO)
			return to
		}
	}
	return r.skipReplayed(func() logged.GTIDSet {
		empty, _ := logged.ParseGTIDSet(r.server.flavor(), "") // cannot fail
		return t.addGTID(empty)
	})
}

// commit ends the transaction and its unit.
func (r *reader) commit(ctx context.Context, e event) error {
	t := r.current()
	if r.endTransaction(); t.addGTID != nil && r.gtids != nil {
		r.gtids = t.addGTID(r.gtids)
	}
	r.noteCommit(t)
	r.to.Behind(max(0, time.Since(time.Unix(int64(e.Timestamp)+1, 0)))) // the log has whole seconds
	return r.endUnit(ctx)
}

// emit sends changes of the current transaction.
func (r *reader) emit(ctx context.Context, f *feed, changes []change) error {
	if t := r.current(); t.xa || f.state.Snapshot != nil {
		for _, c := range changes {
			if !t.xa {
				c.Value = nil // a snapshot needs only the key
			}
			if t.retainedBytes += len(c.Key) + len(c.Value) + 80; t.retainedBytes > maxRetainedBytes {
				t.markIncomplete(f)
				break
			}
			t.retained = append(t.retained, retainedChange{f, c})
		}
	}
	return f.send(ctx, changes)
}

// invalidate schedules a new snapshot because of the current transaction. For XA, that has to wait until the transaction commits.
func (r *reader) invalidate(f *feed, reason string) {
	if t := r.current(); t.xa && f.phase == following {
		t.markIncomplete(f)
	} else {
		f.invalidate(reason)
	}
}

// applyQuery handles transaction control, and passes other statements on.
func (r *reader) applyQuery(ctx context.Context, e event) error {
	q, err := r.server.decodeQuery(ctx, r.log, e)
	if err != nil {
		return err
	}
	t, rest := r.current(), q.tokens
	switch rest.next().word() {
	case "BEGIN":
		t.explicit = true
		return nil
	case "COMMIT":
		return r.commit(ctx, e)
	case "SAVEPOINT":
		if len(t.savepoints) == maxSavepoints {
			t.savepoints = slices.Delete(t.savepoints, 0, maxSavepoints/2)
		}
		t.savepoints = append(t.savepoints, savepoint{rest.next().text, r.to.Savepoint(), len(t.retained)})
		return nil
	case "ROLLBACK":
		// The servers log rolled-back changes if the transaction also created a temporary table or wrote to a table without transactions.
		if rest.skip("TO") {
			return r.rollbackToSavepoint(rest.next().text)
		}
		if err = t.rollbackTo(t.start); err != nil {
			return err
		}
		return r.commit(ctx, e)
	case "XA":
		return r.applyXA(ctx, e, rest)
	}
	if err = r.applyStatement(ctx, e, q); err != nil || t.explicit {
		return err
	}
	return r.commit(ctx, e)
}

func (r *reader) rollbackToSavepoint(name string) error {
	t := r.txn
	for i, s := range slices.Backward(t.savepoints) {
		if strings.EqualFold(s.name, name) {
			t.savepoints = t.savepoints[:i+1]
			return t.rollbackTo(s)
		}
	}
	for _, f := range r.feeds {
		r.invalidate(f, "a transaction was rolled back to an unknown savepoint")
	}
	return nil
}
