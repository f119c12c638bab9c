package plan

import (
	"bytes"
	"encoding/json"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// This file reads the plans of earlier releases, and recognizes those whose stored results may be wrong.
//
// Releases up to 0.5.0 kept several meanings of a function, and chose one by marks in the encoded plan. This release has one meaning, and its plans
// have no marks in memory. The encoding still has them for two reasons: a node of 0.5.0 needs them to choose the current meaning, and their absence
// shows that a view has results of an earlier one.

// Revision is the Plan.Revision of a new view. The plans of 0.3.0 and earlier have none.
const Revision = 1

// revisionSuffix follows the name of a function whose results changed in 0.2.0, and that of a cast to REAL, which changed in 0.6.0.
const revisionSuffix = "@2"

// marks is a set of marks in the encoding of a call.
type marks uint8

const (
	markRevised   marks = 1 << iota // revisionSuffix
	markAltitudes                   // since 0.4.0, GeoJSON may have altitudes
	markCorrected                   // since 0.5.0, patterns follow Unicode, and text search follows PostgreSQL
)

// revised has the functions with markRevised, and their lowest and highest numbers of arguments.
var revised = map[string][2]int{
	"regexp_count": {2, 4}, "regexp_instr": {2, 7}, "regexp_match": {2, 3}, "regexp_matches": {2, 3}, "regexp_replace": {3, 6},
	"regexp_split_to_array": {2, 3}, "regexp_split_to_table": {2, 3}, "regexp_substr": {2, 6},
	"make_timestamptz": {7, 7}, "timezone": {2, 2}, "date_trunc": {3, 3}, "to_timestamp": {2, 2}, "to_date": {2, 2}, "to_char": {2, 2},
	"array_fill": {2, 2}, "record_in": {2, 2}, "record_array_in": {2, 2}, "extract": {2, 2}, "date_part": {2, 2},
	"json_path_value": {6, 6}, "json_path_query": {6, 6},
}

// marksOfCall returns the marks that select the current meaning of a function.
func marksOfCall(name string, args []Expr) (m marks) {
	if n, ok := revised[name]; ok && len(args) >= n[0] && len(args) <= n[1] || isCastToReal(name, args) {
		m |= markRevised
	}
	if strings.HasPrefix(name, "regexp_") || name == TextSearch || isPathFunction(name) {
		m |= markCorrected
	}
	return m
}

func isPathFunction(name string) bool {
	return strings.HasPrefix(name, "jsonb_path_") || strings.HasPrefix(name, "json_path_")
}

func isCastToReal(name string, args []Expr) bool {
	if name != "assign" || len(args) != 2 || args[1].Const == nil {
		return false
	}
	d, _ := record.ParseDeclared(string(args[1].Const.Bytes))
	return d.HasReal()
}

// marks is marksOfCall for any expression.
func (e *Expr) marks() (m marks) {
	if e.Kind == ExprCall {
		m = marksOfCall(e.Func, e.Args)
	}
	if e.Kind != ExprCall && e.Kind != ExprCast || len(e.Args) != 1 {
		return m
	}
	from := e.Args[0].Type
	if e.Type == record.Geometry && (from == record.Text || from == record.JSONB) {
		m |= markAltitudes
	}
	// These casts used to fail for infinite numbers and for arrays of several dimensions.
	if e.Kind == ExprCast && (from == record.Text && e.Type.IsArray() || (from.Elem() == record.Text || from.Elem() == record.Double) && e.Type.Elem() == record.Numeric) {
		m |= markRevised
	}
	return m
}

var (
	// changedSyntax finds the parts of a regular expression that 0.5.0 has changed: classes, word boundaries, options, and letters outside ASCII.
	changedSyntax = regexp.MustCompile(`\\[[:alnum:]]|\[:|\(\?|[[:^ascii:]]`)
	regionName    = regexp.MustCompile(`^(?i:UTC|[a-z]+/.*)$`)
	posixZoneName = regexp.MustCompile(`^(?i:[a-z]{3,}|<.*>)[-+]?\d`)
	fieldOfYears  = regexp.MustCompile(`(?i)^(y|dec|c|mil|isoy|epoch|j)`) // infinite for an infinite time
)

// zoneArgument has the position of the time zone in the calls that name one.
var zoneArgument = map[string]int{"timezone": 0, "date_trunc": 2, "make_timestamptz": 6}

// constantText returns an argument if it exists and is a constant.
func constantText(args []Expr, at int) (text []byte, ok bool) {
	if at >= len(args) || args[at].Const == nil {
		return nil, false
	}
	return args[at].Const.Bytes, true
}

// changesResult reports whether a call can give another result without some of its marks. Constant arguments often rule that out.
func changesResult(name string, args []Expr, missing marks) bool {
	is := func(at int, re *regexp.Regexp) bool {
		text, ok := constantText(args, at)
		return ok && re.Match(text)
	}
	zone, hasZone := zoneArgument[name]
	switch {
	case missing == 0:
		return false
	case hasZone:
		return !is(zone, regionName)
	case name == "extract" || name == "date_part":
		_, constant := constantText(args, 0)
		return (args[1].Type.IsInstant() || args[1].Type == record.Date) && (!constant || is(0, fieldOfYears))
	case name == "to_char":
		return args[0].Type.IsInstant()
	case missing != markCorrected:
		return true
	case name == TextSearch:
		syntax, _ := constantText(args, 2)
		return string(syntax) == "plainto_tsquery" || string(syntax) == "to_tsquery"
	case isPathFunction(name):
		path, constant := constantText(args, 1)
		return !constant || bytes.Contains(bytes.ToLower(path), []byte("like_regex"))
	}
	_, constant := constantText(args, 1)
	flags := args[min(2, len(args)):]
	if name == "regexp_replace" {
		flags = args[min(3, len(args)):]
	}
	return name == "regexp_imatch_op" || !constant || is(1, changedSyntax) || slices.ContainsFunc(flags, func(e Expr) bool {
		return e.Type == record.Text && (e.Const == nil || bytes.ContainsRune(e.Const.Bytes, 'i'))
	})
}

// The types without methods have the default encoding.
type (
	plainExpr   Expr
	plainUnnest Unnest
	plainFrame  Frame
)

// storedExpr is the encoding of an Expr. It converts a whole tree at once, so that the cost does not grow with the depth.
type storedExpr struct {
	plainExpr
	Args      []storedExpr `json:"args,omitempty"`
	Altitudes bool         `json:"altitudes,omitempty"`
	Corrected bool         `json:"corrected,omitempty"`
	// Outdated is only written. Package inherit compares encoded calls without their arguments, and must not pair an outdated one with a new one.
	Outdated bool `json:"outdated,omitempty"`
}

// MarshalJSON adds the marks, except for those that the expression lacked when it was decoded.
func (e Expr) MarshalJSON() ([]byte, error) { return json.Marshal(e.stored()) }

func (e *Expr) stored() storedExpr {
	m := e.marks() &^ e.missing
	s := storedExpr{plainExpr: plainExpr(*e), Altitudes: m&markAltitudes != 0, Corrected: m&markCorrected != 0, Outdated: e.missing != 0}
	s.Func = withSuffix(e.Func, m)
	s.Args = slices.Grow(s.Args, len(e.Args))
	for i := range e.Args {
		s.Args = append(s.Args, e.Args[i].stored())
	}
	return s
}

// UnmarshalJSON removes the marks, and records the missing ones that matter.
func (e *Expr) UnmarshalJSON(b []byte) error {
	var s storedExpr
	err := json.Unmarshal(b, &s)
	*e = s.expr()
	return err
}

func (s *storedExpr) expr() Expr {
	e := Expr(s.plainExpr)
	e.Args = slices.Grow(e.Args, len(s.Args))
	for i := range s.Args {
		e.Args = append(e.Args, s.Args[i].expr())
	}
	if e.Kind != ExprCall && e.Kind != ExprCast { // the name of a user's function may end with anything
		return e
	}
	has := cutSuffix(&e.Func) | markIf(s.Altitudes, markAltitudes) | markIf(s.Corrected, markCorrected)
	if missing := e.marks() &^ has; changesResult(e.Func, e.Args, missing) {
		e.missing = missing
	}
	return e
}

func markIf(present bool, m marks) marks {
	if present {
		return m
	}
	return 0
}

func withSuffix(name string, m marks) string {
	if m&markRevised != 0 {
		return name + revisionSuffix
	}
	return name
}

func cutSuffix(name *string) marks {
	plain, found := strings.CutSuffix(*name, revisionSuffix)
	*name = plain
	return markIf(found, markRevised)
}

type storedUnnest struct {
	plainUnnest
	Corrected bool `json:"corrected,omitempty"`
}

// eachCall visits the function, or those that run side by side.
func (u *Unnest) eachCall(visit func(name *string, args []Expr)) {
	visit(&u.Func, u.Args)
	rest := u.Args
	for i, part := range u.Parts {
		n := min(max(part.Args, 0), len(rest))
		visit(&u.Parts[i].Func, rest[:n])
		rest = rest[n:]
	}
}

// MarshalJSON is like that of Expr.
func (u Unnest) MarshalJSON() ([]byte, error) {
	corrected := false
	u.Parts = slices.Clone(u.Parts)
	u.eachCall(func(name *string, args []Expr) {
		m := marksOfCall(*name, args) &^ u.missing
		*name, corrected = withSuffix(*name, m), corrected || m&markCorrected != 0
	})
	return json.Marshal(storedUnnest{plainUnnest(u), corrected})
}

// UnmarshalJSON is like that of Expr.
func (u *Unnest) UnmarshalJSON(b []byte) error {
	var s storedUnnest
	err := json.Unmarshal(b, &s)
	*u = Unnest(s.plainUnnest)
	u.eachCall(func(name *string, args []Expr) {
		has := cutSuffix(name) | markIf(s.Corrected, markCorrected)
		if missing := marksOfCall(*name, args) &^ has; changesResult(*name, args, missing) {
			u.missing |= missing
		}
	})
	return err
}

type storedFrame struct {
	plainFrame
	Calendar bool `json:"calendar,omitempty"` // since 0.5.0
}

// MarshalJSON is like that of Expr.
func (f Frame) MarshalJSON() ([]byte, error) {
	return json.Marshal(storedFrame{plainFrame(f), f.FollowsCalendar() && !f.outdated})
}

// UnmarshalJSON is like that of Expr.
func (f *Frame) UnmarshalJSON(b []byte) error {
	var s storedFrame
	err := json.Unmarshal(b, &s)
	*f = Frame(s.plainFrame)
	f.outdated = f.FollowsCalendar() && !s.Calendar
	return err
}

// Plans up to 0.5.0 record these facts only in their notes.
const (
	storedNewestWindow     = "only the newest window is evaluated, because rows of older windows are never removed"
	storedSharedLabels     = "several rows may have the same labels: the first one is used"
	storedFilteredSessions = "WHERE is applied before the sessions of GROUP BY are formed" // since 0.3.0
)

func (p *Plan) readNotes() {
	p.NewestWindow = p.NewestWindow || slices.Contains(p.Notes, storedNewestWindow)
	p.SharedLabels = p.SharedLabels || slices.Contains(p.Notes, storedSharedLabels)
}

// each visits all values of one type in a plan or in a part of it, wherever they are. It is too slow for planning.
func each[T any](root any, visit func(*T)) {
	var walk func(reflect.Value)
	walk = func(v reflect.Value) {
		switch t := v.Type(); {
		case t.Kind() == reflect.Pointer && !v.IsNil():
			walk(v.Elem())
		case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
			for i := range v.Len() {
				walk(v.Index(i))
			}
		case t.Kind() == reflect.Struct && t.PkgPath() == reflect.TypeFor[Plan]().PkgPath():
			if found, ok := v.Addr().Interface().(*T); ok {
				visit(found)
			}
			for i := range v.NumField() {
				if t.Field(i).IsExported() {
					walk(v.Field(i))
				}
			}
		}
	}
	walk(reflect.ValueOf(root))
}

// count returns how many of the values that each visits satisfy a condition.
func count[T any](root any, is func(*T) bool) (n int) {
	each(root, func(v *T) {
		if is(v) {
			n++
		}
	})
	return n
}

// Equal reports whether two encoded plans are valid, and differ only in what depends on the release that made them.
func Equal(a, b []byte) bool {
	var plans [2]*Plan
	for i, encoded := range [][]byte{a, b} {
		p, err := Unmarshal(encoded)
		if err != nil {
			return false
		}
		p.Version, p.Revision, p.Reported, plans[i] = 0, 0, nil, p
		each(p, func(e *Expr) { e.missing = 0 })
		each(p, func(u *Unnest) { u.missing = 0 })
		each(p, func(f *Frame) { f.outdated = false })
		each(p, func(a *Agg) { a.Runs = false })
	}
	return reflect.DeepEqual(plans[0], plans[1])
}

// OutdatedCall names a function of a decoded plan that had another meaning when the plan was made, or returns "".
func (p *Plan) OutdatedCall() (name string) {
	each(p, func(e *Expr) {
		switch {
		case e.missing != 0 && e.Func == "assign":
			name = "a cast to REAL"
		case e.missing != 0 && e.Kind == ExprCast:
			name = "a cast to " + e.Type.String()
		case e.missing&markCorrected != 0 && strings.HasSuffix(e.Func, "match_op"):
			name = "a regular expression"
		case e.missing != 0, e.hasEarlierConversions():
			name = "the function " + e.Func
		}
	})
	each(p, func(u *Unnest) {
		if u.missing != 0 {
			name = "the function " + u.Func
		}
	})
	if count(p, func(f *Frame) bool { return f.outdated }) > 0 {
		name = "a RANGE frame in months"
	}
	return name
}

// hasEarlierConversions reports whether a JavaScript call was planned with other conversions of its values. Its source had no signature up to 0.3.0.
// In 0.5.0, the signature could ask for large integers as numbers.
func (e *Expr) hasEarlierConversions() bool {
	source, ok := constantText(e.Args, 0)
	if e.Kind != ExprJavaScript || !ok {
		return false
	}
	signature, _, _ := bytes.Cut(source, []byte("*/"))
	return !bytes.HasPrefix(signature, []byte(`/*{"args":`)) || bytes.HasSuffix(signature, []byte(`"noBigInt":true}`)) && e.passesDocument()
}

func (e *Expr) passesDocument() bool {
	return slices.ContainsFunc(e.Args, func(arg Expr) bool { return arg.Type.Elem() == record.JSONB || arg.Type == record.Row })
}

// NamesPOSIXZone reports whether a call has a constant time zone such as CET-1CEST. Before 0.6.0, it failed for every row.
func (p *Plan) NamesPOSIXZone() bool { return count(p, (*Expr).namesPOSIXZone) > 0 }

func (e *Expr) namesPOSIXZone() bool {
	at, hasZone := zoneArgument[e.Func]
	zone, ok := constantText(e.Args, at)
	return e.Kind == ExprCall && hasZone && ok && posixZoneName.Match(zone)
}

// MayHaveChanged reports whether an earlier release could have computed another value for an expression that has been bound from a stored text.
func (e *Expr) MayHaveChanged() bool {
	return count(e, func(e *Expr) bool {
		return changesResult(e.Func, e.Args, e.marks()) || e.Kind == ExprJavaScript || e.removesPadding()
	}) > 0
}

// removesPadding reports whether a call may convert a text to CHAR for a comparison. 0.4.0 converted only constants.
func (e *Expr) removesPadding() bool {
	declared, _ := constantText(e.Args, 1)
	d, _ := record.ParseDeclared(string(declared))
	return e.Kind == ExprCall && (e.Func == "rtrim" && len(e.Args) == 1 || e.Func == "assign" && d.Kind == record.DeclaredChar && d.Size == record.MaxDeclaredLength)
}

// PlannerFault names a construct that an earlier release has planned wrongly in a view, or returns "". now is a new plan of the same text.
func (p *Plan) PlannerFault(now *Plan) string {
	gains := func(is func(*Op) bool) bool { return count(now, is) > count(p, is) }
	switch {
	case count(now, (*Expr).removesPadding) > count(p, (*Expr).removesPadding):
		return "a comparison with CHAR"
	case count(now, (*Agg).listsInSharedOrder) > count(p, (*Agg).listsInSharedOrder):
		return "several aggregates that list values"
	case p.Revision >= Revision:
		return ""
	case slices.Contains(now.Notes, storedFilteredSessions) && !slices.Contains(p.Notes, storedFilteredSessions):
		return "WHERE with GROUP BY SESSION"
	case gains(func(op *Op) bool { return op.Match != nil && op.Match.PerKey || op.Window != nil && op.Window.PerKey }):
		return "a pattern or a final window function"
	case gains(func(op *Op) bool { return op.DropLate != nil && op.DropLate.Ties }):
		return "a watermark without a delay"
	case gains(func(op *Op) bool { return op.Unnest != nil && op.Unnest.Ordinality }),
		count(now, func(op *Op) bool { return op.Values != nil && len(op.Values.Rows) > 1 }) > 0 && count(now, (*Agg).hasOrder) > count(p, (*Agg).hasOrder):
		return "the order of a set-returning function or of VALUES"
	case count(p, (*Op).HasTTL) > 0 && count(p, func(op *Op) bool { return op.TopN != nil && op.HasTTL() || op.Join != nil && op.Join.Kind == JoinSemi }) > 0:
		return "state_ttl"
	}
	return ""
}

func (a *Agg) hasOrder() bool { return len(a.Order) > 0 }

// listsInSharedOrder reports whether an aggregate is sorted by its own argument among other columns. Before 0.6.0, that needed ORDER BY.
func (a *Agg) listsInSharedOrder() bool {
	return len(a.Order) > 1 && slices.ContainsFunc(a.Order, func(k SortKey) bool { return k.Col == a.Arg })
}

// HasBothBoundsInKey reports whether the key of a view includes the start and the end of a window. Before 0.6.0, a join could not look up such a key.
func (p *Plan) HasBothBoundsInKey() bool {
	return slices.ContainsFunc(p.Times, func(t EventTime) bool {
		return t.Window != nil && slices.Contains(p.Key, t.Col) && slices.Contains(p.Key, t.Window.Twin-1)
	})
}
