package parser

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/syntax"
)

// WithViewOptions returns the stored definition of a materialized view with other values of some options, or with reset without these options.
func WithViewOptions(text string, options []syntax.Option, reset bool) (string, error) {
	v, err := StoredView(text)
	if err != nil {
		return "", err
	}
	var list []string
	for _, o := range v.Options {
		if !slices.ContainsFunc(options, func(changed syntax.Option) bool { return changed.Name == o.Name }) {
			list = append(list, text[o.At:o.ValueEnd])
		}
	}
	for i := 0; i < len(options) && !reset; i++ {
		list = append(list, options[i].Name+" = "+syntax.LiteralText(options[i].Value))
	}
	clause := ""
	if len(list) > 0 {
		clause = "WITH (" + strings.Join(list, ", ") + ") "
	}
	return text[:v.OptionsFrom] + clause + text[v.OptionsTo:], nil
}

// Continued returns the view with the query of a CONTINUE AS, and with the column names and options of a stored definition. text is the new
// definition to store.
func Continued(stored string, query *syntax.CreateView) (next *syntax.CreateView, text string, err error) {
	old, err := StoredView(stored)
	if err != nil {
		return nil, "", err
	}
	v := *query
	v.History, v.Retention, v.StateTTL, v.StartNow, v.EmitFinal = old.History, old.Retention, old.StateTTL, old.StartNow, old.EmitFinal || query.EmitFinal
	// Errors can only point into the new text.
	v.NameAt, v.EmitAt, v.RetentionAt, v.StateTTLAt = v.QueryAt, v.QueryAt, v.QueryAt, v.QueryAt
	for _, c := range old.Columns {
		v.Columns = append(v.Columns, syntax.ColumnRef{At: syntax.At(v.QueryAt), Name: c.Name})
	}
	text = stored[:old.OptionsTo]
	if old.EmitFinal && old.EmitAt >= old.OptionsTo { // it was no option
		text += "EMIT ON WINDOW CLOSE "
	}
	return &v, text + "AS " + v.Src.Stored(v.QueryAt, v.To), nil
}
