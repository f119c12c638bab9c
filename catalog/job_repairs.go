package catalog

import (
	"slices"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// Releases up to 0.3.0 kept the progress of ALTER TABLE in the session, so an interrupted statement could leave a table half changed. The upgrade
// starts a job that drops the hidden columns of such a statement, and one that inspects the rows.

// InconsistentState is the SQLSTATE of the error that an inspection keeps while its table needs attention.
const InconsistentState = "23000"

// LeftoverColumns returns the hidden columns of a table that serve no index. Outside a job, only an interrupted statement leaves them.
func LeftoverColumns(def *internalv1.StreamDef) (names []string) {
	for _, c := range def.Stream.Columns {
		if record.IsComputed(c.Name) && !slices.ContainsFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return slices.Contains(u.Columns, c.Name) }) {
			names = append(names, c.Name)
		}
	}
	return names
}

// DropColumns returns the command that drops those of some columns that a table has.
func DropColumns(table string, columns []string) *internalv1.Command {
	drop := &internalv1.AlterColumns{Name: table}
	for _, name := range columns {
		drop.Changes = append(drop.Changes, &internalv1.ColumnChange{Column: name, Lenient: true, What: &internalv1.ColumnChange_Drop{Drop: true}})
	}
	return &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: drop}}
}

// startInspection starts a job that reports a table until its rows satisfy its constraints, unless the table has one.
func startInspection(w *workingState, cmd header, log uint64) {
	inspect := &internalv1.Job{Kind: internalv1.Job_KIND_INSPECT_TABLE, Object: log, Steps: []string{"check rows"}}
	if s := StreamByID(w.st, log); s != nil && findJob(w.st, func(job *internalv1.Job) bool { return job.Kind == inspect.Kind && job.Object == log }) == nil {
		inspect.Owner = relationEntry(w.st.Access, s.Stream.Name).GetOwner()
		addJob(w, cmd, inspect)
	}
}
