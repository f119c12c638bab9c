package syntax

import (
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/token"
)

// Redacted returns the text of a statement for a list of running statements. It never contains a secret: only queries and changes of rows keep
// their constants, and only if constants is set. It may be called while the statement runs.
func Redacted(st Statement, constants bool) string {
	text := writtenText(st)
	switch st.(type) {
	case *Select, *Insert, *Update, *Delete, *Merge, *WithChanges, *Subscribe, *ExplainStatement, *Show, *CreateView, *ChangeView, *CreateTableAs:
		if constants {
			return text
		}
		return mask(text, false)
	}
	return mask(text, true)
}

// WrittenLength returns the length of a statement as its client sent it, in bytes.
func WrittenLength(st Statement) int { return len(writtenText(st)) }

// writtenText returns a statement as its client sent it.
func writtenText(st Statement) string {
	b, ok := st.(interface{ base() *Base })
	switch {
	case !ok:
		return st.Text()
	case b.base().Bound != nil && b.base().Bound.Text != "":
		return b.base().Bound.Text
	case b.base().Src == nil:
		return ""
	}
	return b.base().Src.Text[b.base().From:b.base().To]
}

// mask replaces the constants of a text and removes its comments. With options it also replaces whatever follows an equals sign, because the
// value of an option needs no quotes.
func mask(text string, options bool) string {
	tokens, err := (&Source{Text: text}).Scan()
	if err != nil {
		return ""
	}
	var out strings.Builder
	for i, t := range tokens {
		if i > 0 && t.From > tokens[i-1].To {
			out.WriteByte(' ')
		}
		switch word := text[t.From:t.To]; {
		case t.Kind == token.Integer, t.Kind == token.Float:
			out.WriteString("...")
		case t.Kind == token.String, t.Kind == pgquery.Token_USCONST, t.Kind == pgquery.Token_BCONST, t.Kind == pgquery.Token_XCONST,
			options && i > 0 && tokens[i-1].Kind == token.Equals:
			out.WriteString("'...'")
		default:
			out.WriteString(word)
		}
	}
	return out.String()
}
