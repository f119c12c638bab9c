package ddl

import (
	"slices"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/syntax"
)

// likeParts are what INCLUDING copies besides names, types and NOT NULL.
var likeParts = []string{"comments", "constraints", "defaults", "generated", "identity", "indexes"}

// ignoredLikeParts are those that no relation has.
var ignoredLikeParts = []string{"compression", "statistics", "storage"}

func (p tableParser) tableLike() error {
	d := syntax.LikeDef{At: p.Pos()}
	from := p.Index
	p.Index++
	var err error
	if d.Relation, d.At, err = clause.Relation(p.Cursor, "the name of a relation"); err != nil {
		return err
	}
	for p.Peek() == "including" || p.Peek() == "excluding" {
		including := p.Peek() == "including"
		p.Index++
		parts := []string{p.Peek()}
		switch {
		case parts[0] == "all":
			parts = likeParts
		case slices.Contains(ignoredLikeParts, parts[0]):
			parts = nil
		case !slices.Contains(likeParts, parts[0]):
			return p.Expected("ALL, COMMENTS, CONSTRAINTS, DEFAULTS, GENERATED, IDENTITY or INDEXES")
		}
		p.Index++
		d.With = slices.DeleteFunc(slices.Clone(d.With), func(part string) bool { return slices.Contains(parts, part) })
		if including {
			d.With = append(d.With, parts...)
		}
	}
	d.Text = syntax.Span{From: p.Tokens[from].From, To: p.Tokens[p.Index-1].To}
	p.table.Likes = append(p.table.Likes, d)
	return nil
}
