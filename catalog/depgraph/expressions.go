package depgraph

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// The expressions of columns and constraints are stored as SQL text, in which the session has qualified the names. This file turns them into edges.

func (d deriver) expressions(def *internalv1.StreamDef) {
	calls := func(kind Kind, from Element, text string) {
		d.calls(kind, from, text, func(f uint64) bool {
			return slices.ContainsFunc(def.LaterFunctions, func(l *internalv1.LaterFunction) bool { return l.Function == f && l.Expression == text })
		})
	}
	for _, c := range def.Stream.Columns {
		from := Element{"column", c.Name}
		if d.wants(Nextval) {
			eachNextval(c.Default, func(call, sequence string) {
				d.add(Edge{Kind: Nextval, Target: d.names().ids[name{Sequence, sequence}], From: from, Name: call})
			})
		}
		calls(DefaultCall, from, c.Default)
		calls(StoredCall, from, c.Generated)
	}
	for _, c := range def.Stream.Checks {
		calls(StoredCall, Element{"constraint", c.Name}, c.Expression)
	}
	for _, u := range def.Uniques {
		calls(StoredCall, Element{"index", u.Name}, u.Where.GetExpression())
	}
}

// nextvalCall matches the canonical form of catalog.NextvalOf.
var nextvalCall = regexp.MustCompile(`nextval\('((?:[^']|'')+)'::regclass\)`)

// eachNextval visits the calls of nextval in an expression, with the stored names of their sequences.
func eachNextval(text string, visit func(call, sequence string)) {
	if !strings.Contains(text, "nextval(") {
		return
	}
	for _, match := range nextvalCall.FindAllStringSubmatch(text, -1) {
		visit(match[0], unquoted(strings.ReplaceAll(match[1], "''", "'")))
	}
}

// unquoted removes the quotes from the parts of a qualified name.
func unquoted(text string) string {
	var out strings.Builder
	for i, quoted := 0, false; i < len(text); i++ {
		switch {
		case text[i] != '"':
			out.WriteByte(text[i])
		case quoted && strings.HasPrefix(text[i:], `""`):
			out.WriteByte('"')
			i++
		default:
			quoted = !quoted
		}
	}
	return out.String()
}

// calls emits an edge to each overload that an expression may call, unless that is hidden from it.
func (d deriver) calls(kind Kind, from Element, text string, hidden func(function uint64) bool) {
	if !d.wants(kind) || len(d.functionDefs) == 0 || !strings.Contains(text, "(") {
		return
	}
	for _, f := range d.functions().candidates(text) {
		if !hidden(f.id) && f.pattern().MatchString(text) {
			d.add(Edge{Kind: kind, Target: f.id, From: from})
		}
	}
}

// functionIndex finds the functions that an expression may call, without matching the pattern of each one.
type functionIndex struct {
	byWord    map[string][]*callee // by name in lower case, without the schema
	irregular []*callee            // their names are not a single word
	all       []*callee
}

type callee struct {
	id      uint64
	pattern func() *regexp.Regexp
}

func (g *Graph) indexFunctions() *functionIndex {
	index := &functionIndex{byWord: map[string][]*callee{}}
	for _, f := range g.functionDefs {
		schema, bare := splitSignature(g.schemas, f.Name)
		c := &callee{f.Id, sync.OnceValue(func() *regexp.Regexp { return callPattern(schema, bare) })}
		index.all = append(index.all, c)
		if word := strings.ToLower(bare); bare != "" && !strings.ContainsFunc(bare, endsWord) {
			index.byWord[word] = append(index.byWord[word], c)
		} else {
			index.irregular = append(index.irregular, c)
		}
	}
	return index
}

func endsWord(r rune) bool {
	return r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
}

func (x *functionIndex) candidates(text string) []*callee {
	if strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) { // the patterns fold some of these characters to ASCII
		return x.all
	}
	words, out := strings.FieldsFunc(strings.ToLower(text), endsWord), slices.Clip(x.irregular)
	slices.Sort(words)
	for _, word := range slices.Compact(words) {
		out = append(out, x.byWord[word]...)
	}
	return out
}

// CallPattern returns a pattern for the calls of a function in stored expressions. Those qualify every name outside the schema public.
func CallPattern(st *internalv1.ClusterState, signature string) *regexp.Regexp {
	return callPattern(splitSignature(st.Schemas, signature))
}

// splitSignature returns a function's schema, which is empty for public, and its name without the argument types.
func splitSignature(schemas []*internalv1.SchemaDef, signature string) (schema, bare string) {
	stored := signature[:max(0, strings.LastIndexByte(signature, '('))]
	schema, bare, ok := strings.Cut(stored, ".")
	if ok && (strings.HasPrefix(schema, "pg_temp_") || slices.ContainsFunc(schemas, func(s *internalv1.SchemaDef) bool { return s.Name == schema })) {
		return schema, bare
	}
	return "", stored
}

func callPattern(schema, bare string) *regexp.Regexp {
	prefix := `("?public"?\s*\.\s*)?`
	if schema != "" {
		prefix = `"?` + regexp.QuoteMeta(schema) + `"?\s*\.\s*`
	}
	return regexp.MustCompile(`(?i)(^|[^\w$."])` + prefix + `"?` + regexp.QuoteMeta(bare) + `"?\s*\(`)
}
