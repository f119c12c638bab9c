package txn

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// check checks UNIQUE constraints and both sides of foreign keys for the changed rows, except for deferred constraints.
func (k *constraintChecker) check(ctx context.Context) error {
	for _, rules := range rulesIn(k.seen) {
		for _, u := range rules.uniques {
			if err := k.checkUnique(ctx, rules, u); err != nil {
				return err
			}
		}
		if k.wr.unchecked {
			continue
		}
		for _, c := range rules.children {
			if k.deferred(c.Deferrable, c.Deferred, c.Name) {
				continue
			}
			if err := k.checkChildren(ctx, rules, c); err != nil {
				return err
			}
		}
		for _, p := range rules.parents {
			if p.OnDelete != syntax.ActionRestrict && k.deferred(p.Deferrable, p.Deferred, p.Name) {
				continue
			}
			if err := k.checkParents(ctx, rules, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// deferred reports whether a constraint is deferred, and if so schedules the check at COMMIT.
func (k *constraintChecker) deferred(deferrable, deferred bool, name string) bool {
	if !k.inTransaction || !deferrable || !k.wr.tc.tx.constraints.deferred(name, deferred) {
		return false
	}
	k.changes.recheck = true
	return true
}

// affected returns the values that take selects from the changed rows of a table.
func (k *constraintChecker) affected(rules *keyRules, take func(*keyEvent) (string, bool)) map[string]bool {
	out := map[string]bool{}
	for i := range k.seen {
		if e := &k.seen[i]; e.rules == rules {
			if value, ok := take(e); ok {
				out[value] = true
			}
		}
	}
	return out
}

// gained returns the values of a fact that the changed rows of a table have gained. nulls is as in keyEvent.gained.
func (k *constraintChecker) gained(rules *keyRules, fact int, nulls bool) map[string]bool {
	return k.affected(rules, func(e *keyEvent) (string, bool) {
		if !e.gained(fact, nulls) {
			return "", false
		}
		return e.has[fact], true
	})
}

func (k *constraintChecker) checkUnique(ctx context.Context, rules *keyRules, u uniqueRule) error {
	values := k.gained(rules, u.fact, u.NullsEqual)
	found := map[string]bool{}
	return k.holders(ctx, rules, u.fact, values, func(value string, _ *record.Delta, _ int) error {
		if found[value] {
			return notUnique(rules, u, value)
		}
		found[value] = true
		return nil
	})
}

// notUnique returns the error for a duplicate value.
func notUnique(rules *keyRules, u uniqueRule, value string) error {
	key := rules.text(u.Columns, u.fact, value)
	message := fmt.Sprintf("duplicate key value violates unique constraint %q", u.Name)
	return fault.SQL(fault.Exists, "23505", "%s: key %s already exists", message, key).WithReason("DUPLICATE_KEY").
		WithRule(fault.Rule{Table: rules.table.Name, Constraint: u.Name, Message: message, Detail: "Key " + key + " already exists."})
}

// missing removes from values those that some row of the table has.
func (k *constraintChecker) missing(ctx context.Context, rules *keyRules, fact int, values map[string]bool) error {
	there := map[string]bool{}
	err := k.holders(ctx, rules, fact, values, func(value string, _ *record.Delta, _ int) error {
		there[value] = true
		return nil
	})
	for value := range there {
		delete(values, value)
	}
	return err
}

// checkChildren checks that the referenced rows exist.
func (k *constraintChecker) checkChildren(ctx context.Context, rules *keyRules, c childRule) error {
	values := k.gained(rules, c.fact, false)
	if len(values) == 0 {
		return nil
	}
	parent, err := k.rulesOf(c.Table)
	if err != nil {
		return err
	}
	if err := k.missing(ctx, parent, parent.referredTo(c.ID), values); err != nil || len(values) == 0 {
		return err
	}
	return k.holders(ctx, rules, c.fact, values, func(value string, _ *record.Delta, _ int) error { // the referencing row may have been changed again
		return NoParent(k.c, rules.table.Name, c.Name, rules.text(c.Columns, c.fact, value), parent.table.Name)
	})
}

// NoParent returns the error for a row that refers to a missing row.
func NoParent(c *catalogcache.Snapshot, table, constraint, key, parent string) error {
	message := fmt.Sprintf("insert or update on table %q violates foreign key constraint %q", c.ShortName(table), constraint)
	parent = c.ShortName(parent)
	return fault.SQL(fault.Invalid, "23503", "%s: key %s is not present in table %q", message, key, parent).WithReason(reasonForeignKey).
		WithRule(fault.Rule{Table: table, Constraint: constraint, Message: message, Detail: fmt.Sprintf("Key %s is not present in table %q.", key, parent)})
}

// reasonForeignKey is the reason of foreign key violations.
const reasonForeignKey = "FOREIGN_KEY"

// referredTo returns the fact that another table's foreign key refers to.
func (r *keyRules) referredTo(id uint64) int {
	for _, p := range r.parents {
		if p.Id == id {
			return p.fact
		}
	}
	return 0
}

// checkParents checks that no row refers to a removed key.
func (k *constraintChecker) checkParents(ctx context.Context, rules *keyRules, p parentRule) error {
	values := k.affected(rules, func(e *keyEvent) (string, bool) {
		if !e.lost(p.fact) {
			return "", false
		}
		return e.had[p.fact], true
	})
	if len(values) == 0 {
		return nil
	}
	child, err := k.rulesOf(p.child)
	if err != nil {
		return err
	}
	left := map[string]bool{}
	fact := child.foreign(p.Id)
	err = k.holders(ctx, child, fact, values, func(value string, _ *record.Delta, _ int) error {
		left[value] = true
		return nil
	})
	if err != nil || len(left) == 0 {
		return err
	}
	if err := k.missing(ctx, rules, p.fact, left); err != nil || len(left) == 0 { // another row has the key now
		return err
	}
	if k.final && (acts(p.OnDelete) || acts(p.OnUpdate)) {
		return errOthersReferred
	}
	for value := range left {
		message := fmt.Sprintf("update or delete on table %q violates foreign key constraint %q on table %q", rules.name, p.Name, child.name)
		key := rules.text(rules.facts[p.fact], p.fact, value)
		return fault.SQL(fault.Invalid, "23503", "%s: key %s is still referenced from table %q", message, key, child.name).WithReason(reasonForeignKey).
			WithRule(fault.Rule{Table: child.table.Name, Constraint: p.Name, Message: message, Detail: fmt.Sprintf("Key %s is still referenced from table %q.", key, child.name)})
	}
	return nil
}
