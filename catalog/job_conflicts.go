package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A job's steps and their undo are planned once, so nothing else may change what they refer to. The rule compares the states before and after a
// command, and therefore also covers indirect changes, such as DROP SEQUENCE ... CASCADE, and commands that are added later.

// ChangesDefinition reports whether jobs of a kind change the columns or constraints of their relation. A relation has at most one such job.
func ChangesDefinition(k internalv1.Job_Kind) bool {
	switch k {
	case internalv1.Job_KIND_ALTER_TABLE, internalv1.Job_KIND_CREATE_INDEX, internalv1.Job_KIND_DROP_INDEX, internalv1.Job_KIND_REPAIR_TABLE:
		return true
	}
	return false
}

// CheckUnchanging returns an error with ReasonBeingReplaced while a job changes the definition or the width of a stream or a table's log.
func CheckUnchanging(st *internalv1.ClusterState, log uint64) error {
	for _, job := range st.Jobs {
		if job.Object == log && (ChangesDefinition(job.Kind) || job.Kind == internalv1.Job_KIND_WIDEN_TABLE) {
			return errBusy(job)
		}
	}
	return nil
}

func errBusy(job *internalv1.Job) error {
	return fault.SQL(fault.Conflict, sqlInUse, "%q is being changed by a job (%s); run the statement again after the job has finished (see SHOW JOBS)", job.Name, JobKindName(job.Kind)).
		WithReason(ReasonBeingReplaced)
}

// checkJobConflicts rejects a command that has changed what another job relies on. Dropping the relation is allowed, and ends the job. updated
// is the job that the command itself advances, or 0.
func checkJobConflicts(st *internalv1.ClusterState, old *internalv1.ClusterState, updated uint64) error {
	before, after := depgraph.Of(old), depgraph.Of(st)
	for _, job := range old.Jobs {
		// The remaining steps or the undo of these kinds refer to the relation by its name.
		named := job.Kind == internalv1.Job_KIND_CREATE_TABLE || job.Kind == internalv1.Job_KIND_TRUNCATE_STREAM && job.Step == 0
		if len(job.Plan) == 0 || !named && !ChangesDefinition(job.Kind) || job.Id == updated {
			continue
		}
		at := streamIndex(st, job.Object)
		if at < 0 {
			continue
		}
		was, now := old.Streams[streamIndex(old, job.Object)], st.Streams[at]
		if was.Stream.Name != now.Stream.Name || !named && !sameDefinition(was, now) ||
			job.ExcludesReaders && changesReaders(old, st) && gainedReader(append(readersIn(old, before, job.Object), renamedPolicies(old, st, job.Object)...), readersIn(st, after, job.Object)) ||
			refersToUnvalidated(old, st, job, now) {
			return errBusy(job)
		}
	}
	return nil
}

// changesReaders reports whether any object that reads a relation may have been created or changed between two states.
func changesReaders(old, st *internalv1.ClusterState) bool {
	return !slices.Equal(old.PlainViews, st.PlainViews) || !slices.Equal(old.Sinks, st.Sinks) || !slices.Equal(old.Functions, st.Functions) ||
		!slices.Equal(old.Queues, st.Queues) ||
		slices.ContainsFunc(Changes(old.Streams, st.Streams), func(c Change[*internalv1.StreamDef]) bool { return c.New != nil && depgraph.InputsOf(c.New) != nil }) ||
		slices.ContainsFunc(Changes(old.Views, st.Views), func(c Change[*internalv1.ViewDef]) bool {
			return c.New != nil && len(depgraph.InputsOf(c.New))+len(c.New.RenamedPolicies) > 0
		})
}

// renamedPolicies returns the texts that policies have received, if a table has switched to new rows between two states.
func renamedPolicies(old, st *internalv1.ClusterState, log uint64) (out []*internalv1.ViewText) {
	if rows := RowsOf(st, log); rows.GetId() != RowsOf(old, log).GetId() {
		for _, p := range rows.GetRenamedPolicies() {
			out = append(out, &internalv1.ViewText{Object: p.Object, Digest: DigestOf(cmp.Or(p.Sql, p.Renamed.GetSql()))})
		}
	}
	return out
}

// sameDefinition reports whether a stream or table has kept its columns, its constraints and its width.
func sameDefinition(a, b *internalv1.StreamDef) bool {
	return a == b || a.Stream.Schema == b.Stream.Schema && a.KeyName == b.KeyName && (IsWidening(a) || !IsWidening(b)) &&
		slices.EqualFunc(a.Stream.Checks, b.Stream.Checks, func(x, y *millracev1.Check) bool { return x.Name == y.Name }) &&
		slices.EqualFunc(a.Uniques, b.Uniques, func(x, y *internalv1.UniqueDef) bool { return proto.Equal(x, y) }) &&
		slices.EqualFunc(a.References, b.References, func(x, y *internalv1.ForeignKeyDef) bool { return proto.Equal(x, y) })
}

// Readers returns all objects that read a stream or a table's log, as values for AlterColumns.Unaffected.
func Readers(st *internalv1.ClusterState, log uint64) []*internalv1.ViewText {
	return readersIn(st, depgraph.Of(st), log)
}

// readersIn is Readers with the state's graph, whose indexes are then built only once for many relations.
func readersIn(st *internalv1.ClusterState, g *depgraph.Graph, log uint64) (out []*internalv1.ViewText) {
	if rows := RowsOf(st, log); rows != nil {
		log = rows.Id
	}
	for _, n := range g.Readers(log) {
		out = append(out, &internalv1.ViewText{Object: n.ID, Digest: DigestOf(viewText(st, n.ID))})
	}
	return out
}

// gainedReader reports whether a relation has a reader that it did not have before, or one with another text.
func gainedReader(before, after []*internalv1.ViewText) bool {
	had := map[uint64]uint64{}
	for _, r := range before {
		had[r.Object] = r.Digest
	}
	return slices.ContainsFunc(after, func(r *internalv1.ViewText) bool { return had[r.Object] != r.Digest })
}

// refersToUnvalidated reports whether a new foreign key needs a unique constraint that the job may still have to drop.
func refersToUnvalidated(old, st *internalv1.ClusterState, job *internalv1.Job, table *internalv1.StreamDef) bool {
	return len(job.Unvalidated) > 0 && slices.ContainsFunc(st.Streams, func(s *internalv1.StreamDef) bool {
		return slices.ContainsFunc(s.References, func(r *internalv1.ForeignKeyDef) bool {
			return r.Id >= old.NextObjectId && r.Table == job.Object && !uniqueIn(table, r.Keys, job.Unvalidated)
		})
	})
}
