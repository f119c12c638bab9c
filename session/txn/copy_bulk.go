package txn

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/record"
)

// insertInBulk inserts the spooled rows in a bulk transaction.
func (t *CopyTarget) insertInBulk(ctx context.Context) error {
	c, err := t.wr.planChange(ctx, t.planInsert)
	if err != nil {
		return err
	}
	return t.wr.runInBulk(ctx, []*changeStatement{c}, func(bulk *commits.Bulk) (err error) {
		space, end := t.wr.engine.gateway.NewSpill()
		defer func() { err = cmp.Or(err, end()) }()
		load := &bulkLoad{c: c, bulk: bulk, values: &valueSet{space: space}}
		err = t.eachRows(func(rows *record.Delta) error {
			full, err := t.complete(ctx, rows)
			if err != nil {
				return err
			}
			return load.add(ctx, full)
		})
		if err != nil {
			return err
		}
		return load.checkAcrossBatches()
	})
}

// bulkLoad inserts batches of rows into a locked table. It checks each batch against the stored rows, and the batches against each other at the end.
type bulkLoad struct {
	c      *changeStatement
	bulk   *commits.Bulk
	values *valueSet
}

// A value in bulkLoad.values belongs to the primary key, or to a constraint: first the UNIQUE ones, and then the table's foreign keys.
const primaryKeyValues = 0

func (l *bulkLoad) uniqueValues(i int) int  { return 1 + i }
func (l *bulkLoad) foreignValues(i int) int { return 1 + len(l.c.rules.uniques) + i }

func (l *bulkLoad) add(ctx context.Context, rows *record.Delta) error {
	c := l.c
	// The table cannot change, but a snapshot would expire during a long load.
	snap, err := c.wr.reader.chooseSnapshot(ctx, snapshotRequest{plan: c.readPlan(), purpose: forCommit})
	if err != nil {
		return err
	}
	c.own, c.numbers, c.seed, c.arena = &ownWrites{rules: c.rules}, nil, newSeed(), arena{}
	if _, err := c.inserts(ctx, snap, rows); err != nil {
		return err
	}
	for _, r := range c.own.rows {
		if err := l.values.add(primaryKeyValues, uniqueValue, r.key); err != nil {
			return err
		}
	}
	if c.rules != nil {
		if err := l.checkConstraints(ctx, snap); err != nil {
			return err
		}
	}
	return c.writeOwn(ctx, l.bulk)
}

// checkConstraints checks the batch in c.own, and records what depends on other batches.
func (l *bulkLoad) checkConstraints(ctx context.Context, snap *reading.Snapshot) error {
	c, batch := l.c, &changeSet{}
	batch.change(c.ch.Table, c.rules, c.own.rows)
	k, err := c.wr.newChecker(snap, batch, c.rules)
	if err != nil {
		return err
	}
	k.seen = c.own.events
	for i, u := range c.rules.uniques {
		if err := cmp.Or(k.checkUnique(ctx, c.rules, u), l.values.addAll(l.uniqueValues(i), uniqueValue, k.gained(c.rules, u.fact, u.NullsEqual))); err != nil {
			return err
		}
	}
	for i, child := range c.rules.children {
		if child.Table != c.ch.Table.Stream.Id {
			if err := k.checkChildren(ctx, c.rules, child); err != nil {
				return err
			}
			continue
		}
		referred, needed := c.rules.referredTo(child.ID), k.gained(c.rules, child.fact, false)
		if err := k.missing(ctx, c.rules, referred, needed); err != nil {
			return err
		}
		if err := cmp.Or(l.values.addAll(l.foreignValues(i), neededValue, needed), l.values.addAll(l.foreignValues(i), presentValue, k.gained(c.rules, referred, false))); err != nil {
			return err
		}
	}
	return nil
}

// checkAcrossBatches finds repeated keys, and references to rows that no batch has.
func (l *bulkLoad) checkAcrossBatches() error {
	c := l.c
	return l.values.check(func(of int, value string) error {
		switch {
		case of == primaryKeyValues:
			_, rows, err := c.keysOf([]*changedRow{{key: value}})
			if err != nil {
				return err
			}
			return c.duplicate(KeyText(c.ch.Table, rows, 0, c.key))
		case of < l.foreignValues(0):
			return notUnique(c.rules, c.rules.uniques[of-l.uniqueValues(0)], value)
		}
		child, name := c.rules.children[of-l.foreignValues(0)], c.ch.Table.Name
		return NoParent(c.wr.catalog.Snapshot(), name, child.Name, c.rules.text(child.Columns, child.fact, value), name)
	})
}
