package pattern_test

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// randomPattern returns a pattern over the variables a, b and c that matches at least one row, and the same as a regular expression.
func randomPattern(rng *rand.Rand, depth int) (plan.Pattern, string) {
	if depth == 0 || rng.IntN(5) == 0 {
		v := rng.IntN(3)
		return plan.Pattern{Kind: plan.PatternVariable, Variable: v}, "abc"[v : v+1]
	}
	p, x := randomPattern(rng, depth-1)
	q, y := randomPattern(rng, depth-1)
	switch rng.IntN(3) {
	case 0:
		return plan.Pattern{Kind: plan.PatternSequence, Items: []plan.Pattern{p, q}}, x + y
	case 1:
		return plan.Pattern{Kind: plan.PatternChoice, Items: []plan.Pattern{p, q}}, "(" + x + "|" + y + ")"
	}
	repeat, quantifier := plan.Pattern{Kind: plan.PatternRepeat, Items: []plan.Pattern{p}, Min: 1, Max: -1}, "+"
	if rng.IntN(2) == 0 {
		repeat.Max, quantifier = 3, "{1,3}"
	}
	if rng.IntN(2) == 0 {
		repeat.Reluctant, quantifier = true, quantifier+"?"
	}
	return repeat, "(" + x + ")" + quantifier
}

// The operator finds the same matches as package regexp, with rows out of order and a restart before each tick.
func TestMatchesAgreeWithRegexp(t *testing.T) {
	at, flag := record.Field{Type: record.TimestampTZ}, record.Field{Type: record.Boolean}
	in, out := record.Schema{at, flag, flag, flag}, record.Schema{at, at}
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		p, expression := randomPattern(rng, 3)
		ops := []plan.Op{flowtest.ScanOp(in), {Kind: plan.OpMatch, Inputs: []int{0}, Schema: out, Match: &plan.Match{
			Order: []plan.SortKey{{Col: 0}}, Timed: true, Pattern: p, Skip: plan.SkipPastLastRow,
			Variables: []plan.MatchVariable{{Name: "a", Column: 2}, {Name: "b", Column: 3}, {Name: "c", Column: 4}},
			Refs: []plan.MatchRef{
				{Kind: plan.RefFirst, Type: at.Type, Variables: plan.AllVariables},
				{Kind: plan.RefLast, Type: at.Type, Variables: plan.AllVariables},
			},
			Output: []int{0, 1},
		}}}
		text := make([]byte, 100)
		for i := range text {
			text[i] = "abc"[rng.IntN(3)]
		}
		text = append(text, '.') // ends all partial matches

		var got [][]int
		state := &opstate.MemState{}
		for sent := 0; sent < len(text); {
			d := record.NewDelta(in, 0)
			d.N = min(1+rng.IntN(12), len(text)-sent)
			for _, i := range rng.Perm(d.N) {
				d.Cols[0].AppendInt(int64(sent + i))
				for v := range 3 {
					d.Cols[1+v].AppendBool(text[sent+i] == "abc"[v])
				}
			}
			sent += d.N
			watermark := sent - 1
			if sent < len(text) {
				watermark -= rng.IntN(d.N)
			}
			f := flowtest.New(t, ops, operator.Env{State: state})
			flowtest.Push(t, f, 0, d)
			matches := flowtest.EndTick(t, f, ids.Tick(sent), int64(watermark))
			for i := range matches.N {
				got = append(got, []int{int(matches.Cols[0].Ints[i]), int(matches.Cols[1].Ints[i]) + 1})
			}
		}
		slices.SortFunc(got, slices.Compare)
		if want := regexp.MustCompile(expression).FindAllIndex(text, -1); !slices.EqualFunc(got, want, slices.Equal) {
			t.Fatalf("%s matches %s at\n%v, want\n%v", expression, text, got, want)
		}
	})
}
