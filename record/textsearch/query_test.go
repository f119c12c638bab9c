package textsearch

import (
	"bytes"
	"errors"
	"hash/fnv"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
)

var (
	syntaxes = []string{Plain, Phrase, WebSearch, Operators}
	configs  = []Config{Simple, English}
)

// describe writes a query in prefix notation, with * after a prefix.
func describe(q *Query) string {
	if q == nil {
		return ""
	}
	if q.piece != nil {
		words, whole := strings.CutSuffix(string(q.piece[1:]), " ")
		if !whole {
			words += "*"
		}
		return words
	}
	name := map[kind]string{all: "and", either: "or", not: "not"}[q.kind]
	if name == "" {
		return textOf(q)
	}
	args := describe(q.left)
	if q.left.kind == q.kind && q.kind != not {
		args = args[len(name)+1 : len(args)-1]
	}
	if q.right != nil {
		args += ", " + describe(q.right)
	}
	return name + "(" + args + ")"
}

func textOf(q *Query) string {
	text, _ := q.AppendText(nil)
	return string(text)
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
		{WebSearch, "a - b --c", "and(a, not(b), not(not(c)))"},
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
		{Operators, "a <16385> b", "22023"},
		{Operators, "a <-> , <-> !b:ca*", "'a' <2> !'b':*AC"},
		{Operators, "'a b':*", "'a':* <-> 'b':*"},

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
	f.Add("a:1A,3 'b c' dying", "die <2> !(the | d:*a)")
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
		for _, c := range configs {
			v, _ := c.Vector(text)
			for _, syntax := range syntaxes {
				q, err := c.Parse(syntax, []byte(query))
				if err != nil && syntax != Operators && len(query) <= MaxQueryBytes {
					t.Errorf("%s(%q): %v", syntax, query, err)
				}
				checkedMatch(t, c, q, text, v)
			}
		}
		if v, err := DecodeVector([]byte(document)); err == nil {
			checkVector(t, v)
		}
		if v, err := ParseVector([]byte(document)); err == nil {
			checkVector(t, v)
		}
	})
}

// checkedMatch returns whether a text satisfies a query, after checking that all ways to decide that agree.
func checkedMatch(t *testing.T, c Config, q *Query, text []byte, v Vector) bool {
	t.Helper()
	want, _ := v.Match(q)
	stored, err := ParseQuery([]byte(textOf(q)))
	if err != nil || textOf(stored) != textOf(q) {
		t.Fatalf("%s is read back as %s, %v", textOf(q), textOf(stored), err)
	}
	if sent, err := DecodeQuery(q.AppendBinary(nil)); err != nil || textOf(sent) != textOf(q) {
		t.Fatalf("%s is decoded as %s, %v", textOf(q), textOf(sent), err)
	}
	for _, q := range []*Query{q, stored} {
		if got, err := c.Match(q, text); got != want || err != nil {
			t.Errorf("%s: %q @@ %s is %v, %v, but %v for its vector", c, text, textOf(q), got, err, want)
		}
		if want && !c.Possible(q, func(piece []byte) bool { return bytes.Contains(text, piece) }) {
			t.Errorf("%s: %s matches %q, but the index would skip it", c, textOf(q), text)
		}
	}
	return want
}

func checkVector(t *testing.T, v Vector) {
	t.Helper()
	text := v.AppendText(nil)
	if stored, err := ParseVector(text); err != nil || !bytes.Equal(stored.AppendText(nil), text) {
		t.Fatalf("%s is read back as %s, %v", text, stored.AppendText(nil), err)
	}
}

// TestStemsArePinned fails if an upgrade of the stemmer changes lexemes, which views and tables have stored. It also checks the pieces of many stems.
func TestStemsArePinned(t *testing.T) {
	r, digest := rand.New(rand.NewPCG(1, 0)), fnv.New64a()
	for range 100_000 {
		word := randomWord(r)
		stem := English.lexeme([]byte(word))
		digest.Write([]byte(stem + " "))
		for n := 1; n <= len(stem); n++ {
			if piece := English.pieceOf(stem[:n], n < len(stem)); !bytes.HasPrefix([]byte(" "+word+" "), piece) {
				t.Fatalf("%s has the stem %s, but lacks the piece %q of %s", word, stem, piece, stem[:n])
			}
		}
	}
	if got, want := digest.Sum64(), uint64(0x2d560c3538ef2e78); got != want {
		t.Errorf("the stems have the digest %#x, want %#x", got, want)
	}
}

func TestLongDocuments(t *testing.T) {
	text := Normalize(nil, []byte(strings.Repeat("disk failures ", 20_000)+"disks filled"))
	v, err := English.Vector(text)
	if err != nil {
		t.Fatal(err)
	}
	if q, _ := English.Parse(Phrase, []byte("disk filling")); !checkedMatch(t, English, q, text, v) {
		t.Error("a phrase beyond PostgreSQL's last position is not found")
	}
	q, _ := English.Parse(Operators, []byte(strings.Repeat("d:*<0>", 600)+"d:*"))
	if _, err := (&evaluation{document: v, steps: maxSteps - 1e6}).result(q); !errors.Is(err, errTooComplex) {
		t.Errorf("a match beyond the limit of steps: %v", err)
	}
	if _, err := Simple.Vector(bytes.Repeat([]byte("a "), maxVectorSize)); !errors.Is(err, errVectorSize) {
		t.Errorf("a vector beyond the limit of positions: %v", err)
	}
}
