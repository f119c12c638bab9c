package txn

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// MaxBufferedBytes bounds the changes that a transaction buffers until COMMIT. Limits.TransactionBytes may be lower.
const MaxBufferedBytes = 64 << 20

type txStatus byte

// The letters are those of PostgreSQL's protocol.
const (
	txIdle   txStatus = 'I'
	txOpen   txStatus = 'T'
	txFailed txStatus = 'E'
)

// transaction is the state between BEGIN and COMMIT. All reads use the tick of the first one, with the buffered changes on top; see overlay.go and
// commit.go. CREATE and ALTER also commit; see catalog_change.go.
type transaction struct {
	status      txStatus
	tick        ids.Tick // the tick of all reads; 0 before the first
	mustSee     ids.Tick // if not 0, tick may be older than this tick, whose writes must be visible; see snapshot.go
	snapshots   snapshots
	readOnly    bool
	isolation   string
	chosenLevel bool               // the client has named the isolation level
	reads       *readSet           // tracked only in a serializable read-write transaction
	implicit    *implicit          // nil unless the transaction began without BEGIN
	compound    *compoundStatement // nil unless such a statement is running
	changes     *changeSet         // nil if no transaction is open
	pending     []Deferred
	bytes       int64
	savepoints  []savepoint
	created     []string  // the objects that CREATE has made, which ROLLBACK cannot remove
	flushed     bool      // CREATE or ALTER has committed changes, and the client has not been warned yet
	committing  bool      // the changes of an ended transaction are being applied; read-only mode was checked earlier
	constraints deferrals // SET CONSTRAINTS
	listening   []Subscription

	// See held_grants.go. The catalog bounds both.
	relations map[string]bool // the names that CREATE has given to new objects
	granted   map[string]bool // the relations on which DDL has committed a GRANT
}

func (tc *Controller) Execute(ctx context.Context, st *syntax.Transaction, out result.Output) (string, error) {
	switch st.Action {
	case syntax.Begin:
		if tc.tx.status == txFailed {
			return "", errAborted
		}
		if tc.tx.status != txIdle {
			return "BEGIN", out.Notice("25001", "there is already a transaction in progress")
		}
		tc.beginBlock(st.Modes)
		return "BEGIN", nil
	case syntax.Commit, syntax.Rollback:
		return tc.end(ctx, st, out)
	}
	return tc.savepoint(st, out)
}

func (tc *Controller) beginBlock(m syntax.TransactionModes) {
	tc.begin(m)
	tc.block = rand.Uint64() | 1
}

func (tc *Controller) begin(m syntax.TransactionModes) {
	tc.unlockRows(0)
	tc.tx = transaction{
		status: txOpen, readOnly: m.ReadOnly || tc.DefaultReadOnly && !m.ReadWrite, changes: &changeSet{},
		isolation: cmp.Or(m.Isolation, tc.DefaultIsolation), chosenLevel: m.Isolation != "",
	}
}

// end runs COMMIT or ROLLBACK. A failed transaction is always rolled back.
func (tc *Controller) end(ctx context.Context, st *syntax.Transaction, out result.Output) (string, error) {
	tx := tc.tx
	if tx.status == txIdle {
		if st.Chain {
			return "", fault.SQL(fault.Conflict, "25P01", "%s AND CHAIN can only be used in transaction blocks", st.Action)
		}
		tc.settings.EndSettings(st.Action == syntax.Commit)
		return string(st.Action), out.Notice("25P01", "there is no transaction in progress")
	}
	tc.tx = transaction{status: txIdle}
	commit := st.Action == syntax.Commit && tx.status == txOpen
	tag, err := "COMMIT", error(nil)
	if commit {
		err = tc.commitBlock(ctx, &tx, out)
	} else {
		tag, err = "ROLLBACK", cmp.Or(warnNotRolledBack(tx.created, "ROLLBACK", out), tc.warnStillWithheld(&tx, out))
	}
	tc.block = 0
	if tc.settings.EndSettings(commit && err == nil); err != nil {
		return "", err
	}
	if st.Chain { // only now, or the new transaction would defer the old one's changes again
		tc.beginBlock(syntax.TransactionModes{ReadOnly: tx.readOnly, ReadWrite: !tx.readOnly, Isolation: tx.isolation})
		tc.tx.chosenLevel = tx.chosenLevel
	}
	return tag, nil
}

func (tc *Controller) commitBlock(ctx context.Context, tx *transaction, out result.Output) error {
	tc.settings.EndLocalSettings() // a deferred DROP is authorized again, and SET LOCAL ROLE may have followed it
	if changes := accessChanges(tx.pending); len(changes) > 0 {
		if err := tc.session.WarnBeforeCommit(changes, out); err != nil {
			return err
		}
	}
	tc.releaseDefaults(tx)
	if err := tc.Outside(func() error { return tc.commitListening(ctx, tx) }); err != nil {
		return cmp.Or(warnNotRolledBack(tx.created, "a failed COMMIT", out), tc.warnStillWithheld(tx, out), err)
	}
	return nil
}

// commitListening is commitAll with LISTEN and UNLISTEN. Listening starts first, so that the session receives the transaction's own notifications.
func (tc *Controller) commitListening(ctx context.Context, tx *transaction) error {
	if len(tx.listening) == 0 {
		return tc.commitAll(ctx, tx)
	}
	over, err := tc.session.PrepareListen(ctx, tx.listening)
	if err == nil {
		err = tc.commitAll(ctx, tx)
	}
	over(err == nil)
	return err
}

// commitAll applies everything that a transaction has buffered. No transaction may be open.
func (tc *Controller) commitAll(ctx context.Context, tx *transaction) error {
	if to, sent := tc.outbox.take(); len(sent) > 0 { // from a compound statement, or from one that is still running
		tx.changes.notify(to, sent)
	}
	committed := !tx.changes.Empty()
	if !committed && tx.isolation == Serializable && tx.readsTwoSnapshots() { // only a commit of rows is validated
		tc.warn("the transaction's snapshot advanced between its reads, so they may not be serializable; receive jobs and acquire advisory locks before the first read")
	}
	if committed {
		if tx.isolation == Serializable && tx.reads == nil { // its writes must still break the claims of others
			tx.reads = newReadSet()
		}
		protected, err := tc.protectFirst(ctx, tx)
		if err != nil {
			return err
		}
		tick := tx.tick
		if tx.snapshots.first != 0 {
			tick, tx.changes.advanced = tx.snapshots.first, &tx.snapshots
		}
		if err = tc.writer.commitChanges(ctx, tx.changes, tick, tx.reads); err != nil && protected != "" {
			return explained(err, fmt.Sprintf("the transaction's changes of access to %q were committed before its rows, and remain", protected))
		} else if err != nil {
			return err
		}
	}
	for _, p := range joinAccess(tx.pending) {
		if err := tc.session.RunDeferred(ctx, p); err != nil && committed {
			return partlyCommitted(err, "the transaction's rows, if any, and its earlier changes were committed, but a DROP or a change of privileges has failed")
		} else if err != nil {
			return err
		}
		committed = true
	}
	return nil
}

// Abandon discards the transaction of a disconnected client.
func (tc *Controller) Abandon() {
	tc.tx, tc.block = transaction{status: txIdle}, 0
	tc.unlockRows(0)
}

// Fail marks an open transaction as failed. It keeps the changes before the last savepoint.
func (tc *Controller) Fail() {
	defer tc.ReleaseRows()
	tc.outbox.take()
	tc.committedEarly = false
	if tc.tx.implicit != nil {
		tc.tx = transaction{status: txIdle}
	}
	if tc.tx.status == txOpen {
		n := tc.tx.sealed()
		clear(tc.tx.pending[n:])
		tc.tx.status, tc.tx.pending = txFailed, tc.tx.pending[:n]
		if k := len(tc.tx.savepoints); k > 0 {
			tc.tx.changes.backTo(tc.tx.savepoints[k-1].changes)
		} else {
			tc.tx.changes = nil
		}
	}
}

// Writable rejects a write in a read-only transaction.
func (tc *Controller) Writable(what string) error {
	if tc.tx.readOnly || tc.DefaultReadOnly && tc.tx.status == txIdle && !tc.tx.committing {
		return fault.SQL(fault.Conflict, "25006", "cannot execute %s in a read-only transaction", what)
	}
	return nil
}

// reserve counts buffered bytes against the transaction's limit.
func (tc *Controller) reserve(size int) error {
	most := tc.engine.limits.buffered()
	if tc.tx.bytes += int64(size); tc.tx.bytes <= most {
		return nil
	}
	help := "commit more often, or use autocommit"
	if most < MaxBufferedBytes {
		help = "commit more often, use autocommit, or give the node more --memory"
	}
	return fault.SQL(fault.Exhausted, "53200", "the transaction's uncommitted changes exceed %d MiB; %s", most>>20, help)
}

var errAborted = fault.SQL(fault.Conflict, "25P02", "current transaction is aborted, commands ignored until end of transaction block")
