package compile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// RenameInPolicy returns the text and the conditions of a policy after a column of a relation is renamed. before and after are the pinned
// catalogs with the old and the new name. The result is nil unless every name in the new text refers to the same column as before.
func RenameInPolicy(view *sql.Object, p *internalv1.RowPolicy, relation uint64, from, to string, before, after sql.Catalog) *internalv1.ChangePolicy {
	was, err := policyReferences(view, view.Text, before)
	tokens, invalid := token.Scan(view.Text)
	word := func(t token.Token) string { return syntax.Identifier(view.Text[t.From:t.To]) }
	tail, known := strings.CutPrefix(view.Text, policyHead(p.Using, p.Check))
	if err != nil || invalid != nil || !known || slices.ContainsFunc(tokens, func(t token.Token) bool { return word(t) == "natural" }) {
		return nil
	}
	renamed := map[int]bool{} // by token
	for _, r := range was {
		if r.Name == nil || r.Relation != relation || r.Name.Name != from {
			continue
		}
		at := slices.IndexFunc(tokens, func(t token.Token) bool { return t.From == r.Name.Pos() })
		for at >= 0 && at+2 < len(tokens) && tokens[at+1].Kind == token.Dot {
			at += 2
		}
		renamed[at] = true
	}
	if len(renamed) == 0 { // it uses the whole row, whose keys in JSON would change
		return nil
	}
	rewrite := func(condition string, start int) string {
		end := start + len(condition)
		for i, t := range slices.Backward(tokens) {
			if renamed[i] && t.From >= start && t.To <= end {
				condition = condition[:t.From-start] + syntax.NameText(to) + condition[t.To-start:]
			}
		}
		return condition
	}
	using, check := rewrite(p.Using, len(beforeUsing)), rewrite(p.Check, len(beforeUsing+cmp.Or(p.Using, "false")+beforeCheck))
	text := policyHead(using, check) + tail
	if is, err := policyReferences(view, text, after); err != nil || !slices.EqualFunc(was, is, func(a, b bind.ColumnReference) bool { return a.Column == b.Column }) {
		return nil
	}
	return &internalv1.ChangePolicy{Sql: text, Policy: &internalv1.RowPolicy{Using: using, Check: check}}
}

func policyReferences(view *sql.Object, text string, c sql.Catalog) ([]bind.ColumnReference, error) {
	query, err := ParsePolicy(text)
	if err != nil {
		return nil, err
	}
	view.PinSource(query.Src)
	return bind.PolicyReferences(query, c)
}
