package erasure

import (
	"cmp"
	"context"
	"fmt"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// ticks is the ticks above after, up to through.
type ticks struct{ after, through uint64 }

// changeTicks returns the ticks at which the erasure has changed a view: that of the table's deletion, and those of the view's rebuilds. complete
// is false if the catalog no longer describes a rebuild, or if the view got another definition instead.
func (d *derivation) changeTicks(v *internalv1.ViewDef) (out []ticks, complete bool) {
	if tick := d.e.DeletedTick; tick != 0 {
		out = append(out, ticks{tick - 1, tick})
	}
	for !d.dirty[v.Id] && v.SwapIndex != 0 {
		old := d.c.Predecessor(v.Id)
		if old == nil || old.Sql != v.Sql {
			return out, false
		}
		out, v = append(out, ticks{old.LastTick, max(v.FirstTick, old.LastTick+1)}), old
	}
	return out, true
}

// eraseChangelogs processes the changelogs of the views that have been rebuilt or given up.
func (d *derivation) eraseChangelogs(ctx context.Context) (busy bool, _ error) {
	for _, def := range d.c.State.Streams {
		v := d.c.Views[ids.StreamID(def.ChangelogOf)]
		if d.firstClean[def.ChangelogOf] == 0 || d.place(placeChangelog, def.Stream.Name) != nil {
			continue
		}
		if busy = true; d.dirty[v.Id] && !d.kept(v) || v.SwapIndex != 0 && v.FirstTick == 0 {
			continue
		}
		written, err := d.Changelogs.ChangelogTick(ctx, def)
		switch needed := ids.Tick(max(v.FirstTick, d.e.Tick, d.e.DeletedTick)); {
		case err != nil:
		case written >= needed:
			err = d.unlessPermanent(ctx, placeChangelog, def.Stream.Name, d.eraseChangelog(ctx, def.Stream, v))
		case d.Applied.TickAge(needed) > readerPatience:
			err = d.report(ctx, remains(placeChangelog, def.Stream.Name, detailLags+"; erase from it directly"))
		}
		if err != nil {
			return true, err
		}
	}
	return busy, nil
}

// retraction is what the erasure has retracted of one key of a changelog, or of one row without a key.
type retraction struct {
	last    int64 // the row ID of the last such change
	inserts int   // without a key: how many insertions of the row are still to be erased
}

// eraseChangelog erases the retractions that the erasure has caused, and the earlier changes of those rows.
func (d *derivation) eraseChangelog(ctx context.Context, def *streamv1.Stream, v *internalv1.ViewDef) error {
	changed, complete := d.changeTicks(v)
	appendOnly := d.c.Objects[ids.StreamID(v.Id)].Plan.IsAppendOnly()
	caused := map[int64]bool{}
	for _, t := range changed {
		alone, err := appendOnly, error(nil) // nothing else retracts a row of such a view
		if !alone {
			if alone, err = d.nothingElseChanged(ctx, v, t); err != nil {
				return err
			}
		}
		caused[int64(t.through)], complete = alone, complete && alone
	}
	found, err := d.findRetracted(ctx, def, caused)
	if err != nil {
		return err
	}
	place := erased(placeChangelog, def.Name, "the changes of the removed rows are erased")
	if !complete || d.dirty[v.Id] {
		place = remains(placeChangelog, def.Name, "the changes that derive from the erased data could not be told from others; erase from it directly")
	} else if !appendOnly {
		place = remains(placeChangelog, def.Name, "the rows that the erasure changed have lost their history, but rows that had changed earlier keep theirs")
	}
	return d.hide(ctx, def.Id, found, place)
}

// findRetracted returns the retractions at some ticks, and the changes that led to the retracted rows. The sum of the other changes stays the same.
func (d *derivation) findRetracted(ctx context.Context, def *streamv1.Stream, at map[int64]bool) (*positions, error) {
	found, retracted := &positions{}, map[keyHash]*retraction{}
	err := d.eachChange(ctx, def, func(c change) error {
		if !c.retracts || !at[c.tick] {
			return nil
		}
		r := cmp.Or(retracted[c.row], &retraction{})
		retracted[c.row], r.last, r.inserts = r, max(r.last, c.order), r.inserts+1
		if len(retracted) > maxRanges {
			return errTooMany
		}
		return found.add(c.position)
	})
	if err != nil || len(retracted) == 0 {
		return found, err
	}
	return found, d.eachChange(ctx, def, func(c change) error {
		r := retracted[c.row]
		if r == nil || c.order >= r.last || !c.keyed && (c.retracts || r.inserts == 0) {
			return nil
		}
		r.inserts--
		return found.add(c.position)
	})
}

// change is a record of a changelog.
type change struct {
	version
	tick  int64
	row   keyHash // of its key, or of all its values
	keyed bool
}

func (d *derivation) eachChange(ctx context.Context, def *streamv1.Stream, visit func(change) error) error {
	all, err := d.newSearch(def, "true")
	if err != nil {
		return err
	}
	columns := append([]string{define.ChangelogOp, define.ChangelogTime, define.ChangelogRowID, plan.ColKey}, rowColumns(d.c.Streams[ids.StreamID(def.Id)])...)
	return all.each(ctx, columns, func(at position, row []record.Value) error {
		c := change{version: version{position: at, order: row[2].Int, retracts: row[0].Int == opDelete || row[0].Int == opUpdateDelete}, tick: row[1].Int, keyed: !row[3].Null}
		if c.keyed {
			row = row[:4]
		}
		c.row = hashKey(0, row[3:])
		return visit(c)
	})
}

// nothingElseChanged reports whether only erasures can have changed a view in some ticks.
func (d *derivation) nothingElseChanged(ctx context.Context, v *internalv1.ViewDef, t ticks) (bool, error) {
	quiet := true
	for _, n := range d.c.Graph.Required(depgraph.Query|depgraph.Log, v.Id) {
		if o := d.c.Objects[ids.StreamID(n.ID)]; o != nil && o.Kind != syntax.ObjectTable && hasOp(o.Plan, func(op plan.Op) bool { return op.Timed() }) {
			return false, nil
		}
		def := d.c.Streams[ids.StreamID(n.ID)]
		if def == nil {
			continue
		}
		others, err := d.newSearch(def.Stream, fmt.Sprintf("%[1]s > %d AND %[1]s <= %[3]d", plan.ColTick, t.after, t.through))
		if err == nil {
			err = others.each(ctx, nil, func(position, []record.Value) error { quiet = false; return nil })
		}
		if err != nil || !quiet {
			return false, err
		}
	}
	return true, nil
}
