package promquery

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/prometheus/prometheus/promql/parser"
)

// SyntaxState is the SQLSTATE of a query that cannot be parsed.
const SyntaxState = "42601"

// Limits of a query's text. The engine recurses for each operator, and checks types in quadratic time.
const (
	MaxQueryBytes = 256 << 10
	maxOperators  = 1000
)

// Parser returns a parser that refuses expressions beyond the limits.
func Parser() parser.Parser {
	return boundedParser{parser.NewParser(parser.Options{EnableExperimentalFunctions: true})}
}

type boundedParser struct{ parser.Parser }

func (p boundedParser) ParseExpr(text string) (parser.Expr, error) {
	if len(text) > MaxQueryBytes {
		return nil, fmt.Errorf("the query has %d bytes, but the limit is %d", len(text), MaxQueryBytes)
	}
	var item parser.Item
	for lexer, operators := parser.Lex(text), 0; len(text) > maxOperators && item.Typ != parser.EOF && item.Typ != parser.ERROR; {
		if lexer.NextItem(&item); item.Typ.IsOperator() || item.Typ == parser.LEFT_PAREN || item.Typ == parser.LEFT_BRACKET {
			operators++
		}
		if operators > maxOperators {
			return nil, fmt.Errorf("the query has more than %d operators and parentheses; move parts of it into recording rules", maxOperators)
		}
	}
	return p.Parser.ParseExpr(text)
}

// labelGrowth bounds the label values that an expression can make from one of n bytes: factor × n + constant. The engine limits only samples, and
// nested calls of label_replace or label_join multiply a length.
type labelGrowth struct{ factor, constant float64 }

func (g labelGrowth) bytes(n int) int64 { return int64(min(g.factor*float64(n)+g.constant, 1<<50)) }

func growthOf(expr parser.Node) labelGrowth {
	g := labelGrowth{1, 32} // count_values makes a label of a number
	for child := range parser.ChildrenIter(expr) {
		inner := growthOf(child)
		g = labelGrowth{max(g.factor, inner.factor), max(g.constant, inner.constant)}
	}
	call, ok := expr.(*parser.Call)
	if !ok || call.Func.Name != "label_replace" && call.Func.Name != "label_join" {
		return g
	}
	text := call.Args[2].String() // the replacement or the separator
	copies, repeats := max(strings.Count(text, "$"), 1), 1
	if call.Func.Name == "label_join" {
		copies, repeats = max(len(call.Args)-3, 1), len(call.Args)-3
	}
	return labelGrowth{min(g.factor*float64(copies), 1<<50), g.constant*float64(copies) + float64(repeats*len(text))}
}

// subqueryBytes returns the memory of one series in the longest subquery of an expression that is evaluated over a period. The engine steps through a
// subquery even if it selects nothing.
func subqueryBytes(expr parser.Node, period, defaultStep time.Duration) (bytes int64) {
	if sub, ok := expr.(*parser.SubqueryExpr); ok {
		period = min(period, math.MaxInt64-sub.Range) + sub.Range
		bytes = sampleBytes * int64(period/max(cmp.Or(sub.Step, defaultStep), time.Millisecond))
	}
	for child := range parser.ChildrenIter(expr) {
		bytes = max(bytes, subqueryBytes(child, period, defaultStep))
	}
	return bytes
}
