package textsearch

import (
	"bytes"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/psql"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/systems"
)

var (
	postgres = flag.String("postgres", "", "the connection string of a PostgreSQL server to use instead of starting one")
	seed     = flag.Uint64("seed", 1, "the seed of the generated documents and queries")
)

var (
	plainWords = []string{"ab", "Ab", "abc", "cd", "ef", "or", "OR", "aé", "the", "running", "runs", "dying", "die", "r2d2s"}
	// punctuation is what is placed between the words of a query. A hyphen never joins two words, because PostgreSQL keeps such a compound whole.
	punctuation = map[string][]string{
		Plain:     {" ", " ", ", ", " & ", " -", `"`},
		Phrase:    {" ", " ", ", ", " | ", "!"},
		WebSearch: {" ", " ", " ", " or ", " or", " -", " - ", `"`, ` "`, `" `, ",", ":", "(", ")", "!", "|", "_", "'", "\t"},
		Operators: {" & ", " & ", "|", " | ", " <-> ", "<1>", " & !", "!", "(", ")", " & (", ") | ", ":* & ", ":*", ":", "'", " ", ",", `\ `, "<2>", " <0> !", ":D|"},
	}
)

// compoundPrefix matches a term such as ab,cd:*. PostgreSQL makes each of its words a prefix, and Parse only the last one.
var compoundPrefix = regexp.MustCompile(`[\pL\d][,']+\pL[\pL\d,']*:\*`)

func pick(r *rand.Rand, list []string) string { return list[r.IntN(len(list))] }

func randomQuery(r *rand.Rand, syntax string) string {
	var b strings.Builder
	for i := range r.IntN(5) {
		if i > 0 || r.IntN(5) == 0 {
			b.WriteString(pick(r, punctuation[syntax]))
		}
		if r.IntN(8) > 0 {
			b.WriteString(pick(r, plainWords))
		}
	}
	if r.IntN(5) == 0 {
		b.WriteString(pick(r, punctuation[syntax]))
	}
	return b.String()
}

var syllables = strings.Fields(`a e i o u y y é b d l t s w x ll ss at er al ed ing ly ies ied eed ous ive ful ize ness ement ation ational iviti icate
	bli biliti bility enci anci ogi gener commun arsen sk ski earl gent id new succ`)

// randomWord returns a word with the suffixes and exceptions that the stemmer knows.
func randomWord(r *rand.Rand) (word string) {
	for range 1 + r.IntN(4) {
		word += pick(r, syllables)
	}
	return word
}

// randomTree returns a valid query with all operators.
func randomTree(r *rand.Rand, depth int) string {
	switch n := r.IntN(8); {
	case depth == 0 || n == 0:
		return pick(r, []string{"ab", "abc", "cd", "run", "the"}) + pick(r, []string{"", "", "", "", ":A", ":bd"})
	case n == 1:
		return "!" + randomTree(r, depth-1)
	case n == 2 && depth == 1:
		return pick(r, []string{"a:*", "r:*A", "'cd the ab'"})
	}
	return "(" + randomTree(r, depth-1) + pick(r, []string{"&", "&", "|", "|", "<->", "<->", "<2>", "<0>"}) + randomTree(r, depth-1) + ")"
}

func randomText(r *rand.Rand, words []string, n int) (text string) {
	for range n {
		text += pick(r, words) + pick(r, []string{" ", ", ", "! "})
	}
	return text
}

// oracle collects results, and compares them with those of PostgreSQL.
type oracle struct {
	*rand.Rand
	server     string
	exprs, got []string
}

func newOracle(t *testing.T) *oracle {
	o := &oracle{Rand: rand.New(rand.NewPCG(*seed, 0)), server: *postgres}
	if o.server == "" {
		o.server = systems.Shared(t, "postgresql").Get("POSTGRESQL_URL")
	}
	t.Logf("rerun with -seed %d", *seed)
	return o
}

// expect records the result of a select list with an optional FROM clause.
func (o *oracle) expect(got string, err error, format string, args ...any) {
	if err != nil {
		got = "ERR " + sqlState(err)
	}
	o.exprs, o.got = append(o.exprs, "SELECT "+fmt.Sprintf(format, args...)), append(o.got, got)
}

func (o *oracle) compare(t *testing.T) {
	wrong := 0
	for i, want := range psql.Values(t, o.server, append([]string{"set_config('client_min_messages', 'error', false)"}, o.exprs...))[1:] {
		if o.got[i] == want {
			continue
		}
		t.Errorf("%.400s:\n got %s\nwant %s", o.exprs[i], o.got[i], want)
		if wrong++; wrong == 20 {
			t.FailNow()
		}
	}
}

// TestSystemPostgres compares the texts, matches and errors of generated queries.
func TestSystemPostgres(t *testing.T) {
	o := newOracle(t)
	for _, c := range configs {
		documents, vectors, literals := make([][]byte, 40), make([]Vector, 40), make([]string, 40)
		for i := range documents {
			text := randomText(o.Rand, plainWords, i%9)
			documents[i], literals[i] = Normalize(nil, []byte(text)), psql.Quote(text)
			vectors[i], _ = c.Vector(documents[i])
		}
		for _, syntax := range syntaxes {
			matched, queries := 0, testsize.Pick(600, 10_000)
			for range queries {
				query := randomQuery(o.Rand, syntax)
				if syntax == Operators && compoundPrefix.MatchString(query) {
					continue
				}
				q, err := c.Parse(syntax, []byte(query))
				got := ""
				for i, d := range documents {
					got += strconv.FormatBool(checkedMatch(t, c, q, d, vectors[i]))[:1]
				}
				if strings.Contains(got, "t") {
					matched++
				}
				o.expect(textOf(q)+got, err, `min(q::text) || string_agg(left((to_tsvector('%[2]s', d) @@ q)::text, 1), '' ORDER BY n)
					FROM %[1]s('%[2]s', %[3]s) q, unnest(ARRAY[%[4]s]) WITH ORDINALITY AS documents (d, n)`, syntax, c, psql.Quote(query), strings.Join(literals, ", "))
			}
			if matched < queries/6 {
				t.Errorf("%s: only %d of %d queries match a document", syntax, matched, queries)
			}
		}
	}
	o.compare(t)
}

// TestSystemPostgresVectors compares stems, the positions in JSON documents, and the input syntax of both types.
func TestSystemPostgresVectors(t *testing.T) {
	o := newOracle(t)
	for range testsize.Pick(500, 10_000) {
		words := []string{"the", "it", "x1ing"}
		for range 30 {
			words = append(words, randomWord(o.Rand))
		}
		text := randomText(o.Rand, words, 40)
		v, err := English.Vector(Normalize(nil, []byte(text)))
		o.expect(string(v.AppendText(nil)), err, "to_tsvector('english', '%s')", text)

		text = fmt.Sprintf(`["%s", 1, {"key": "%s"}, "%s"]`, randomText(o.Rand, words[:4], 2), randomText(o.Rand, words[:4], o.IntN(3)), randomText(o.Rand, words, 2))
		v, err = English.Vector(NormalizeJSON(nil, []byte(text)))
		o.expect(string(v.AppendText(nil)), err, "to_tsvector('english', '%s'::jsonb)", text)

		for range 4 {
			text = ""
			for range o.IntN(6) {
				text += pick(o.Rand, []string{"x", "X", "é", " ", " ", "'", "'y z'", `\`, ":", ":2", ":3A,1", ",7b", ":0", "&", "!", ":C"})
			}
			v, err = ParseVector([]byte(text))
			o.expect(string(v.AppendText(nil)), err, "%s::tsvector", psql.Quote(text))
			q, err := ParseQuery([]byte(text))
			o.expect(textOf(q), err, "%s::tsquery", psql.Quote(text))
		}
	}
	o.compare(t)
}

// TestSystemPostgresRanks compares matches, ranks and binary formats for weighted vectors and nested queries.
func TestSystemPostgresRanks(t *testing.T) {
	o := newOracle(t)
	words := []string{"ab", "abc", "cd", "runs", "the", "ef"}
	for range testsize.Pick(3000, 50_000) {
		c, query := configs[o.IntN(2)], randomTree(o.Rand, o.IntN(4))
		q, err := c.Parse(Operators, []byte(query))
		if err != nil {
			t.Fatal(err)
		}
		var v Vector
		vector := "''::tsvector"
		for range 1 + o.IntN(3) {
			text, weight := randomText(o.Rand, words, o.IntN(8)), pick(o.Rand, []string{"A", "b", "C", "D"})
			normalized := Normalize(nil, []byte(text))
			part, _ := c.Vector(normalized)
			checkedMatch(t, c, q, normalized, part)
			if err := part.SetWeight([]byte(weight)); err != nil {
				t.Fatal(err)
			}
			expr := fmt.Sprintf("setweight(to_tsvector('%s', '%s'), '%s')", c, text, weight)
			if o.IntN(12) == 0 {
				for i := range part {
					part[i].occurrences = nil
				}
				expr = "strip(" + expr + ")"
			}
			v, _ = Concat(v, part)
			vector += " || " + expr
		}
		checkVector(t, v)
		if sent, err := DecodeVector(v.AppendBinary(nil)); err != nil || !bytes.Equal(sent.AppendText(nil), v.AppendText(nil)) {
			t.Fatalf("%s is decoded as %s, %v", v.AppendText(nil), sent.AppendText(nil), err)
		}
		factors, normalization := []float64{-1, o.Float64(), 0.5, float64(o.IntN(3)) / 2}, o.Int64N(64)*o.Int64N(2)
		w, _ := NewWeights(factors)
		found, _ := v.Match(q)
		rank, _ := v.Rank(q, w, normalization)
		density, _ := v.RankByCovers(q, w, normalization)
		got := fmt.Sprintf("%s %s %x %x %v %08x %08x", v.AppendText(nil), textOf(q), v.AppendBinary(nil), q.AppendBinary(nil), found, math.Float32bits(rank), math.Float32bits(density))
		o.expect(got, nil, `concat_ws(' ', v, q, encode(tsvectorsend(v), 'hex'), encode(tsquerysend(q), 'hex'), (v @@ q)::text,
			encode(float4send(ts_rank(w, v, q, %[1]d)), 'hex'), encode(float4send(ts_rank_cd(w, v, q, %[1]d)), 'hex'))
			FROM (VALUES (%s, to_tsquery('%s', %s), '{%v, %v, %v, %v}'::real[])) AS x (v, q, w)`, normalization, vector, c, psql.Quote(query), factors[0], factors[1], factors[2], factors[3])
	}
	o.compare(t)
}
