package ddl

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
)

// When a column gets a wider declaration, the views above it follow: each is planned again with the new columns of its inputs, and takes the
// declarations of that plan. Operators compute with the full type, so a materialized view can nearly always keep its plan and its state.

// retyping returns what the views above a relation need after changes, or nil if these change no declaration. It fails if a materialized view
// would need another plan.
func (al *Alterer) retyping(c *catalogcache.Snapshot, relation string, changes []*internalv1.ColumnChange) (*internalv1.Retyping, error) {
	of, ok := c.Lookup(relation)
	if !ok {
		return nil, nil
	}
	columns, changed := slices.Clone(of.Columns), ""
	for _, ch := range changes {
		if set, ok := ch.What.(*internalv1.ColumnChange_SetDeclared); ok && columns.Index(ch.Column) >= 0 {
			f := &columns[columns.Index(ch.Column)]
			// Readers keep a wider declaration, because their history may have such values.
			if declared, _ := record.ParseDeclared(set.SetDeclared); declared.Widens(f.Declared) {
				f.Declared, changed = declared, ch.Column
			}
		}
	}
	if changed == "" {
		return nil, nil
	}
	out, after := &internalv1.Retyping{NextObject: c.State.NextObjectId}, withWiderColumns(c, of, columns)
	for _, n := range catalog.Downstream(c.Graph, of.ID) {
		if n.Class == depgraph.ChangeStream {
			continue
		}
		view := viewIn(c, n)
		next, reported, err := al.replanTypes(c, after, n)
		if err != nil {
			return nil, fault.SQL(fault.Unsupported, "0A000", "cannot change the type of column %q of %q, because %s %q relies on the current type: %v; drop it, change the type, and create it again",
				changed, c.ShortName(relation), n.Class, c.ShortName(n.Name), err)
		}
		declared := make([]string, len(next))
		for i, f := range next {
			declared[i] = f.Declared.String()
		}
		wider := catalog.WiderColumns(catalogcache.ColumnsOf(view.Columns), declared)
		if wider != nil {
			after = withWiderColumns(after, view, catalogcache.SchemaOf(wider))
		}
		if wider != nil || reported != nil {
			text := &internalv1.ViewText{Object: n.ID, Digest: catalog.DigestOf(view.Text)}
			out.Views = append(out.Views, &internalv1.Retyping_View{View: text, Declared: declared, Reported: reported})
		}
	}
	return out, nil
}

func viewIn(c *catalogcache.Snapshot, n depgraph.Node) *sql.Object {
	if n.Class == depgraph.PlainView {
		return c.ByName[n.Name]
	}
	return c.Objects[ids.StreamID(n.ID)]
}

// withWiderColumns returns a catalog for planning, in which a relation and its change stream have wider columns.
func withWiderColumns(c *catalogcache.Snapshot, of *sql.Object, columns record.Schema) *catalogcache.Snapshot {
	if stream := c.ByName[of.Changelog]; stream != nil {
		if wider := catalog.WiderChangeStream(catalogcache.ColumnsOf(stream.Columns), catalogcache.ColumnsOf(columns)); wider != nil {
			c = c.WithColumns(stream, catalogcache.SchemaOf(wider))
		}
	}
	return c.WithColumns(of, columns)
}

// replanTypes returns the columns of a view in the catalog after, and for a plain view those that queries report. It returns nothing for a view
// whose text could not be planned before either.
func (al *Alterer) replanTypes(before, after *catalogcache.Snapshot, n depgraph.Node) (columns record.Schema, reported []string, err error) {
	was, _, err := compile.Replan(viewIn(before, n), al.node.Names(before))
	if err != nil {
		return nil, nil, nil
	}
	if n.Class == depgraph.PlainView {
		return compile.RecheckPlainView(viewIn(after, n), al.node.Names(after))
	}
	is, _, err := compile.Replan(viewIn(after, n), al.node.Names(after))
	if err != nil {
		return nil, nil, err
	}
	if !sameOperators(was, is) {
		return nil, nil, errors.New("its query would compute differently")
	}
	return is.Output, nil, nil
}

// sameOperators reports whether two plans differ at most in the declarations of their columns.
func sameOperators(a, b *plan.Plan) bool {
	encode := func(p *plan.Plan) []byte {
		bare := &plan.Plan{Version: p.Version, Stages: slices.Clone(p.Stages)}
		for s := range bare.Stages {
			ops := slices.Clone(bare.Stages[s].Ops)
			for i := range ops {
				ops[i].Schema = nil // the operators determine the types
			}
			bare.Stages[s].Ops = ops
		}
		encoded, _ := json.Marshal(bare) // a failure counts as a difference
		return encoded
	}
	x := encode(a)
	return x != nil && bytes.Equal(x, encode(b))
}
