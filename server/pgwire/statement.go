package pgwire

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// parseText splits a text into statements. runs is State.Parse's.
func (c *conn) parseText(text string, runs bool) (_ []syntax.Statement, err error) {
	if limit := c.srv.cfg.MaxStatementBytes; len(text) > limit {
		return nil, fault.SQL(fault.TooLarge, "54000", "the statement has %d bytes, but the limit is %d (--max-statement)", len(text), limit)
	}
	c.text = len(text)
	ended := c.sess.Began(nil)
	defer func() { ended(err) }()
	return c.sess.Parse(text, runs, func(name, left string) {
		c.notice("NOTICE", "42622", fmt.Sprintf("identifier %q will be truncated to %q", name, left))
	})
}

// prepared is a statement with what is known of it before it runs.
type prepared struct {
	st     syntax.Statement // nil: the empty statement
	params []uint32         // types of the parameters
	cols   []column         // nil: it gives no rows
	size   int64            // of its text, bytes

	given   []uint32 // types that the client declared
	version any      // of the catalog that it was checked with

	description *pgproto3.RowDescription // of cols, cached because libpq asks for it with each execution; may be nil
	describedAs formats
	result      resultColumns // of the last execution
}

// prepare checks a statement. given are the types that the client declared; 0 leaves one open.
func (c *conn) prepare(ctx context.Context, st syntax.Statement, given []uint32) (*prepared, error) {
	p := &prepared{st: st, given: given, version: c.sess.CatalogVersion()}
	switch st := st.(type) {
	case nil:
		return p, nil
	case *syntax.Fetch:
		if cur := c.cursors[st.Cursor]; cur != nil && !st.Move {
			p.cols = cur.cols
		}
		return p, nil
	case *syntax.ExecutePrepared:
		inner, err := c.named(st.Name)
		if err != nil {
			return nil, err
		}
		p.cols = inner.cols
		return p, nil
	case *syntax.DeclareCursor:
		inner, err := c.prepare(ctx, st.Query, given)
		if err != nil {
			return nil, err
		}
		if inner.cols == nil {
			return nil, fault.SQL(fault.Invalid, "42601", "a cursor requires a query that returns rows")
		}
		p.params = inner.params
		return p, nil
	case *syntax.PrepareStatement, *syntax.Copy, *syntax.CloseCursor, *syntax.Deallocate, *syntax.Discard:
		return p, nil
	}
	types := make([]record.Type, len(given))
	for i, oid := range given {
		types[i] = typeOf(oid)
	}
	d, err := c.sess.Describe(ctx, st, types)
	if err != nil {
		return nil, err
	}
	p.params = make([]uint32, len(d.Params))
	for i, f := range d.Params {
		if p.params[i], _ = pgcatalog.TypeOf(f); i < len(given) && given[i] != 0 && given[i] != pgtype.UnknownOID {
			p.params[i] = given[i]
		}
	}
	if d.Output != nil {
		p.cols = columnsOf(d.Output, c.sess.Locale())
		setOrigins(p.cols, d.Origins)
	}
	return p, nil
}

// recheck checks a prepared statement again once the catalog has changed. What the client was told of its columns must still hold,
// or it would read their values as those of other columns; the error is the one at which drivers prepare the statement anew.
func (c *conn) recheck(ctx context.Context, p *prepared) error {
	version := c.sess.CatalogVersion()
	if p.st == nil || p.version == version || c.sess.Status() == 'E' {
		return nil
	}
	switch p.st.(type) {
	case *syntax.ExecutePrepared, *syntax.Fetch:
		return nil // these are checked where they come from
	}
	again, err := c.prepare(ctx, p.st, p.given)
	if err != nil {
		return cause(ctx, err)
	}
	if !sameColumns(p.cols, again.cols) {
		return errOtherColumns
	}
	p.cols, p.version, p.description, p.result = again.cols, version, nil, resultColumns{}
	return nil
}

func (c *conn) named(name string) (*prepared, error) {
	p := c.statements[name]
	if p == nil {
		return nil, fault.SQL(fault.NotFound, "26000", "prepared statement %q does not exist", name)
	}
	return p, nil
}

// binding is a statement with the values of its parameters and the formats of its result.
type binding struct {
	*prepared
	args    []record.Value
	formats formats
}

// bound returns the statement with its values in place.
func (b *binding) bound() syntax.Statement {
	if len(b.args) == 0 {
		return b.st
	}
	return compile.WithValues(b.st, b.args)
}

// run runs a statement to its end and returns its tag. tell says whether the client is to be told the columns.
func (c *conn) run(ctx context.Context, b *binding, tell bool) (string, error) {
	if c.sess.Status() == 'E' {
		if _, ends := b.st.(*syntax.Transaction); !ends {
			return "", fault.SQL(fault.Conflict, "25P02", "current transaction is aborted, commands ignored until end of transaction block")
		}
	}
	if named, ok := b.st.(*syntax.ExecutePrepared); ok {
		return c.executeNamed(ctx, named, b.formats, tell)
	}
	b, err := c.explained(ctx, b)
	if err != nil {
		return "", err
	}
	if runsItself(b.st) {
		ctx, cancel := context.WithCancel(ctx) // the caller's context outlives the statement
		defer cancel()
		return c.timed(b.st, func() (string, error) { return c.runOwn(ctx, b, tell) })
	}
	_, streams := b.st.(*syntax.Subscribe)
	out := &wireOutput{c: c, formats: b.formats, tell: tell, told: b.cols, last: &b.result, locale: c.sess.Locale(), streams: streams}
	if mayChange(b.st) {
		c.changes++
	}
	c.watch()
	tag, err := c.sess.Execute(ctx, b.bound(), out)
	c.unwatch()
	if err != nil {
		return "", cause(ctx, err)
	}
	if t, ok := b.st.(*syntax.Transaction); ok && (t.Action == syntax.Commit || t.Action == syntax.Rollback) {
		c.closePortals()
	}
	return tag, nil
}

// runsItself tells whether a statement is the protocol's rather than the session's.
func runsItself(st syntax.Statement) bool {
	switch st.(type) {
	case *syntax.Copy, *syntax.DeclareCursor, *syntax.Fetch, *syntax.CloseCursor, *syntax.PrepareStatement, *syntax.Deallocate, *syntax.Discard:
		return true
	}
	return false
}

// runOwn runs a statement for which runsItself is true.
func (c *conn) runOwn(ctx context.Context, b *binding, tell bool) (string, error) {
	switch st := b.st.(type) {
	case *syntax.Copy:
		now, err := parser.Current(st, c.sess.Meaning()) // a statement before it may have set search_path
		if err != nil {
			return "", err
		}
		return c.runCopy(ctx, now.(*syntax.Copy))
	case *syntax.DeclareCursor:
		return c.declare(ctx, st, b)
	case *syntax.Fetch:
		return c.fetch(ctx, st, b.formats, tell)
	case *syntax.CloseCursor:
		return c.closeCursor(st)
	case *syntax.PrepareStatement:
		return c.prepareNamed(ctx, st)
	case *syntax.Deallocate:
		return c.deallocate(st)
	}
	return c.discard(ctx, b.st.(*syntax.Discard))
}

// timed lets the session know how long a statement took that it doesn't run as a whole. Subscriptions take as long as their clients
// like, so what reads one isn't timed.
func (c *conn) timed(st syntax.Statement, run func() (string, error)) (tag string, err error) {
	of := st
	switch st := st.(type) {
	case *syntax.Copy:
		of = st.Query
	case *syntax.Fetch:
		if p := c.cursors[st.Cursor]; p != nil {
			of = p.st
		}
	}
	if _, endless := of.(*syntax.Subscribe); endless {
		return run()
	}
	ended := c.sess.Began(st)
	defer func() { ended(err) }()
	return run()
}

// wireOutput sends rows as they come.
type wireOutput struct {
	c       *conn
	formats formats
	tell    bool
	told    []column // what the client knows of the columns; nil: nothing yet
	locale  *record.Locale
	streams bool // each piece is sent at once
	cols    []column
	origins []plan.Origin
	last    *resultColumns // may be nil
}

// resultColumns holds the columns that were derived from a plan's schema. The executions of a cached plan share that schema, which is immutable.
type resultColumns struct {
	schema record.Schema
	cols   []column
}

func (r *resultColumns) derivedFrom(s record.Schema) bool {
	return len(s) > 0 && len(r.schema) == len(s) && &r.schema[0] == &s[0]
}

// Origins implements Originated.
func (o *wireOutput) Origins(list []plan.Origin) { o.origins = list }

// Schema implements Output.
func (o *wireOutput) Schema(s record.Schema) error {
	reusable := o.last != nil && !o.tell && o.locale == nil // SET can change a locale
	if reusable && o.last.derivedFrom(s) {
		o.cols = o.last.cols
		return o.lost()
	}
	var err error
	if o.cols, err = asTold(o.told, columnsOf(s, o.locale)); err != nil {
		return err
	}
	if reusable {
		*o.last = resultColumns{s, o.cols}
	}
	setOrigins(o.cols, o.origins)
	if o.tell {
		o.c.send(rowDescription(o.cols, o.formats))
	}
	return o.lost()
}

// Rows implements Output.
func (o *wireOutput) Rows(d *record.Delta) error {
	for i := range d.N {
		for range d.Weight(i) {
			var err error
			if o.c.out, err = appendRow(o.c.out, o.cols, d, i, o.formats); err != nil {
				return err
			}
			o.c.flushFull()
		}
		if err := o.lost(); err != nil {
			return err
		}
	}
	if o.streams {
		o.c.flush()
	}
	return o.lost()
}

// Progress implements Output.
func (o *wireOutput) Progress(ids.Tick) error {
	o.c.flush()
	return o.lost()
}

// Notice implements Output.
func (o *wireOutput) Notice(sqlState, message string) error {
	o.c.notice(severityOf(sqlState), sqlState, message)
	return o.lost()
}

func (o *wireOutput) lost() error {
	if o.c.outErr != nil {
		return errGone
	}
	return nil
}

// simpleQuery runs the statements of one text. The first error ends it, and takes back what was done in the same transaction.
func (c *conn) simpleQuery(text string) {
	c.closePortal("")
	delete(c.statements, "")
	ctx := c.beginStep()
	defer c.setRunning(nil)
	statements, err := c.parseText(text, true)
	if err != nil {
		c.fail(err)
		return
	}
	if len(statements) == 0 {
		c.send(emptyQuery)
		return
	}
	for i, st := range statements {
		if _, sets := st.(*syntax.Set); i < len(statements)-1 && (sets || c.changesRows(st)) {
			c.sess.Followed()
		}
		tag, err := c.run(ctx, &binding{prepared: &prepared{st: st}}, true)
		if err != nil {
			c.fail(err)
			return
		}
		c.commandComplete(tag)
	}
	c.settle(ctx)
}

// settle ends the transaction that statements have been without a BEGIN.
func (c *conn) settle(ctx context.Context) {
	if err := c.sess.Settle(ctx); err != nil {
		c.fail(cause(ctx, err))
	}
}

// mayChange tells whether a query may give other rows after a statement, in the same transaction.
func mayChange(st syntax.Statement) bool {
	switch st := st.(type) {
	case *syntax.Select, *syntax.Show, *syntax.Set, *syntax.Trace:
		return false
	case *syntax.Transaction:
		return st.Action != syntax.Savepoint && st.Action != syntax.Release
	}
	return true
}

func (c *conn) changesRows(st syntax.Statement) bool {
	switch st := st.(type) {
	case *syntax.Insert, *syntax.Update, *syntax.Delete, *syntax.Truncate, *syntax.Merge, *syntax.WithChanges, *syntax.Notify, *syntax.ReportJobs:
		return true
	case *syntax.ExecutePrepared:
		p := c.statements[st.Name]
		if p == nil {
			return false
		}
		_, again := p.st.(*syntax.ExecutePrepared)
		return !again && c.changesRows(p.st)
	}
	return false
}
