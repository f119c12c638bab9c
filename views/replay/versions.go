package replay

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
)

// A continued view has a version for each of its definitions. A version waits until the last tick of the one before, and then takes over its state
// as the live view did. Readers get the changes of all versions, with the columns of the current one.

// version is the place of a View among the definitions of its view.
type version struct {
	previous    *View // nil once the version runs
	steps       inherit.Steps
	translation *inherit.Translation // of the previous version's rows

	next     *View    // nil for the current definition
	lastTick ids.Tick // if next is set
	rows     *rowSet  // if next is set
}

// versionsOf returns the versions of a view, oldest first. They begin after the last definition that can no longer be computed.
func (r *Replay) versionsOf(current *View, streams map[ids.StreamID]*internalv1.StreamDef, st *internalv1.ClusterState) ([]*View, error) {
	versions := []*View{current}
	for _, e := range slices.Backward(catalog.EarlierDefinitions(current.Def)) {
		e.Def.Partitions, e.Def.Slots = 1, nil
		compiled, err := graph.Compile(e.Def, streams, r.lookup, st)
		if err != nil || !fitsInputs(compiled, current.View) { // an input has been dropped or changed; see Replay.Forgotten
			break
		}
		next := versions[0]
		next.previous = &View{View: compiled, version: version{next: next, lastTick: min(ids.Tick(e.LastTick), r.cfg.Until), rows: r.newRowSet(compiled.Plan.Output)}}
		if next.steps, err = inherit.Unmarshal(e.Steps); err == nil {
			next.translation, err = inherit.NewTranslation(compiled.Plan, next.Plan, next.steps)
		}
		if err != nil {
			return nil, err
		}
		versions = slices.Insert(versions, 0, next.previous)
	}
	return versions, nil
}

// fitsInputs reports whether the views that an earlier definition reads still have the types that it expects. It must not read other streams
// than the current one does, because the caller has checked the privileges only for these.
func fitsInputs(earlier, current *graph.View) bool {
	for _, s := range earlier.Sources {
		scanned := s.Schema
		if s.Ops != nil {
			scanned = s.Ops[s.Leaf].Schema
		}
		for i, name := range s.Columns {
			if at := s.From.View.Plan.Output.Index(name); at >= 0 && s.From.Schema[at].Type != scanned[i].Type {
				return false
			}
		}
	}
	return !slices.ContainsFunc(earlier.Streams, func(l *graph.Log) bool {
		return !slices.ContainsFunc(current.Streams, func(now *graph.Log) bool { return now.ID == l.ID })
	})
}

// startVersions lets each view begin with the definition that it had at Start.
func (r *Replay) startVersions() {
	for _, current := range r.views {
		first := current
		for first.previous != nil && first.previous.lastTick >= r.Start {
			first = first.previous
		}
		first.previous = nil
		if tick := ids.Tick(first.Def.Inheritance.GetContinuedTick()); tick >= r.Start {
			r.Forgotten[current.Name] = tick
		}
	}
}

// endedBefore reports whether a later definition applies to a tick.
func (v *View) endedBefore(tick ids.Tick) bool { return v.next != nil && v.lastTick < tick }

// remember keeps a change of a version's rows for the next version.
func (v *View) remember(rows *record.Delta) error {
	if v.next == nil {
		return nil
	}
	return v.rows.add(rows, 1)
}

// publish passes a change of a version to the readers of its view.
func (v *View) publish(tick ids.Tick, rows *record.Delta) (err error) {
	for ; v.next != nil && err == nil; v = v.next {
		rows, err = v.next.translation.Apply(rows)
	}
	if err == nil && v.OnChange != nil {
		err = v.OnChange(tick, rows)
	}
	if err != nil {
		return err
	}
	return v.stages[len(v.stages)-1].send(tick, rows)
}

// ScanState implements inherit.Predecessor.
func (v *View) ScanState(index int, lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	return v.stages[slices.IndexFunc(v.stages, func(t *stage) bool { return t.Index == index })].state.Scan(lo, hi, fn)
}

// OpenRows implements inherit.Predecessor.
func (v *View) OpenRows() (inherit.Rows, error) { return v.rows.open(), nil }
