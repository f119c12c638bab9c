package define

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// ExpandLike returns the statement with each LIKE replaced by the columns and constraints that it copies.
func ExpandLike(t *syntax.CreateTable, c sql.Catalog) (*syntax.CreateTable, error) {
	if len(t.Likes) == 0 {
		return t, nil
	}
	var text strings.Builder
	at := t.From
	for _, d := range t.Likes {
		o, ok := sql.FindRelation(t.Src, c, d.At, d.Relation)
		if !ok {
			return nil, t.Src.Fail(d.At, syntax.StateNoRelation, syntax.Suggest(d.Relation, c.Names()), "relation %q does not exist", d.Relation)
		}
		if err := sql.Allow(c, o, access.Select, nil); err != nil { // defaults and constraints are part of the definition
			return nil, err
		}
		text.WriteString(t.Src.Text[at:d.Text.From])
		text.WriteString(strings.Join(likeItems(&d, o), ", "))
		at = d.Text.To
	}
	text.WriteString(t.Src.Text[at:t.To])
	list, err := parser.For(t.Src).Parse(text.String())
	if err != nil {
		return nil, err
	}
	out, ok := list[0].(*syntax.CreateTable)
	if !ok {
		return nil, t.Src.Unsupported(t.Likes[0].At, "list the columns", "LIKE in this statement is not supported")
	}
	return out, nil
}

// likeItems are the columns and constraints that stand for LIKE o.
func likeItems(d *syntax.LikeDef, o *sql.Object) []string {
	var out []string
	for i, f := range o.Columns {
		if o.Hides(i) {
			continue
		}
		c := &millracev1.Column{Name: f.Name}
		if o.Stream != nil {
			c = o.Stream.Columns[i]
		}
		text := syntax.NameText(f.Name) + " " + deparse.TypeText(c, f)
		switch {
		case c.Identity == millracev1.Identity_IDENTITY_SERIAL && slices.Contains(d.With, "defaults"),
			c.Identity != 0 && c.Identity != millracev1.Identity_IDENTITY_SERIAL && slices.Contains(d.With, "identity"):
			text = deparse.ColumnDefinition(o.Stream, c, f)
		default:
			if c.NotNull {
				text += " NOT NULL"
			}
			if c.Default != "" && slices.Contains(d.With, "defaults") {
				text += " DEFAULT " + syntax.ShownDefault(c.Default)
			}
			if c.Generated != "" && slices.Contains(d.With, "generated") {
				text += " GENERATED ALWAYS AS (" + c.Generated + ") STORED"
			}
		}
		out = append(out, text)
	}
	if o.Stream == nil {
		return out
	}
	if slices.Contains(d.With, "indexes") {
		if key, _ := o.PrimaryKey(); key != nil {
			out = append(out, "PRIMARY KEY ("+syntax.NameList(sql.ColumnNames(o.Columns, key))+")")
		}
		for _, u := range o.Uniques {
			if !u.Bare && !u.Primary {
				out = append(out, deparse.UniqueText(o, &u))
			}
		}
	}
	if slices.Contains(d.With, "constraints") {
		for _, c := range o.Stream.Checks {
			out = append(out, "CONSTRAINT "+syntax.NameText(c.Name)+" CHECK ("+c.Expression+")")
		}
	}
	return out
}

// LikeIndexes returns the CREATE INDEX statements for the indexes that LIKE copies, except those of constraints. on is the new table's quoted name.
func LikeIndexes(t *syntax.CreateTable, on string, c sql.Catalog) []string {
	var out []string
	for _, d := range t.Likes {
		o, ok := sql.FindRelation(t.Src, c, d.At, d.Relation)
		if !ok || o.Stream == nil || !slices.Contains(d.With, "indexes") {
			continue
		}
		for _, ix := range o.Indexes {
			kind, end := "CREATE INDEX ON ", ""
			if at := slices.IndexFunc(o.Uniques, func(u sql.Unique) bool { return u.Index == ix.ID }); at >= 0 {
				u := &o.Uniques[at]
				if !u.Bare {
					continue
				}
				if kind = "CREATE UNIQUE INDEX ON "; u.NullsEqual {
					end = " NULLS NOT DISTINCT"
				}
				if u.Where != nil {
					end += " WHERE " + u.Where.Expression
				}
			}
			texts := make([]string, len(ix.Columns))
			for i, c := range ix.Columns {
				if texts[i] = syntax.NameText(o.Columns[c].Name); record.IsComputed(o.Columns[c].Name) {
					texts[i] = "(" + o.ColumnText(c) + ")"
				}
				texts[i] += syntax.IndexOrderText(ix.Order, i)
			}
			out = append(out, kind+on+" ("+strings.Join(texts, ", ")+")"+end)
		}
	}
	return out
}
