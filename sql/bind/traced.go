package bind

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Input is a stream, table or materialized view that a traced query scans.
type Input struct {
	Object *sql.Object
	Limits *sql.Restriction // of the session's role
}

// Inputs has the scans of a traced query, by the number of their first column. Those of policies are not among them.
type Inputs map[int]*Input

// Of returns the input that r scans, or nil.
func (in Inputs) Of(r *tree.Rel) *Input {
	if r.Kind != tree.RelScan || len(r.Scan.Cols) == 0 {
		return nil
	}
	return in[r.Scan.Cols[0]]
}

// Trace makes the analyzer record the scans that it binds from now on, and read them as of a tick unless that is 0. A trace returns their rows, so
// the session's role needs its own privileges on them, also behind a plain view or a SECURITY DEFINER function.
func (a *Analyzer) Trace(asOf uint64) Inputs {
	a.traced, a.asOf = Inputs{}, asOf
	return a.traced
}

// tracing reports whether a scan that is bound now is one of Inputs.
func (a *Analyzer) tracing() bool { return a.traced != nil && len(a.policies) == 0 }

// withAddedColumns returns a traced stream or table with the columns that it has gained since a view's text was stored, or nil if there are none.
// The text cannot name them, but a trace returns whole records.
func (a *Analyzer) withAddedColumns(obj *sql.Object) *sql.Object {
	if pinned, ok := a.catalog.(sql.PinnedCatalog); ok && a.tracing() && obj.Stream != nil {
		if whole, ok := pinned.Catalog.Lookup(obj.Name); ok && whole.ID == obj.ID && len(whole.Columns) > len(obj.Columns) {
			return whole
		}
	}
	return nil
}

// ScanAll reads the stored rows of a view, and returns its columns. The role must be allowed to read all of them.
func (a *Analyzer) ScanAll(obj *sql.Object) (*tree.Rel, []int, error) {
	limits, err := sql.AllowPart(a.catalog, obj, access.Select, nil)
	for i := 0; i < len(obj.Columns) && err == nil; i++ {
		err = limits.CheckColumn(obj.Columns[i].Name, access.Select)
	}
	if err != nil {
		return nil, nil, err
	}
	r, cols, err := a.restrictedScan(&syntax.FromItem{Kind: syntax.FromRelation, Name: obj.Name}, obj)
	ids := make([]int, len(cols))
	for i, c := range cols {
		ids[i] = c.id
	}
	return r, ids, err
}
