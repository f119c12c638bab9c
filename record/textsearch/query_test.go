package textsearch

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

var syntaxes = []string{Plain, Phrase, WebSearch, Operators}

// describe writes a query in prefix notation, with * after a prefix.
func describe(q *Query) string {
	if q == nil {
		return ""
	}
	if q.kind == contains {
		words, whole := strings.CutSuffix(string(q.piece[1:]), " ")
		if !whole {
			words += "*"
		}
		return words
	}
	var args []string
	for _, arg := range q.args {
		args = append(args, describe(arg))
	}
	return map[kind]string{all: "and", either: "or", not: "not"}[q.kind] + "(" + strings.Join(args, ", ") + ")"
}

func sqlState(err error) string {
	f, _ := errors.AsType[*fault.Error](err)
	return f.GetSQLState()
}

func TestNormalize(t *testing.T) {
	for text, want := range map[string]string{
		"":                         " ",
		" ,; ":                     " ",
		"Disk FULL":                " disk full ",
		"GET /api/v1?user_id=7":    " get api v1 user id 7 ",
		"ann@db-1.example 0.25":    " ann db 1 example 0 25 ",
		"ÉCHEC—Straße 日本語 e\u0301": " échec straße 日本語 e\u0301 ",
		"a\xffb\x00c":              " a b c ",
		"ȺȺȺȺ":                     " ⱥⱥⱥⱥ ", // the lower case is longer
	} {
		if got := string(Normalize([]byte("kept"), []byte(text))); got != "kept"+want {
			t.Errorf("%q: got %q, want %q", text, got, "kept"+want)
		}
	}
}

func TestParse(t *testing.T) {
	for _, c := range []struct{ syntax, text, want string }{
		{Plain, `Disk or -"full"`, "and(disk, or, full)"},
		{Plain, "&!", ""},
		{Phrase, "Disk, full", "disk full"},

		{WebSearch, `a b OR "c d" -e`, "or(and(a, b), and(c d, not(e)))"},
		{WebSearch, "db-1.example", "db 1 example"},
		{WebSearch, "status:500", "and(status, 500)"},
		{WebSearch, "or a", "and(or, a)"},
		{WebSearch, "a or ", "and(a, or)"},
		{WebSearch, "a or or b", "or(a, and(or, b))"},
		{WebSearch, "a or -", "a"},
		{WebSearch, "a or,b", "or(a, b)"},
		{WebSearch, "a or_b", "and(a, or b)"},
		{WebSearch, "a:or b", "and(a, or, b)"},
		{WebSearch, `a "or" b`, "and(a, or, b)"},
		{WebSearch, "a - b --c", "and(a, not(b), c)"},
		{WebSearch, `a -"b c`, "and(a, not(b c))"},
		{WebSearch, "a | !b", "and(a, b)"},
		{WebSearch, `- ""`, ""},

		{Operators, "a | b & !c", "or(a, and(b, not(c)))"},
		{Operators, "(a | b) & c:*", "and(or(a, b), c*)"},
		{Operators, `a <-> ('b c' <1> d:*)`, "a b c d*"},
		{Operators, `'it''s' & a\&b`, "and(it s, a b)"},
		{Operators, "10.0.3:*", "10 0 3*"},
		{Operators, "a & ,", "a"},
		{Operators, " ", ""},
		{Operators, "a b", "42601"},
		{Operators, "a &", "42601"},
		{Operators, "(a", "42601"},
		{Operators, "'a", "42601"},
		{Operators, `a\`, "42601"},
		{Operators, "a :*", "42601"},
		{Operators, "a <2 b", "42601"},
		{Operators, "a <2> b", "0A000"},
		{Operators, "a <-> , <-> b", "0A000"},
		{Operators, "a <-> !b", "0A000"},
		{Operators, "a:* <-> b", "0A000"},
		{Operators, "'a b':*", "0A000"},
		{Operators, "a:*B", "0A000"},

		{Plain, strings.Repeat(" ", MaxQueryBytes), ""},
		{Plain, strings.Repeat(" ", MaxQueryBytes+1), "54000"},
		{"other", "a", "22023"},
	} {
		q, err := Parse(c.syntax, []byte(c.text))
		got := describe(q)
		if err != nil {
			got = sqlState(err)
		}
		if got != c.want {
			t.Errorf("%s(%.40q): got %s, want %s", c.syntax, c.text, got, c.want)
		}
	}
}

func TestMatchAndPossible(t *testing.T) {
	text := Normalize(nil, []byte("Disk full on db-1"))
	for _, c := range []struct {
		query           string
		match, possible bool
	}{
		{"full & DISK", true, true},
		{"dis", false, false},
		{"isk:*", false, false},
		{"dis:*", true, true},
		{"disk <-> full", true, true},
		{"disk <-> on", false, false},
		{"disk & cpu", false, false},
		{"cpu | db", true, true},
		{"cpu | memory", false, false},
		{"!cpu", true, true},
		{"!disk", false, true}, // another text may lack the word
		{"", false, false},
	} {
		q, err := Parse(Operators, []byte(c.query))
		if err != nil {
			t.Fatal(err)
		}
		possible := q.Possible(func(piece []byte) bool { return bytes.Contains(text, piece) })
		if match := q.Match(text); match != c.match || possible != c.possible {
			t.Errorf("%q: Match is %v and Possible is %v, want %v and %v", c.query, match, possible, c.match, c.possible)
		}
	}
}

// FuzzSearch checks the properties on which the word index and the console depend.
func FuzzSearch(f *testing.F) {
	f.Add("Disk full on db-1", `"disk full" or -cpu`)
	f.Add("İstanbul Ⱥ\xff", `!(a | 'b''c') & ist:* & d <-> e\`)
	f.Add("", `or - " or:`)
	f.Fuzz(func(t *testing.T, document, query string) {
		text := Normalize(nil, []byte(document))
		if again := Normalize(nil, text); !bytes.Equal(again, text) || !utf8.Valid(text) {
			t.Fatalf("%q is normalized to %q, and then to %q", document, text, again)
		}
		for _, syntax := range []string{Plain, Phrase} {
			if q, err := Parse(syntax, []byte(document)); err == nil && q.Match(text) != (len(text) > 1) {
				t.Errorf("%s(%q) must match its own text exactly if that has words", syntax, document)
			}
		}
		for _, syntax := range syntaxes {
			q, err := Parse(syntax, []byte(query))
			if err != nil && syntax != Operators && len(query) <= MaxQueryBytes {
				t.Errorf("%s(%q): %v", syntax, query, err)
			}
			if q.Match(text) && !q.Possible(func(piece []byte) bool { return bytes.Contains(text, piece) }) {
				t.Errorf("%s(%q) matches %q, but the index would skip it", syntax, query, document)
			}
		}
	})
}
