package txn

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// keyEvent holds the facts of a changed row before and after the change. They are nil where the row does not exist.
type keyEvent struct {
	rules    *keyRules
	had, has []string
}

// lost reports whether the change removed a fact without NULLs.
func (e *keyEvent) lost(fact int) bool {
	return e.had != nil && (e.has == nil || e.has[fact] != e.had[fact]) && !e.rules.hasNull(fact, e.had[fact])
}

// gained reports whether the change added a fact. Facts with a NULL count only if nulls is set.
func (e *keyEvent) gained(fact int, nulls bool) bool {
	return e.has != nil && (e.had == nil || e.has[fact] != e.had[fact]) && e.rules.counts(fact, e.has[fact], nulls)
}

// enforce runs the referential actions for the changed rows, recursively, and then checks the immediate constraints.
func (k *constraintChecker) enforce(ctx context.Context) error {
	for len(k.events) > 0 {
		events := k.events
		k.events, k.seen = nil, append(k.seen, events...)
		for _, rules := range rulesIn(events) {
			for _, p := range rules.parents {
				if err := k.act(ctx, rules, p, events); err != nil {
					return err
				}
			}
		}
	}
	err := k.check(ctx)
	if !k.inTransaction || fault.Retryable(err) || err == nil {
		return err
	}
	// The violation is in the transaction's snapshot, but constraints apply to the current state. If that state is valid, COMMIT checks again.
	now, ferr := k.wr.freshChecker(ctx, k.changes)
	if ferr != nil {
		return ferr
	}
	now.inTransaction, now.seen = true, k.seen
	if err := now.check(ctx); err != nil {
		return err
	}
	k.changes.recheck = true
	return nil
}

// rulesIn returns the distinct rules of the events, in order.
func rulesIn(events []keyEvent) (out []*keyRules) {
	known := map[*keyRules]bool{}
	for i := range events {
		if r := events[i].rules; !known[r] {
			known[r] = true
			out = append(out, r)
		}
	}
	return out
}

// act runs a foreign key's action on the rows that refer to deleted or updated keys.
func (k *constraintChecker) act(ctx context.Context, rules *keyRules, p parentRule, events []keyEvent) error {
	gone, moved := map[string]bool{}, map[string]bool{}
	became := map[string]string{}
	for i := range events {
		e := &events[i]
		switch {
		case e.rules != rules || !e.lost(p.fact):
		case e.has == nil && acts(p.OnDelete):
			gone[e.had[p.fact]] = true
		case e.has != nil && acts(p.OnUpdate):
			moved[e.had[p.fact]] = true
			became[e.had[p.fact]] = e.has[p.fact]
		}
	}
	if len(gone)+len(moved) == 0 {
		return nil
	}
	child, err := k.rulesOf(p.child)
	if err != nil {
		return err
	}
	if err := k.actOn(ctx, child, p, p.OnDelete, gone, nil, rules); err != nil {
		return err
	}
	return k.actOn(ctx, child, p, p.OnUpdate, moved, became, rules)
}

func acts(action string) bool { return action != "" && action != syntax.ActionRestrict }

// actOn runs one action on the rows that refer to keys. became maps old keys to new ones, and is nil for deletions.
func (k *constraintChecker) actOn(ctx context.Context, child *keyRules, p parentRule, action string, keys map[string]bool, became map[string]string, parent *keyRules) error {
	if len(keys) == 0 {
		return nil
	}
	fact := child.foreign(p.Id)
	n := len(child.table.Columns)
	// All rows are found before any is changed, because a change could affect the next lookup.
	was := record.NewDelta(child.table.Columns, 0)
	var values []string
	err := k.holders(ctx, child, fact, keys, func(value string, d *record.Delta, i int) error {
		was.AppendRow(d, i, 1)
		values = append(values, value)
		return nil
	})
	if err != nil || was.N == 0 {
		return err
	}
	ch := &dml.Change{Table: child.table, Kind: dml.ChangeDelete}
	rows := &record.Delta{N: was.N, Cols: was.Cols}
	// Only ON DELETE CASCADE deletes rows. All other actions update the referencing columns.
	if action != syntax.ActionCascade || became != nil {
		ch.Kind = dml.ChangeUpdate
		become := record.NewDelta(child.table.Columns, was.N)
		for i := range was.N {
			become.AppendRow(was, i, 1)
		}
		for place, c := range child.facts[fact] {
			col := record.NewColumn(child.table.Columns[c].Type, was.N)
			var standard *record.Column
			if action == syntax.ActionToDefault {
				if standard, err = k.defaultOf(ctx, child.table, c); err != nil {
					return err
				}
			}
			for i := range was.N {
				switch {
				case standard != nil:
					col.AppendFrom(standard, 0)
				case action == syntax.ActionCascade:
					v := parent.values(p.fact, became[values[i]])[place]
					col.AppendValue(v)
				default:
					col.AppendNull()
				}
			}
			become.Cols[c] = col
		}
		rows = &record.Delta{N: was.N, Cols: append(was.Cols[:n:n], become.Cols...)}
	} else if k.wr.OnCascade != nil {
		if err := k.wr.OnCascade(child.table, k.snap.Tick, rows); err != nil {
			return err
		}
	}
	return k.change(ctx, child, ch, rows)
}

// change applies the change of a referential action.
func (k *constraintChecker) change(ctx context.Context, rules *keyRules, ch *dml.Change, rows *record.Delta) error {
	c := newChangeStatement(k.wr, ch)
	if err := c.prepare(); err != nil {
		return err
	}
	if n := len(rules.table.Columns); ch.Kind == dml.ChangeUpdate {
		become, err := generate(c.generated, c.ch.Table.Name, &record.Delta{N: rows.N, Cols: rows.Cols[n:]})
		if err != nil {
			return err
		}
		rows = &record.Delta{N: rows.N, Cols: append(rows.Cols[:n:n], become.Cols...)}
	}
	c.own = &ownWrites{of: k.changes.of(rules.table.ID), rules: rules}
	snap := *k.snap
	snap.Own = k.changes
	if _, err := c.changes(ctx, &snap, rows); err != nil {
		return err
	}
	if err := k.wr.mergeInto(k.changes, rules.table, c.own); err != nil {
		return err
	}
	k.events = append(k.events, c.own.events...)
	return nil
}

// foreign returns the fact of a foreign key of the table.
func (r *keyRules) foreign(id uint64) int {
	for _, c := range r.children {
		if c.ID == id {
			return c.fact
		}
	}
	return 0
}

// defaultOf evaluates the DEFAULT of a column.
func (k *constraintChecker) defaultOf(ctx context.Context, table *sql.Object, column int) (*record.Column, error) {
	p, err := dml.PlanDefaults(table, k.wr.names.Locale)
	if err != nil {
		return nil, err
	}
	out := record.NewColumn(table.Columns[column].Type, 1)
	err = k.wr.engine.gateway.Query(ctx, p, k.snap, func(d *record.Delta) error {
		if d.N > 0 {
			out.AppendFrom(&d.Cols[column], 0)
		}
		return nil
	})
	return &out, err
}
