package columnscan

import (
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/textsearch"
)

// test consults the indexes of the open file. It returns Read unless they prove that a predicate is true for no row. A nil test proves nothing.
type test func(s *Scanner) (Outcome, error)

// anyExcludes is the test of a conjunction.
func anyExcludes(tests []test) test {
	if tests = slices.DeleteFunc(tests, func(t test) bool { return t == nil }); len(tests) == 0 {
		return nil
	}
	return func(s *Scanner) (Outcome, error) {
		for _, t := range tests {
			if outcome, err := t(s); outcome != Read || err != nil {
				return outcome, err
			}
		}
		return Read, nil
	}
}

// allExclude is the test of a disjunction.
func allExclude(tests []test) test {
	if slices.ContainsFunc(tests, func(t test) bool { return t == nil }) {
		return nil
	}
	return func(s *Scanner) (outcome Outcome, err error) {
		for _, t := range tests {
			if outcome, err = t(s); outcome == Read || err != nil {
				break
			}
		}
		return outcome, err
	}
}

// testOfJoin returns the test of a join filter.
func (s *Scanner) testOfJoin(f *plan.JoinFilter) test {
	t := s.schema[f.Column].Type
	if t.Varlen() {
		return nil
	}
	return onColumn(&plan.Expr{Kind: plan.ExprCol, Col: f.Column, Type: t}, func(_ *Scanner, c *columnar.Column) (Outcome, error) {
		return unless(c.Min <= f.Max && c.Max >= f.Min, ByRange), nil
	})
}

// flipped gives each comparison for swapped operands.
var flipped = map[string]string{"eq": "eq", "lt": "gt", "le": "ge", "gt": "lt", "ge": "le"}

// testOf returns the test of a predicate whose constants are folded.
func testOf(e *plan.Expr) test {
	switch e.Kind {
	case plan.ExprAnd, plan.ExprOr:
		tests := make([]test, len(e.Args))
		for i := range tests {
			tests[i] = testOf(&e.Args[i])
		}
		if e.Kind == plan.ExprOr {
			return allExclude(tests)
		}
		return anyExcludes(tests)
	case plan.ExprIsNil:
		return onColumn(&e.Args[0], func(_ *Scanner, c *columnar.Column) (Outcome, error) { return unless(c.Nulls > 0, ByRange), nil })
	case plan.ExprCall:
		if len(e.Args) == 2 && e.Args[0].Kind == plan.ExprConst && flipped[e.Func] != "" {
			return testOfCall(flipped[e.Func], &e.Args[1], e.Args[:1])
		}
		if len(e.Args) >= 2 {
			return testOfCall(e.Func, &e.Args[0], e.Args[1:])
		}
	}
	return nil
}

// testOfCall returns the test of a function whose arguments after the first are constants.
func testOfCall(function string, subject *plan.Expr, args []plan.Expr) test {
	if slices.ContainsFunc(args, func(arg plan.Expr) bool { return arg.Kind != plan.ExprConst || arg.Const.Null }) {
		return nil
	}
	v, isText := *args[0].Const, subject.Type == record.Text
	switch {
	case function == "eq" && v.Type == subject.Type:
		return testOfValues(subject, []record.Value{v})
	case function == "any_eq" && v.Type == record.ArrayOf(subject.Type) && !subject.Type.IsArray():
		return testOfValues(subject, elements(v))
	case flipped[function] != "" && v.Type == subject.Type && columnar.Ordered(v.Type):
		// Different values may have the same key, so a strict comparison is tested like the other one.
		low, high := int64(math.MinInt64), columnar.OrderKey(v)
		if function == "gt" || function == "ge" {
			low, high = high, math.MaxInt64
		}
		return onColumn(subject, func(_ *Scanner, c *columnar.Column) (Outcome, error) {
			return unless(c.Min <= high && low <= c.Max, ByRange), nil
		})
	case (function == "like" || function == "ilike") && isText:
		pieces := likePieces(v.Bytes)
		return testOfWords(subject, func(mayContain func([]byte) bool) bool {
			return !slices.ContainsFunc(pieces, func(piece []byte) bool { return !mayContain(piece) })
		})
	case function == plan.TextSearch && isText && len(args) == 2:
		if query, err := textsearch.Parse(string(args[1].Const.Bytes), v.Bytes); err == nil {
			return testOfWords(subject, query.Possible)
		}
	case function == plan.TextMatch && isText && len(args) == 2:
		config, unknown := textsearch.ParseConfig(args[1].Const.Bytes)
		if query, err := textsearch.ParseQuery(v.Bytes); err == nil && unknown == nil {
			return testOfWords(subject, func(mayContain func([]byte) bool) bool { return config.Possible(query, mayContain) })
		}
	}
	return nil
}

func unless(possible bool, outcome Outcome) Outcome {
	if possible {
		return Read
	}
	return outcome
}

// onColumn returns a test of the stored column that an expression names. It returns nil if the expression is not a column.
func onColumn(e *plan.Expr, check func(s *Scanner, c *columnar.Column) (Outcome, error)) test {
	if e.Kind != plan.ExprCol {
		return nil
	}
	return func(s *Scanner) (Outcome, error) {
		if c := s.storedFor(e.Col); c != nil {
			return check(s, c)
		}
		return Read, nil
	}
}

// elements returns those of an array that are not NULL, or nil if it cannot be decoded.
func elements(array record.Value) []record.Value {
	all := record.NewColumn(array.Type.Elem(), 0)
	if record.DecodeArray(array.Bytes, &all) != nil {
		return nil
	}
	var values []record.Value
	for i := range all.N {
		if !all.Null(i) {
			values = append(values, all.Value(i))
		}
	}
	return values
}

// testOfValues is the test for an expression that must equal one of some values.
func testOfValues(subject *plan.Expr, values []record.Value) test {
	switch {
	case len(values) == 0:
		return nil
	case subject.Kind == plan.ExprCall && subject.Func == "json_get_text":
		return testOfField(subject, values)
	}
	return onColumn(subject, func(s *Scanner, c *columnar.Column) (Outcome, error) { return s.find(c, values) })
}

func (s *Scanner) find(c *columnar.Column, values []record.Value) (Outcome, error) {
	inRange := func(v record.Value) bool { key := columnar.OrderKey(v); return c.Min <= key && key <= c.Max }
	if columnar.Ordered(c.Type) && !slices.ContainsFunc(values, inRange) {
		return ByRange, nil
	}
	found, err := s.file.MayContain(c, values)
	return unless(found, ByBloomFilter), err
}

// testOfField is testOfValues for `column ->> 'key'`, which returns a string without its quotes, and any other value as JSON text.
func testOfField(get *plan.Expr, values []record.Value) test {
	key, ok := constantText(&get.Args[1])
	if !ok {
		return nil
	}
	var stored []record.Value
	for _, v := range values {
		stored = append(stored, record.Value{Type: record.Bytea, Bytes: v.Bytes}, record.Value{Type: record.Bytea, Bytes: record.AppendJSONString(nil, v.Bytes)})
	}
	return onColumn(&get.Args[0], func(s *Scanner, c *columnar.Column) (Outcome, error) {
		field, known := c.Field(key)
		if !known || field == nil {
			return unless(!known, ByDictionary), nil
		}
		return s.find(field, stored)
	})
}

func constantText(e *plan.Expr) (string, bool) {
	if e.Kind != plan.ExprConst || e.Type != record.Text || e.Const.Null {
		return "", false
	}
	return string(e.Const.Bytes), true
}

// testOfWords is the test for a condition on the words of a text, or of its lower case, which has the same words.
func testOfWords(subject *plan.Expr, possible func(mayContain func(piece []byte) bool) bool) test {
	if subject.Kind == plan.ExprCall && subject.Func == "lower" {
		subject = &subject.Args[0]
	}
	return onColumn(subject, func(s *Scanner, c *columnar.Column) (_ Outcome, err error) {
		found := possible(func(piece []byte) (found bool) {
			if err == nil {
				found, err = s.file.MayContainText(c, piece)
			}
			return found
		})
		return unless(found, ByWords), err
	})
}

// likePieces returns pieces of normalized text that every match of a LIKE or ILIKE pattern contains.
func likePieces(pattern []byte) (pieces [][]byte) {
	// A digit stands for each wildcard while the pattern is normalized, so that a word beside a wildcard does not get a separator.
	const wildcard = "0"
	var literal strings.Builder
	before := ""
	end := func(after string) {
		text := textsearch.Normalize(nil, []byte(before+literal.String()+after))
		if literal.Len() > 0 {
			pieces = append(pieces, text[2*len(before):len(text)-2*len(after)])
		}
		literal.Reset()
		before = wildcard
	}
	for i := 0; i < len(pattern); i++ {
		switch c := pattern[i]; {
		case c == '%' || c == '_':
			end(wildcard)
		case c == '\\' && i+1 == len(pattern):
			return nil // the stage reports the error
		case c == '\\':
			i++
			literal.WriteByte(pattern[i])
		default:
			literal.WriteByte(c)
		}
	}
	end("")
	return pieces
}
