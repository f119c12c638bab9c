package ddl

import (
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// options parses the WITH clause of a materialized view or an alert, and returns its options without allow_data_loss.
func (p viewParser) options(known []string) ([]syntax.Option, error) {
	v := p.view
	v.OptionsFrom = p.Pos()
	options, err := clause.Options(p.Cursor, append(slices.Clip(known), syntax.OptionAllowDataLoss))
	v.OptionsTo = p.Pos()
	at := slices.IndexFunc(options, func(o syntax.Option) bool { return o.Name == syntax.OptionAllowDataLoss })
	switch {
	case err != nil || at < 0:
		return options, err
	case len(options) == 1:
		v.AllowLossAt = syntax.Span{From: v.OptionsFrom, To: v.OptionsTo}
	case at == 0:
		v.AllowLossAt = syntax.Span{From: options[0].At, To: options[1].At}
	default:
		v.AllowLossAt = syntax.Span{From: options[at-1].ValueEnd, To: options[at].ValueEnd}
	}
	v.AllowLoss, err = allowsLoss(v.Src, options[at])
	return slices.Delete(options, at, at+1), err
}

// trailingAllowLoss removes WITH (allow_data_loss = value) from the end of a statement, and returns the value.
func trailingAllowLoss(c *cursor.Cursor) (bool, error) {
	const length = 6 // in tokens
	first := len(c.Tokens) - length
	if first < c.Index || c.Word(first) != "with" || c.Word(first+2) != syntax.OptionAllowDataLoss {
		return false, nil
	}
	options, err := clause.Options(cursor.New(c.Src, c.Tokens[first:]), []string{syntax.OptionAllowDataLoss})
	if err != nil {
		return false, err
	}
	c.Tokens = c.Tokens[:first]
	return allowsLoss(c.Src, options[0])
}

func allowsLoss(src *syntax.Source, o syntax.Option) (bool, error) {
	v, err := record.ParseText(record.Boolean, o.Value)
	if err != nil {
		return false, src.Fail(o.ValueAt, syntax.StateParameter, "use true or false", "invalid value %q for option %s", o.Value, o.Name)
	}
	return v.Int != 0, nil
}
