package resolve

import (
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// QualifySequences rewrites the sequence names in DEFAULT expressions to the canonical form by which the catalog tracks dependencies. The implicit
// sequence of an identity column cannot be named.
func (nr *Resolver) QualifySequences(ctx context.Context, columns ...*millracev1.Column) error {
	for _, col := range columns {
		if err := nr.requireDefault(col); err != nil {
			return err
		}
		for _, use := range parser.SequencesOf(col.Default) {
			name, err := WithCatalog(ctx, nr.catalog, func(c sql.Catalog) (string, error) {
				name := parser.RelationIn(use.Name, nr)
				return name, c.(*catalogcache.Snapshot).HasSequence(name)
			})
			if err != nil {
				return err
			}
			schema, name := nr.catalog.Snapshot().Split(name)
			if schema == syntax.PublicSchema {
				schema = ""
			}
			col.Default = col.Default[:use.From] + catalog.NextvalOf(schema, name) + col.Default[use.To:]
		}
	}
	return nil
}

// QualifyDefaults is QualifySequences for the changes of an ALTER.
func (nr *Resolver) QualifyDefaults(ctx context.Context, changes []define.ColumnChange) error {
	for i := range changes {
		if add := changes[i].Add; add != nil {
			if err := nr.QualifySequences(ctx, add); err != nil {
				return err
			}
		}
		if text := changes[i].Default; text != nil {
			col := &millracev1.Column{Default: *text}
			if err := nr.QualifySequences(ctx, col); err != nil {
				return err
			}
			changes[i].Default = &col.Default
		}
	}
	return nil
}

// requireDefault rejects a DEFAULT that would make INSERT fail on a node of the previous release.
func (nr *Resolver) requireDefault(col *millracev1.Column) error {
	c := nr.catalog.Snapshot()
	if col.Default == "" || catalog.Upgraded(c.State) {
		return nil
	}
	n, err := bind.Default(&syntax.Source{Text: col.Default, Made: c.Functions()}, syntax.Span{To: len(col.Default)}, syntax.ColumnDef{Type: record.Text})
	if err == nil && tree.Contains(n, func(n *tree.Node) bool {
		return bind.IsSessionFunction(n.Func) && n.Func != syntax.ClaimFunction && !slices.Contains(syntax.SessionValues, n.Func)
	}) {
		return catalog.RequireUpgrade(c.State, "a DEFAULT that reads a setting")
	}
	return nil
}
