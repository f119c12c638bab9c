package bind

import (
	"errors"
	"regexp"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A literal of a time that package record can't read by itself means an expression: 'today' depends on the statement's clock, and
// '2026-01-01 10:00 Europe/Berlin' on the table of time zones.

// clockDays are the days that a word means, from that of now().
var clockDays = map[string]string{"today": "0", "tomorrow": "1", "yesterday": "-1"}

// zonedText is a time followed by the name of a zone.
var zonedText = regexp.MustCompile(`^(.*\d(?:\s*(?i:am|pm))?)\s+([A-Za-z][A-Za-z0-9_+\-]*(?:/[A-Za-z0-9_+\-]+)*)$`)

// clockText returns what a literal of type t means; nil: no more than package record says, whose error err is.
func (b *Binder) clockText(n *tree.Node, t record.Type, err error) (*tree.Node, error) {
	var f *fault.Error
	if !errors.As(err, &f) || f.GetSQLState() != syntax.StateUnsupported || !tree.IsTime(t) && t != record.Time {
		return nil, nil
	}
	text := strings.TrimSpace(string(n.Value.Bytes))
	if m := zonedText.FindStringSubmatch(text); m != nil {
		local, err := b.Typer().ParseLiteral(n.Pos, record.Timestamp, m[1])
		if err != nil || t != record.TimestampTZ { // PostgreSQL passes over the zone of the other types
			return nil, nil
		}
		return b.Typer().Call("timezone", n.Pos, []*tree.Node{tree.Text(m[2], n.Pos), tree.Constant(local, n.Pos)})
	}
	word := syntax.LowerASCII(text)
	days, day := clockDays[word]
	if b.live || b.noAggs == "DEFAULT" || !day && word != "now" {
		return nil, nil // kept as text, and looked at again each time, they would mean another time than in PostgreSQL
	}
	of := func(arg syntax.Expr, t record.Type) syntax.Expr {
		return &syntax.CastTo{At: syntax.At(n.Pos), Arg: arg, Type: t, Name: t.String()}
	}
	var e syntax.Expr = &syntax.Call{At: syntax.At(n.Pos), Name: "now", Syntax: true}
	if day {
		e = &syntax.Operator{At: syntax.At(n.Pos), Op: "+", Left: of(e, record.Date), Right: &syntax.Constant{At: syntax.At(n.Pos), Kind: syntax.LitNumber, Text: days}}
	}
	if t == record.Time {
		e = of(e, record.Timestamp)
	}
	return b.Bind(of(e, t))
}
