package mysql

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Every table's definition is compared with the server's dictionary once in checkCycle, but no more than one table in minCheckInterval.
const (
	checkCycle       = 5 * time.Second
	minCheckInterval = 200 * time.Millisecond
)

// alteration accumulates the DDL statements since a table's definition was read.
type alteration struct {
	Statements int      `json:"statements,omitempty"`
	Modified   []string `json:"modified,omitempty"` // captured columns that were redefined
	Added      []string `json:"added,omitempty"`    // see clauses
	Filled     []string `json:"filled,omitempty"`
}

// noteAlteration marks a table's definition as outdated.
func (r *reader) noteAlteration(f *feed, c clauses) *alteration {
	if f.state.Altered == nil {
		f.state.Altered = &alteration{}
	}
	a := f.state.Altered
	a.Statements++
	a.Added, a.Filled = append(a.Added, c.added...), append(a.Filled, c.filled...)
	f.codec, f.chunks, f.dirty = nil, nil, true
	r.snapshots.discard(f)
	return a
}

// alter handles an ALTER TABLE. Comparing definitions cannot reveal that a column was replaced by another one of the same name, so the clauses matter too.
func (r *reader) alter(f *feed, c clauses) {
	for _, name := range c.dropped {
		if containsFold(f.state.Captured, name) {
			f.stop("column %s of table %s was dropped upstream; %s", quote(name), f.upstream, f.howToDrop(name))
			return
		}
	}
	for _, names := range c.renamed {
		if containsFold(f.state.Captured, names[0]) {
			f.stop("column %s of table %s was renamed to %s upstream; run ALTER TABLE %s RENAME COLUMN %s TO %s in Millrace",
				quote(names[0]), f.upstream, quote(names[1]), f.Name, identifier(names[0]), identifier(names[1]))
			return
		}
		c.filled = append(c.filled, names[1])
	}
	a := r.noteAlteration(f, c)
	for _, name := range f.state.Captured {
		if !containsFold(c.modified, name) && !slices.Contains(c.modified, "") {
			continue
		}
		if was := f.state.Definition.column(name); was == nil || was.hasUncertainLabels() || slices.Contains(a.Modified, name) {
			f.invalidate(fmt.Sprintf("column %s was redefined, and its previous definition is not known exactly", quote(name)))
		} else {
			a.Modified = append(a.Modified, name)
		}
	}
	if c.rewrite != "" {
		f.invalidate(c.rewrite)
	}
}

// identifier quotes the name of a Millrace column.
func identifier(name string) string {
	return `"` + strings.ReplaceAll(strings.ToLower(name), `"`, `""`) + `"`
}

func (f *feed) howToDrop(column string) string {
	if containsFold(f.Key, column) {
		return "it is part of the primary key, so drop table " + f.Name + " in Millrace and create it again"
	}
	return fmt.Sprintf("run ALTER TABLE %s DROP COLUMN %s in Millrace", f.Name, identifier(column))
}

// matchesDefinition reports whether the stored state fits the Millrace table, which the user may have altered.
func (f *feed) matchesDefinition() bool {
	return slices.Equal(f.state.Captured, columnNames(f.Columns)) && f.unfit(f.state.Definition) == nil
}

// unfit returns the reason why the Millrace table cannot receive the rows of a definition.
func (f *feed) unfit(d *definition) error {
	for _, c := range f.Columns {
		switch o := d.column(c.Name); {
		case o == nil || o.Virtual:
			return fault.New(fault.Invalid, "table %s has no stored column %s; add it upstream, or %s", f.upstream, quote(c.Name), f.howToDrop(c.Name))
		case !o.convertsTo(c):
			remedy := f.howToDrop(c.Name)
			if !containsFold(f.Key, c.Name) {
				remedy += fmt.Sprintf(", and then ALTER TABLE %s ADD COLUMN %s %s", f.Name, identifier(c.Name), o.field().TypeName())
			}
			return fault.New(fault.Invalid, "column %s of table %s is %s upstream, which %s cannot hold; %s", quote(c.Name), f.upstream, o.typeText(), c.TypeName(), remedy)
		}
	}
	if d.index(f.Key) == nil {
		return fault.New(fault.Invalid, "table %s no longer has a unique index on exactly (%s) with NOT NULL columns; add one upstream, or drop table %s in Millrace and create it again",
			f.upstream, quoteAll(f.Key), f.Name)
	}
	return nil
}

// place reads the definition of a table that starts from scratch. The table joins where that definition is valid.
func (r *reader) place(ctx context.Context, f *feed) error {
	d, end, err := r.server.define(ctx, f.upstream)
	if err == nil {
		err = f.fit(ctx, d)
	}
	if err != nil {
		return r.handleTableError(ctx, f, err)
	}
	f.state.Definition, f.state.Captured = d, columnNames(f.Columns)
	f.phase, f.from = waiting, position{coordinates: end}
	return nil
}

// fit adds and widens the Millrace table's columns for a new definition, and checks the result. It returns connect.ErrRestart if it altered the table.
func (f *feed) fit(ctx context.Context, d *definition) error {
	old := f.state.Definition
	var wanted record.Schema
	altered := *f
	altered.CapturedTable = &connect.CapturedTable{Name: f.Name, Key: f.Key, Columns: slices.Clone(f.Columns)}
	for i, c := range f.Columns {
		was, now := old.column(c.Name), d.column(c.Name)
		if now == nil {
			continue
		}
		// A column that the user declared with another type is left alone.
		widened := was != nil && was.typeText() != now.typeText() && evolveType(was, now) != incompatible && c.Type == was.field().Type && now.Type != "json"
		resync := f.phase == unplaced && old != nil && now.exceeds(c)
		if widened || (resync || now.isRoundedBy(c)) && c.Type == now.field().Type {
			altered.Columns[i] = widen(c, now.field())
			wanted = append(wanted, altered.Columns[i])
		}
	}
	if err := altered.unfit(d); err != nil {
		return err
	}
	if wanted = append(wanted, f.newColumns(d)...); len(wanted) == 0 {
		return nil
	}
	return f.intake.Alter(ctx, wanted)
}

// widen returns a column that holds its present values and those of an upstream column.
func widen(c, upstream record.Field) record.Field {
	have, need := c.Declared, upstream.Declared
	switch {
	case c.Type != upstream.Type: // an integer cannot become NUMERIC, so the upper half of BIGINT UNSIGNED becomes dead letters
		need = record.Declared{}
	case have.Kind == record.DeclaredNumeric && need.Kind == record.DeclaredNumeric:
		need.Scale = max(have.Scale, need.Scale)
		need.Size = need.Scale + max(have.Size-have.Scale, upstream.Declared.Size-upstream.Declared.Scale)
	}
	c.Declared = need
	return c
}

// newColumns returns the upstream columns to add. A table that omits an earlier upstream column has a deliberate selection, and gets none.
func (f *feed) newColumns(d *definition) (columns record.Schema) {
	names, old, a := columnNames(f.Columns), f.state.Definition, f.state.Altered
	for i := range d.Columns {
		o := &d.Columns[i]
		isNew := old != nil && old.column(o.Name) == nil || old == nil && a != nil && (containsFold(a.Added, o.Name) || containsFold(a.Filled, o.Name))
		switch {
		case !d.isDefault(o) || containsFold(names, o.Name):
		case isNew:
			columns = append(columns, o.field())
		default:
			return nil
		}
	}
	return columns
}

// lookUpCurrent returns the table's definition at the reader's place. It returns nil if a later DDL statement has already changed the dictionary.
func (r *reader) lookUpCurrent(ctx context.Context, f *feed) (*definition, error) {
	d, end, err := r.server.define(ctx, f.upstream)
	if errors.Is(err, errLocked) || connect.IsOutage(err) || end == (coordinates{}) || f.state.Altered == nil && reflect.DeepEqual(d, f.state.Definition) {
		return d, err
	}
	var scanErr error
	if f.awaited, scanErr = r.lastDDL(ctx, f, d, end); scanErr != nil || r.log.at.before(f.awaited) {
		return nil, scanErr
	}
	return d, err
}

// redefine replaces an outdated definition, unless the reader has to pass further DDL first.
func (r *reader) redefine(ctx context.Context, f *feed) error {
	d, err := r.lookUpCurrent(ctx, f)
	if err != nil {
		return r.handleTableError(ctx, f, err)
	}
	if d == nil {
		return nil
	}
	stale, refusal := f.compare(d)
	if refusal != nil {
		f.stop("%v", refusal)
		return r.endUnit(ctx)
	}
	if stale != "" { // committed first, because the reason may not be evident once fit has altered the table
		f.invalidate(stale)
		if err = r.endUnit(ctx); err != nil || f.phase != following {
			return err
		}
	}
	if err = f.fit(ctx, d); err != nil {
		return r.handleTableError(ctx, f, err)
	}
	if s := f.state.Snapshot; s != nil && f.state.Altered.Statements > 0 && !sameOrder(f.state.Definition, d, f.Key) {
		s.After, s.Legacy = nil, nil
	}
	for _, p := range f.state.Prepared {
		if p.Changes != nil {
			*p = preparedChanges{Unknown: true}
		}
	}
	f.state.Definition, f.state.Captured, f.state.Altered, f.dirty = d, columnNames(f.Columns), nil, true
	r.bind(f)
	return r.endUnit(ctx)
}

// sameOrder reports whether the last key of a snapshot still has the same meaning.
func sameOrder(old, d *definition, key []string) bool {
	return old != nil && slices.Equal(old.index(key), d.index(key)) &&
		!slices.ContainsFunc(key, func(name string) bool { return !reflect.DeepEqual(old.column(name), d.column(name)) })
}

// compare returns the reason why the table needs a snapshot with a new definition, if any, or an error if it cannot follow the change.
func (f *feed) compare(d *definition) (stale string, err error) {
	old, a := f.state.Definition, f.state.Altered
	for _, c := range f.Columns {
		was, now := old.column(c.Name), d.column(c.Name)
		switch {
		case !slices.Contains(f.state.Captured, c.Name):
			if now != nil && (was != nil || !now.Nullable || !containsFold(a.Added, c.Name) || containsFold(a.Filled, c.Name)) {
				stale = fmt.Sprintf("the new column %s has values in existing rows", quote(c.Name))
			}
		case now == nil || now.Virtual:
			return "", f.unfit(d)
		case was == nil:
			if now.isRoundedBy(c) {
				stale = fmt.Sprintf("column %s was too narrow", quote(c.Name))
			}
		case evolve(was, now) == incompatible:
			return "", fmt.Errorf("column %s of table %s changed from %s to %s upstream", quote(c.Name), f.upstream, was.typeText(), now.typeText())
		case evolve(was, now) == rewriting, c.Type == record.Text && was.Size+was.Scale != now.Size+now.Scale && (now.isTemporal() || now.Type == "decimal"):
			stale = fmt.Sprintf("altering column %s may have changed its values", quote(c.Name))
		}
	}
	switch {
	case d.index(f.Key) == nil:
		return "", f.unfit(d)
	case old != nil && old.Engine != d.Engine:
		stale = "the storage engine changed"
	case a.Statements > 1 && len(d.Parents) > 0:
		stale = "changes may have cascaded to it between two ALTER TABLE statements"
	}
	return stale, nil
}

// checkDefinition compares the next table with the dictionary, to detect DDL that was not logged.
func (r *reader) checkDefinition(ctx context.Context, now time.Time) error {
	if now.Before(r.checkAt) {
		return nil
	}
	r.checkAt, r.checked = now.Add(max(minCheckInterval, checkCycle/time.Duration(len(r.feeds)))), (r.checked+1)%len(r.feeds)
	f := r.feeds[r.checked]
	if f.phase != following || f.state.Altered != nil || r.log.at.before(f.awaited) {
		return nil
	}
	d, err := r.lookUpCurrent(ctx, f)
	var missing *missingTableError
	switch {
	case errors.As(err, &missing):
		f.stop("table %s was dropped or renamed without a statement in the binary log (sql_log_bin = 0); make sure that the intended table has that name", f.upstream)
	case err != nil:
		return r.handleTableError(ctx, f, err)
	case d == nil || reflect.DeepEqual(d, f.state.Definition):
		return nil
	case !slices.EqualFunc(d.Columns, f.state.Definition.Columns, sameValues):
		f.stop("the columns of table %s were altered without a statement in the binary log (sql_log_bin = 0)", f.upstream)
	default: // indexes, foreign keys or the engine
		r.noteAlteration(f, clauses{})
	}
	return r.endUnit(ctx)
}

// sameValues ignores the attributes whose spelling differs between versions of the servers.
func sameValues(a, b origin) bool {
	for _, o := range []*origin{&a, &b} {
		o.Collation, o.Expression, o.Charset = "", "", strings.TrimSuffix(o.Charset, "mb3")
	}
	return reflect.DeepEqual(a, b)
}
