package catalog

import (
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// This file migrates the objects of earlier releases. RaiseVersion does so in a running cluster, and Restore in the catalog of a backup.

// raiseVersion migrates the objects to the command's version. Apply stores the version itself.
func raiseVersion(w *workingState, cmd header) {
	w.changed = cmd.Version > w.st.Version
	migrate(w, cmd, cmd.Version)
}

// migrate adapts the existing objects to each release that an upgrade or a restore passes on its way to a version.
func migrate(w *workingState, cmd header, version uint32) {
	if w.st.Version <= release03 && version > release03 {
		migrateFrom03(w, cmd)
	}
	if w.st.Version <= release05 && version > release05 {
		clearEarlierRules(w)
		updateReadings(w, header{Version: version})
		startUpgrade(w, cmd)
	}
}

func migrateFrom03(w *workingState, cmd header) {
	for _, s := range w.st.Streams {
		if of := viewIndex(w.st, s.ChangelogOf); of >= 0 {
			followOwner(w.st, w.privileges, w.st.Views[of].Name)
			_ = widenChangeStream(w, cmd, s.ChangelogOf, w.st.Views[of].Columns) // an upgrade cannot be rejected; the stream then keeps its columns
		}
	}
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

// clearEarlierRules resets the flags by which 0.5.0 kept the behavior of older objects. Nothing else reads them.
func clearEarlierRules(w *workingState) {
	w.st.MigratedBelow = 0
	for at, s := range w.st.Streams {
		if s.Stream.LenientIngest || len(s.JsonbColumns)+len(s.UncorrectedColumns) > 0 {
			def := editStream(s)
			def.Stream.LenientIngest, def.JsonbColumns, def.UncorrectedColumns = false, nil, nil
			setStream(w, at, def)
		}
	}
	for at, f := range w.st.Functions {
		if f.NoBigint {
			w.editFunction(at).NoBigint = false
		}
	}
	for at, v := range w.st.Views {
		for i, f := range v.Calls {
			if f.NoBigint {
				w.editView(at).Calls[i].NoBigint = false
			}
		}
	}
}

// updateReadings makes each stream and table decode its later records by the current rules. The stored records keep their schemas.
func updateReadings(w *workingState, cmd header) {
	for at, def := range w.st.Streams {
		s := def.Stream
		if s.Log != 0 || s.Source != nil || def.ChangelogOf != 0 || def.Internal { // the columns of these cannot be altered either
			continue
		}
		next := &millracev1.Schema{Columns: s.Columns, Reading: proto.CloneOf(s.Reading)}
		if s.Format == formats.Protobuf {
			next.Reading = cmp.Or(next.Reading, &millracev1.Reading{Version: record.ReadingExact})
			next.Reading.ProtobufDefaults = true
		}
		if updateReading(cmd, s, next); !proto.Equal(next.Reading, s.Reading) {
			// An upgrade cannot be rejected, so a table whose rows are being rebuilt keeps its rules until it is altered.
			_ = amendSchema(w, cmd, at, func(s *millracev1.Schema) { s.Reading = next.Reading })
		}
	}
}

// startUpgrade starts the job that brings stored results under the current rules. It only records which objects exist. The leader decides which of
// them are affected, so that the result of this command does not depend on the planner of the release that applies it.
func startUpgrade(w *workingState, cmd header) {
	for at, s := range w.st.Streams {
		if len(s.Stream.PrimaryKey) > 0 && !s.Internal && hasExpressions(s) {
			def := editStream(s)
			def.Unmigrated = true
			setStream(w, at, def)
		}
	}
	upgrade := &internalv1.Upgrade{FirstId: w.st.NextObjectId}
	for _, v := range w.st.Views {
		upgrade.LastTick = max(upgrade.LastTick, v.CreatedTick)
	}
	addJob(w, cmd, &internalv1.Job{Kind: internalv1.Job_KIND_UPGRADE, Steps: []string{"migrate objects"}, Upgrade: upgrade})
}

func hasExpressions(s *internalv1.StreamDef) bool {
	return len(s.Stream.Checks) > 0 || slices.ContainsFunc(s.Stream.Columns, func(c *millracev1.Column) bool { return c.Generated != "" }) ||
		slices.ContainsFunc(s.Uniques, func(u *internalv1.UniqueDef) bool { return u.Where != nil })
}

// IsUnmigrated reports whether the generated columns of a table may have values that an earlier release has computed.
func IsUnmigrated(st *internalv1.ClusterState, table *internalv1.StreamDef) bool {
	return table.Unmigrated || !Upgraded(st)
}

// PredatesUpgrade reports whether a view has state that an earlier release has computed, and has not been continued since the upgrade began.
func PredatesUpgrade(def *internalv1.ViewDef, upgrade *internalv1.Upgrade) bool {
	return Ancestor(def) < upgrade.GetFirstId() && def.Inheritance.GetContinuedTick() <= upgrade.LastTick
}

// MaxFindings bounds Upgrade.Findings.
const MaxFindings = 100

// recordUpgrade stores the progress of the upgrade job.
func recordUpgrade(w *workingState, job *internalv1.Job, c *internalv1.UpdateJob) {
	if c.MigratedTable != 0 {
		if at := streamIndex(w.st, c.MigratedTable); at >= 0 {
			def := editStream(w.st.Streams[at])
			def.Unmigrated = false
			setStream(w, at, def)
		}
		return
	}
	job.Upgrade.Findings = nil
	for _, f := range c.Findings[:min(len(c.Findings), MaxFindings)] {
		job.Upgrade.Findings = append(job.Upgrade.Findings, &internalv1.UpgradeFinding{Object: f.Object, Text: cutReason(f.Text), Remedy: cutReason(f.Remedy)})
	}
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
