package resolve

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// QualifySequences rewrites the sequence names in DEFAULT expressions to the canonical form by which the catalog tracks dependencies. The implicit
// sequence of an identity column cannot be named.
func (nr *Resolver) QualifySequences(ctx context.Context, columns ...*millracev1.Column) error {
	for _, col := range columns {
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
