package txn

import (
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/plancache"
	"github.com/millrace/millrace/sql/syntax"
)

// A repeated SELECT, UPDATE or DELETE of one row by key runs directly from its template, with a reading.Lookup that the session has compiled once.
// That is only a first attempt. It has no effect unless it succeeds, so after any obstacle the statement is planned, and the general path retries
// or reports the error.

// maxCompiled bounds the templates that a session keeps compiled.
const maxCompiled = 96

// compiledStatements holds a session's compiled statements.
type compiledStatements struct {
	index uint64                                     // of the catalog for which they were compiled
	of    map[*plancache.Template]*compiledStatement // nil for a template of another kind of statement
}

// compiledStatement is a statement by key that needs no planning. The plan of its template has samples in place of the parameters, and must never run.
type compiledStatement struct {
	template *plancache.Template
	key      keyAccess
	lookup   *reading.Lookup
	change   *changeStatement // is copied for each execution; nil for a query
}

// templateOf returns the template of a statement with parameters, or nil. It checks the catalog and the privileges, and audits the reads. It
// leaves reporting a denial to planning.
func (rd *Reader) templateOf(ctx context.Context, st syntax.Statement) *plancache.Template {
	if syntax.BoundOf(st) == nil {
		return nil
	}
	t, _ := resolve.Plan(ctx, rd.names, func(c sql.Catalog) (*plancache.Template, error) { return rd.engine.statements.TemplateOf(st, c), nil })
	return t
}

// compiledFor returns the compiled form of a statement with parameters, or nil. The caller must pass it to release.
func (rd *Reader) compiledFor(ctx context.Context, st syntax.Statement) *compiledStatement {
	t := rd.templateOf(ctx, st) // on every execution, because of its checks
	if t == nil {
		return nil
	}
	index := rd.catalog.Snapshot().State.Index // another table's foreign key changes the rules, but not the template
	s, known := rd.compiled.of[t]
	if known && rd.compiled.index == index {
		return s
	}
	if rd.compiled.of == nil || rd.compiled.index != index || len(rd.compiled.of) == maxCompiled {
		rd.compiled = compiledStatements{index, map[*plancache.Template]*compiledStatement{}}
	}
	s = rd.compile(t)
	rd.compiled.of[t] = s
	return s
}

// compile returns nil unless a template's statement reads one row, and can use a confirmed snapshot.
func (rd *Reader) compile(t *plancache.Template) *compiledStatement {
	s := &compiledStatement{template: t}
	if t.Change() == nil {
		s.key = rd.queryAccess(t.Plan(), true)
	} else if s.change = newChangeStatement(rd.writer, t.Change()); s.change.prepare() == nil {
		s.key = s.change.keyAccess()
	}
	if !s.key.confirmable {
		return nil
	}
	if s.lookup = reading.CompileLookup(rd.catalog.Snapshot(), t.Plan(), t.Parameter); s.lookup == nil {
		return nil
	}
	return s
}

// release ends an execution, whose row must no longer be used.
func (rd *Reader) release(s *compiledStatement) {
	if !s.lookup.Release() {
		delete(rd.compiled.of, s.template)
	}
}

// readCompiled returns the snapshot and the result of the statement's lookup, which is nil if it has no row. If the snapshot is nil, the statement must
// be planned, and err may say why.
func (rd *Reader) readCompiled(ctx context.Context, s *compiledStatement, st syntax.Statement, purpose readPurpose) (*reading.Snapshot, *record.Delta, error) {
	snap, err := rd.chooseSnapshot(ctx, snapshotRequest{purpose: purpose, key: s.key})
	if snap == nil {
		return nil, nil, err
	}
	values := syntax.ValuesOf(st)
	row, err := rd.engine.gateway.RunLookup(ctx, s.lookup, s.template.FirstKey(values), values, snap)
	if err != nil {
		return nil, nil, err
	}
	return snap, row, nil
}

// queryCompiled runs a query outside a transaction. If the tag is empty, nothing has been sent, and err is as in readCompiled.
func (rd *Reader) queryCompiled(ctx context.Context, st *syntax.Select, out result.Output) (tag string, err error) {
	s := rd.compiledFor(ctx, st)
	if s == nil {
		return "", nil
	}
	defer rd.release(s)
	snap, row, err := rd.readCompiled(ctx, s, st, forClient)
	if snap == nil {
		return "", err
	}
	p := s.template.Plan()
	rd.Seen, tag = max(rd.Seen, snap.Tick), "SELECT 0"
	result.SendOrigins(out, p.Origins)
	if err = out.Schema(p.Output); err == nil && row != nil {
		tag, err = "SELECT 1", out.Rows(reading.Scaled(p.Output, row))
	}
	if err == nil {
		err = new(IncompleteWarning).check(rd.catalog.Snapshot(), p, out)
	}
	return tag, err
}

// changeCompiled runs an UPDATE or DELETE. If both results are nil, nothing has happened, and the statement must be planned.
func (wr *Writer) changeCompiled(ctx context.Context, st syntax.Statement, memory *reading.Holding) (*changeStatement, error) {
	rd := wr.reader
	if _, inserts := st.(*syntax.Insert); inserts || rd.changed.hot() { // the attempt would probably fail
		return nil, nil
	}
	s := rd.compiledFor(ctx, st)
	if s == nil {
		return nil, nil
	}
	defer rd.release(s)
	c := new(*s.change)
	if wr.tc.Writable(string(c.ch.Kind)) != nil || wr.auth.CheckNotInternal(ctx, c.ch.Table.Name) != nil {
		return nil, nil
	}
	if waited, err := wr.awaitTable(ctx, c.ch.Table.Stream.Id); waited || err != nil {
		return nil, err
	}
	ctx, cancel := retry.WithinDeadline(ctx, wr.engine.limits.StatementTimeout)
	defer cancel()
	c.returned.memory, c.scratch = memory, c.scratch[:0]
	purpose, finish := forCommit, c.commitRow
	if wr.tc.tx.status == txOpen {
		purpose, finish = forStatement, c.bufferRow
	}
	snap, row, _ := rd.readCompiled(ctx, s, st, purpose)
	switch {
	case snap == nil:
		return nil, nil
	case row == nil:
		row = record.NewDelta(c.ch.Plan.Output, 0)
	case memory.Add(row.Bytes()) != nil:
		return nil, nil
	}
	if done, err := finish(ctx, snap, row); !done {
		return nil, err
	}
	rd.changed.endStatement()
	return c, nil
}

// commitRow commits the change of a row outside a transaction.
func (c *changeStatement) commitRow(ctx context.Context, snap *reading.Snapshot, row *record.Delta) (done bool, err error) {
	writes, err := c.changes(ctx, snap, row)
	if err != nil {
		return false, nil
	}
	conflict, err := c.commit(ctx, writes, snap.Tick)
	if errors.Is(err, errOtherRules) {
		return false, nil
	}
	return err == nil && !conflict, err
}

// bufferRow adds the change of a row to the open transaction.
func (c *changeStatement) bufferRow(ctx context.Context, snap *reading.Snapshot, row *record.Delta) (done bool, err error) {
	c.own = &ownWrites{of: c.wr.tc.tx.changes.of(c.ch.Table.ID)}
	writes, err := c.changes(ctx, snap, row)
	if !c.confirms(writes, err) {
		return false, nil
	}
	err = c.buffer(ctx, snap, writes)
	return err == nil, err
}
