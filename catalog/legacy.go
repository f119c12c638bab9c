package catalog

import (
	"cmp"
	"math"
	"slices"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// This file migrates the objects of earlier releases. RaiseVersion does so in a running cluster, and Restore in the catalog of a backup.

// raiseVersion migrates the objects to the command's version. Apply stores the version itself.
func raiseVersion(w *workingState, cmd header, c *internalv1.RaiseVersion) {
	w.changed = cmd.Version > w.st.Version
	migrate(w, cmd, cmd.Version, c.LenientBelow)
	keepEarlierRules(w, cmd.Version, c.Skipped_18)
}

// LenientBelow returns the ID below which a state's objects keep the HTTP ingest rules of 0.2.0. It is 0 for a state of 0.3.0 or later, which
// does not record the release that created an object.
func LenientBelow(st *internalv1.ClusterState) uint64 {
	if ReachedVersion17(st) {
		return 0
	}
	return st.NextObjectId
}

// migrate adapts existing objects when an upgrade or a restore raises the state past 0.3.0.
func migrate(w *workingState, cmd header, version uint32, lenientBelow uint64) {
	if w.st.Version > release03 || version <= release03 {
		return
	}
	for at, s := range w.st.Streams {
		if s.Stream.Id < lenientBelow && !isLane(s) && !s.Internal {
			def := editStream(s)
			def.Stream.LenientIngest = true
			setStream(w, at, def)
		}
		if of := viewIndex(w.st, s.ChangelogOf); of >= 0 {
			followOwner(w.st, w.privileges, w.st.Views[of].Name)
			_ = widenChangeStream(w, cmd, s.ChangelogOf, w.st.Views[of].Columns) // an upgrade cannot be rejected; the stream then keeps its columns
		}
	}
	w.st.MigratedBelow = w.st.NextObjectId
	recordImpliedJobs(w, cmd)
	startRepairs(w, cmd)
}

// startRepairs starts the jobs for the tables that an earlier release may have altered.
func startRepairs(w *workingState, cmd header) {
	for _, s := range w.st.Streams {
		if len(s.Stream.PrimaryKey) == 0 || s.Internal || len(s.Stream.Schemas)+len(s.Uniques)+len(s.References) == 0 {
			continue
		}
		if columns := LeftoverColumns(s); len(columns) > 0 {
			// The repair takes over a rebuild that is in progress, because a table has only one such job.
			w.st.Jobs = slices.DeleteFunc(slices.Clone(w.st.Jobs), func(job *internalv1.Job) bool { return job.Object == s.Stream.Id && ChangesDefinition(job.Kind) })
			addPlannedJob(w, cmd, &internalv1.Job{Kind: internalv1.Job_KIND_REPAIR_TABLE, Object: s.Stream.Id},
				&internalv1.JobPlan{Steps: []*internalv1.JobStep{{Name: "drop hidden columns", Changes: []*internalv1.Command{DropColumns(s.Stream.Name, columns)}, Irreversible: true}}})
		}
		startInspection(w, cmd, s.Stream.Id)
	}
}

// keepEarlierRules marks the objects whose behavior 0.4.0 or 0.5.0 would change, when the state is raised past 0.4.0. skipped says that the
// cluster has never run that release.
func keepEarlierRules(w *workingState, version uint32, skipped bool) {
	if w.st.Version > release04 || version <= release04 {
		return
	}
	keepJavaScriptNumbers(w, skipped)
	for at, s := range w.st.Streams {
		var columns []uint32
		for i, c := range s.Stream.Columns {
			if c.Json {
				columns = append(columns, cmp.Or(c.Number, uint32(i+1)))
			}
		}
		if !skipped || s.Stream.Id >= w.st.MigratedBelow {
			columns = nil
		}
		if generated := UncorrectedColumns(w.st, s); (columns != nil || generated != nil) && !isLane(s) {
			def := editStream(s)
			def.JsonbColumns, def.UncorrectedColumns = columns, generated
			setStream(w, at, def)
		}
	}
}

// UncorrectedColumns returns the numbers of the generated columns, including those of expression indexes, whose stored values follow the rules
// of 0.4.0. New rows must follow them too.
func UncorrectedColumns(st *internalv1.ClusterState, s *internalv1.StreamDef) (numbers []uint32) {
	if st.Version > release04 {
		return s.UncorrectedColumns
	}
	for i, c := range s.Stream.Columns {
		if c.Generated != "" {
			numbers = append(numbers, cmp.Or(c.Number, uint32(i+1)))
		}
	}
	return numbers
}

// keepJavaScriptNumbers sets FunctionDef.NoBigint. 0.4.0 did not record when it replaced a function, so after that release only the copy in an
// older view proves that a definition is old.
func keepJavaScriptNumbers(w *workingState, skipped bool) {
	type definition struct {
		id  uint64
		sql string
	}
	old := map[definition]bool{}
	for _, v := range w.st.Views {
		for _, f := range v.Calls {
			if v.Id < w.st.MigratedBelow {
				old[definition{f.Id, f.Sql}] = true
			}
		}
	}
	for at, f := range w.st.Functions {
		if skipped && f.Id < w.st.MigratedBelow || old[definition{f.Id, f.Sql}] {
			w.editFunction(at).NoBigint = true
		}
	}
	for at, v := range w.st.Views {
		for i, f := range v.Calls {
			if old[definition{f.Id, f.Sql}] {
				w.editView(at).Calls[i].NoBigint = true
			}
		}
	}
}

// keptJSONBColumns returns StreamDef.JsonbColumns without the columns whose type an ALTER has set.
func keptJSONBColumns(def *internalv1.StreamDef, changes []*internalv1.ColumnChange) (kept []uint32) {
	for i, c := range def.Stream.Columns {
		set := slices.ContainsFunc(changes, func(ch *internalv1.ColumnChange) bool { return ch.Column == c.Name && ch.GetSetJson() })
		if number := cmp.Or(c.Number, uint32(i+1)); c.Json && !set && slices.Contains(def.JsonbColumns, number) {
			kept = append(kept, number)
		}
	}
	return kept
}

// NumberRange is the lowest and the highest stored value of a counter.
type NumberRange struct{ Min, Max int64 }

// ContinueNumbers advances the counters of a backup from before 0.4.0 past their stored values, which are given by counter. Clients may have
// used a sequence that no column owns in any way, so it also skips ahead as after the loss of a quorum.
func (r *Restored) ContinueNumbers(stored map[uint64]NumberRange) {
	for _, s := range r.State.Streams {
		if used, ok := stored[s.Stream.Id]; ok && s.NextNumber > 0 && used.Max < math.MaxInt64 {
			s.NextNumber = max(s.NextNumber, used.Max+1)
		}
	}
	for _, q := range r.State.Sequences {
		if q.Cycle || q.Exhausted { // the values of a cycling sequence repeat anyway
			continue
		}
		if used, ok := stored[q.Id]; ok {
			continuePast(q, used)
		}
		if q.OwnedBy == 0 && !q.Exhausted {
			q.Next += int64(min(numberGap, steps(q)/2)) * q.Increment
		}
	}
}

// continuePast advances a sequence by whole steps until it is past a range of values.
func continuePast(q *internalv1.SequenceDef, used NumberRange) {
	var taken uint64
	switch {
	case q.Increment > 0 && used.Max >= q.Next:
		taken = (uint64(min(used.Max, q.Max)) - uint64(q.Next)) / uint64(q.Increment)
	case q.Increment < 0 && used.Min <= q.Next:
		taken = (uint64(q.Next) - uint64(max(used.Min, q.Min))) / -uint64(q.Increment)
	default:
		return
	}
	consumeValues(q, min(taken, math.MaxUint64-1)+1, steps(q))
}
