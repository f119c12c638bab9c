package convert

import (
	"strconv"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// patternParser parses the regular expression of PATTERN:
//
//	choice     = sequence { "|" sequence }
//	sequence   = { primary [ quantifier [ "?" ] ] }
//	primary    = variable | "(" choice ")"
//	quantifier = "*" | "+" | "?" | "{" n "}" | "{" [ n ] "," [ m ] "}"
//
// Its recursion is bounded by MaxNesting, which the statement's tokens have passed.
type patternParser struct {
	*cursor.Cursor
	out *syntax.MatchRecognize
}

// pattern parses PATTERN (...).
func (p *matchParser) pattern() error {
	if !p.Accept("pattern") || p.Tokens[p.Index].Kind != token.Open {
		return p.Expected("PATTERN (...)")
	}
	end := p.Closing(p.Index)
	// PostgreSQL's scanner makes one operator of several characters, such as +? or *|.
	var tokens []token.Token
	for _, t := range p.Tokens[p.Index : end+1] {
		if t.Kind != pgquery.Token_Op {
			tokens = append(tokens, t)
			continue
		}
		for at := t.From; at < t.To; at++ {
			tokens = append(tokens, token.Token{Kind: t.Kind, From: at, To: at + 1})
		}
	}
	pos, inside := p.Pos(), &patternParser{cursor.New(p.Src, tokens), p.out}
	var err error
	if p.out.Pattern, err = inside.primary(); err != nil {
		return err
	}
	switch {
	case len(p.out.Variables) == 0:
		return p.Src.Fail(pos, syntax.StateSyntax, "write PATTERN (a b+)", "PATTERN has no variables")
	case p.out.Pattern.Size() > plan.MaxPatternSize:
		return p.Src.Fail(pos, syntax.StateTooLong, "use + or * with a condition on count() in DEFINE", "PATTERN has more than %d elements when its repetitions are written out", plan.MaxPatternSize)
	}
	p.Index = end + 1
	return nil
}

func (p *patternParser) peek(symbol string) bool { return !p.Done() && p.Text(p.Index) == symbol }

func (p *patternParser) symbol(symbol string) bool {
	found := p.peek(symbol)
	if found {
		p.Index++
	}
	return found
}

// group returns a sequence or choice, or its only item.
func group(kind plan.PatternKind, items []plan.Pattern) plan.Pattern {
	if len(items) == 1 {
		return items[0]
	}
	return plan.Pattern{Kind: kind, Items: items}
}

func (p *patternParser) choice() (plan.Pattern, error) {
	var choices []plan.Pattern
	for more := true; more; more = p.symbol("|") {
		var items []plan.Pattern
		for !p.Done() && !p.peek("|") && !p.peek(")") {
			item, err := p.quantified()
			if err != nil {
				return item, err
			}
			items = append(items, item)
		}
		if len(items) == 0 && (len(choices) > 0 || p.peek("|")) {
			return plan.Pattern{}, p.Expected("a pattern variable")
		}
		choices = append(choices, group(plan.PatternSequence, items))
	}
	return group(plan.PatternChoice, choices), nil
}

func (p *patternParser) primary() (out plan.Pattern, err error) {
	switch {
	case p.symbol("("):
		if out, err = p.choice(); err == nil && !p.symbol(")") {
			err = p.Expected(`")"`)
		}
		return out, err
	case p.peek("^"), p.peek("$"):
		return out, p.Src.Unsupported(p.Pos(), "test PREV(column) IS NULL in DEFINE to find the first row of a key", "the anchors ^ and $ in PATTERN are not supported")
	case p.excludes():
		return out, p.Src.Unsupported(p.Pos(), "omit {- and -}, which have no effect with ONE ROW PER MATCH", "exclusion in PATTERN is not supported")
	case p.Peek() == "permute" && p.Index+1 < len(p.Tokens) && p.Text(p.Index+1) == "(":
		return out, p.Src.Unsupported(p.Pos(), "write the orders as alternatives: (a b | b a)", "PERMUTE is not supported")
	}
	name, pos, err := p.Identifier("a pattern variable")
	if err != nil {
		return out, err
	}
	i := p.out.VariableIndex(name)
	if i < 0 {
		if i = len(p.out.Variables); i == plan.MaxMatchVariables {
			return out, p.Src.Fail(pos, syntax.StateTooLong, "", "PATTERN has more than %d variables", plan.MaxMatchVariables)
		}
		p.out.Variables = append(p.out.Variables, syntax.MatchVariable{Name: name})
	}
	return plan.Pattern{Kind: plan.PatternVariable, Variable: i}, nil
}

func (p *patternParser) excludes() bool {
	return p.peek("{") && p.Index+1 < len(p.Tokens) && p.Text(p.Index+1) == "-"
}

func (p *patternParser) quantified() (plan.Pattern, error) {
	item, err := p.primary()
	out := plan.Pattern{Kind: plan.PatternRepeat, Items: []plan.Pattern{item}, Max: -1}
	switch {
	case err != nil:
	case p.symbol("*"):
	case p.symbol("+"):
		out.Min = 1
	case p.symbol("?"):
		out.Max = 1
	case !p.excludes() && p.symbol("{"):
		err = p.bounds(&out)
	default:
		return item, nil
	}
	out.Reluctant = p.symbol("?")
	return out, err
}

// bounds parses the rest of {n}, {n,}, {,m} or {n,m}.
func (p *patternParser) bounds(out *plan.Pattern) error {
	pos := p.Pos()
	number := func() int {
		if p.Done() {
			return -1
		}
		n, err := strconv.ParseUint(p.Text(p.Index), 10, 31)
		if err != nil {
			return -1
		}
		p.Index++
		return int(n)
	}
	low := number()
	if out.Min, out.Max = max(low, 0), low; p.symbol(",") {
		out.Max = number()
	} else if low < 0 {
		return p.Expected("a number")
	}
	switch {
	case !p.symbol("}"):
		return p.Expected(`"}"`)
	case out.Max == 0 || out.Max > 0 && out.Max < out.Min:
		return p.Src.Fail(pos, syntax.StateParameter, "", "the upper bound of a quantifier must be above 0 and at least its lower bound")
	}
	return nil
}
