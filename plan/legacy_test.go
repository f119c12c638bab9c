package plan

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/record"
)

func textConstant(s string) Expr {
	return Expr{Kind: ExprConst, Type: record.Text, Const: &record.Value{Type: record.Text, Bytes: []byte(s)}}
}

func callOf(name string, args ...Expr) Expr {
	return Expr{Kind: ExprCall, Type: record.Text, Func: name, Args: args}
}

func projecting(e Expr) Op { return Op{Kind: OpProject, Project: &Project{Exprs: []Expr{e}}} }

func encodeOp(t *testing.T, op Op) string {
	t.Helper()
	encoded, err := Marshal(&Plan{Version: Version, Stages: []Stage{{Ops: []Op{op}}}})
	if err != nil {
		t.Fatal(err)
	}
	return string(encoded)
}

func decodePlan(t *testing.T, encoded string) *Plan {
	t.Helper()
	p, err := Unmarshal([]byte(encoded))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Each case removes one mark from a new plan, which gives the plan of the release that lacked the mark.
func TestMarks(t *testing.T) {
	const revised, corrected = "@2", `,"corrected":true`
	text, instant := Expr{Kind: ExprCol, Type: record.Text}, Expr{Kind: ExprCol, Type: record.TimestampTZ}
	matching := func(pattern string) Op { return projecting(callOf("regexp_match_op", text, textConstant(pattern))) }
	months := Frame{Mode: "range", Start: FrameBound{Interval: record.Interval{Months: -1}}}
	for name, c := range map[string]struct {
		op       Op
		mark     string
		affected bool
	}{
		"class":            {matching(`\W`), corrected, true},
		"named class":      {matching(`[[:alpha:]]`), corrected, true},
		"option":           {matching(`(?i)k`), corrected, true},
		"other letters":    {matching(`[é]`), corrected, true},
		"plain pattern":    {matching(`^(a|b)+[0-9]{2}\.c$`), corrected, false},
		"variable pattern": {projecting(callOf("regexp_match_op", text, text)), corrected, true},
		"ignored case":     {projecting(callOf("regexp_replace", text, textConstant("k"), text, textConstant("gi"))), corrected, true},
		"all matches":      {projecting(callOf("regexp_replace", text, textConstant("k"), text, textConstant("g"))), corrected, false},
		"longest match":    {projecting(callOf("lower", callOf("regexp_substr", text, textConstant("a|ab")))), revised, true},
		"abbreviated zone": {projecting(callOf("timezone", textConstant("CET"), instant)), revised, true},
		"region":           {projecting(callOf("timezone", textConstant("Europe/Zurich"), instant)), revised, false},
		"year":             {projecting(callOf("extract", textConstant("year"), instant)), revised, true},
		"hour":             {projecting(callOf("extract", textConstant("hour"), instant)), revised, false},
		"real":             {projecting(callOf("assign", text, textConstant("real"))), revised, true},
		"array":            {projecting(Expr{Kind: ExprCast, Type: record.ArrayOf(record.BigInt), Args: []Expr{text}}), revised, true},
		"altitude":         {projecting(Expr{Kind: ExprCast, Type: record.Geometry, Args: []Expr{text}}), `,"altitudes":true`, true},
		"plain search":     {projecting(callOf(TextSearch, text, text, textConstant("plainto_tsquery"))), corrected, true},
		"web search":       {projecting(callOf(TextSearch, text, text, textConstant("websearch_to_tsquery"))), corrected, false},
		"path":             {projecting(callOf("jsonb_path_exists", text, textConstant("$.a"))), corrected, false},
		"path pattern":     {projecting(callOf("jsonb_path_exists", text, textConstant(`$ ? (@ like_regex "\\w")`))), corrected, true},
		"set function":     {Op{Unnest: &Unnest{Func: "regexp_matches", Args: []Expr{text, text}}}, corrected, true},
		"side by side":     {Op{Unnest: &Unnest{Func: RowsFrom, Args: []Expr{text, text}, Parts: []UnnestPart{{Func: "regexp_matches", Args: 2}}}}, revised, true},
		"months":           {Op{Window: &Window{Funcs: []WindowFunc{{Frame: months}}}}, `,"calendar":true`, true},
	} {
		t.Run(name, func(t *testing.T) {
			current := encodeOp(t, c.op)
			if !strings.Contains(current, c.mark) {
				t.Fatalf("a node of 0.5.0 needs %s in %s", c.mark, current)
			}
			if p := decodePlan(t, current); p.OutdatedCall() != "" || encodeOp(t, p.Stages[0].Ops[0]) != current {
				t.Errorf("a new plan does not survive its encoding: %q is outdated", p.OutdatedCall())
			}
			earlier := strings.ReplaceAll(current, c.mark, "")
			p := decodePlan(t, earlier)
			if got := p.OutdatedCall(); (got != "") != c.affected {
				t.Errorf("the outdated call is %q", got)
			}
			if again := decodePlan(t, encodeOp(t, p.Stages[0].Ops[0])); again.OutdatedCall() != p.OutdatedCall() {
				t.Errorf("after another encoding, the outdated call is %q", again.OutdatedCall())
			}
			if !Equal([]byte(earlier), []byte(current)) {
				t.Error("the earlier plan is not equal to the new one")
			}
		})
	}
}

// Package inherit identifies a call by its encoding without the arguments.
func TestOutdatedCallDiffersWithoutArguments(t *testing.T) {
	current := encodeOp(t, projecting(callOf("assign", textConstant("1"), textConstant("real"))))
	identity := func(encoded string) string {
		e := decodePlan(t, encoded).Stages[0].Ops[0].Project.Exprs[0]
		e.Args = nil
		b, _ := json.Marshal(&e)
		return string(b)
	}
	if identity(current) == identity(strings.ReplaceAll(current, revisionSuffix, "")) {
		t.Errorf("both calls are %s", identity(current))
	}
}

func TestEarlierJavaScript(t *testing.T) {
	for _, c := range []struct {
		source   string
		arg      record.Type
		affected bool
	}{
		{`function f(d) {}`, record.Text, true},
		{`/*{"args":[],"result":{}}*/function f(d) {}`, record.JSONB, false},
		{`/*{"args":[],"result":{},"noBigInt":true}*/function f(d) {}`, record.JSONB, true},
		{`/*{"args":[],"result":{},"noBigInt":true}*/function f(d) {}`, record.Text, false},
	} {
		p := decodePlan(t, encodeOp(t, projecting(Expr{Kind: ExprJavaScript, Func: "f@2", Args: []Expr{textConstant(c.source), {Kind: ExprCol, Type: c.arg}}})))
		if got := p.OutdatedCall(); (got == "the function f@2") != c.affected {
			t.Errorf("%s with %s: the outdated call is %q", c.source, c.arg, got)
		}
	}
}

func TestFactsInEarlierNotes(t *testing.T) {
	notes, _ := json.Marshal([]string{storedNewestWindow, storedSharedLabels})
	if p := decodePlan(t, `{"version":15,"notes":`+string(notes)+`}`); !p.NewestWindow || !p.SharedLabels {
		t.Errorf("the plan is %+v", p)
	}
}

func TestPlannerFault(t *testing.T) {
	of := func(revision int, op Op, notes ...string) *Plan {
		return &Plan{Revision: revision, Stages: []Stage{{Ops: []Op{op}}}, Notes: notes}
	}
	column := Expr{Kind: ExprCol, Type: record.Text}
	plain, trimmed := projecting(column), projecting(callOf("rtrim", column))
	for want, c := range map[string][2]*Plan{
		"CHAR":      {of(Revision, plain), of(Revision, trimmed)},
		"SESSION":   {of(0, plain), of(Revision, plain, storedFilteredSessions)},
		"pattern":   {of(0, Op{Match: &Match{}}), of(Revision, Op{Match: &Match{PerKey: true}})},
		"watermark": {of(0, Op{DropLate: &DropLate{}}), of(Revision, Op{DropLate: &DropLate{Ties: true}})},
		"order":     {of(0, Op{Unnest: &Unnest{}}), of(Revision, Op{Unnest: &Unnest{Ordinality: true}})},
		"^$":        {of(0, trimmed), of(Revision, trimmed)},
	} {
		if got := c[0].PlannerFault(c[1]); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got %q, want %s", got, want)
		}
		if got := c[1].PlannerFault(c[1]); got != "" {
			t.Errorf("a new plan has the fault %q", got)
		}
	}
}
