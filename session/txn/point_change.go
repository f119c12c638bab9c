package txn

import (
	"context"
	"errors"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/plancache"
	"github.com/millrace/millrace/sql/syntax"
)

// An UPDATE or DELETE of one row by primary key runs directly from its template, with expressions and checks that the session has compiled once.
// That is only a first attempt. It has no effect unless it succeeds, so after any obstacle the statement is planned, and the general path retries
// or reports the error.

// maxPointChanges bounds the templates that a session keeps compiled.
const maxPointChanges = 32

// pointChanges holds a session's compiled changes.
type pointChanges struct {
	index uint64                               // of the catalog for which they were compiled
	of    map[*plancache.Template]*pointChange // nil for a template of another kind of change
}

// pointChange is a compiled UPDATE or DELETE.
type pointChange struct {
	// prepared is copied for each execution. Its plan has samples in place of the parameters, and must never run.
	prepared *changer
	lookup   *reading.CompiledLookup
}

// templateOf returns the template of a statement with parameters, or nil. It checks the catalog and the privileges, and leaves reporting a denial
// to planning.
func (wr *Writer) templateOf(ctx context.Context, st syntax.Statement) *plancache.Template {
	if syntax.BoundOf(st) == nil || wr.catalog.Policy().AuditsReads() { // a statement that is planned after all would be audited twice
		return nil
	}
	t, _ := resolve.Plan(ctx, wr.names, func(c sql.Catalog) (*plancache.Template, error) { return wr.engine.statements.TemplateOf(st, c), nil })
	return t
}

// pointChangeOf returns the compiled form of a template, or nil.
func (wr *Writer) pointChangeOf(t *plancache.Template) *pointChange {
	index := wr.catalog.Snapshot().State.Index // another table's foreign key changes the rules, but not the template
	p, known := wr.points.of[t]
	if known && wr.points.index == index {
		return p
	}
	if wr.points.of == nil || wr.points.index != index || len(wr.points.of) == maxPointChanges {
		wr.points = pointChanges{index, map[*plancache.Template]*pointChange{}}
	}
	p = wr.compilePointChange(t)
	wr.points.of[t] = p
	return p
}

func (wr *Writer) compilePointChange(t *plancache.Template) *pointChange {
	c := newChanger(wr, t.Change())
	if c.prepare() != nil || !c.isSingleRow() {
		return nil
	}
	lookup := reading.CompileLookup(c.ch.Plan, c.ch.Table, t.Parameter)
	if lookup == nil {
		return nil
	}
	return &pointChange{c, lookup}
}

// changePoint runs a statement as a pointChange. If both results are nil, nothing has happened, and the statement must be planned.
func (wr *Writer) changePoint(ctx context.Context, st syntax.Statement, memory *reading.Holding) (*changer, error) {
	if _, inserts := st.(*syntax.Insert); inserts || wr.reader.changed.hot() { // the attempt would probably fail
		return nil, nil
	}
	t := wr.templateOf(ctx, st)
	if t == nil {
		return nil, nil
	}
	p := wr.pointChangeOf(t)
	if p == nil || wr.tc.Writable(string(t.Change().Kind)) != nil || wr.auth.CheckNotInternal(ctx, t.Change().Table.Name) != nil {
		return nil, nil
	}
	defer func() {
		if !p.lookup.Release() {
			delete(wr.points.of, t)
		}
	}()
	ctx, cancel := retry.WithinDeadline(ctx, wr.engine.limits.StatementTimeout)
	defer cancel()
	c := new(*p.prepared)
	c.returned.memory, c.scratch = memory, c.scratch[:0]
	layout, finish := c.autocommitLayout, c.commitPoint
	if wr.tc.tx.status == txOpen {
		layout, finish = c.transactionLayout, c.bufferPoint
	}
	l := layout(ctx)
	if l == nil {
		return nil, nil
	}
	values := syntax.ValuesOf(st)
	row, ok := wr.engine.gateway.RunLookup(ctx, p.lookup, t.FirstKey(values), values, l)
	if !ok {
		return nil, nil
	}
	if row == nil {
		row = record.NewDelta(c.ch.Plan.Output, 0)
	} else if memory.Add(row.Bytes()) != nil {
		return nil, nil
	}
	if done, err := finish(ctx, l, row); !done {
		return nil, err
	}
	wr.reader.changed.endStatement()
	return c, nil
}

// commitPoint commits the change of a row outside a transaction.
func (c *changer) commitPoint(ctx context.Context, l *reading.Layout, row *record.Delta) (done bool, err error) {
	writes, err := c.changes(ctx, l, row)
	if err != nil {
		return false, nil
	}
	conflict, err := c.commit(ctx, writes, l.Tick)
	if errors.Is(err, errOtherRules) {
		return false, nil
	}
	return err == nil && !conflict, err
}

// bufferPoint adds the change of a row to the open transaction.
func (c *changer) bufferPoint(ctx context.Context, l *reading.Layout, row *record.Delta) (done bool, err error) {
	c.own = &ownWrites{of: c.wr.tc.tx.changes.of(c.ch.Table.ID)}
	writes, err := c.changes(ctx, l, row)
	if !c.confirms(writes, err) {
		return false, nil
	}
	err = c.buffer(ctx, l, writes)
	return err == nil, err
}
