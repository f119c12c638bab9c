package textsearch

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/psql"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/systems"
)

var (
	postgres = flag.String("postgres", "", "the connection string of a PostgreSQL server to use instead of starting one")
	seed     = flag.Uint64("seed", 1, "the seed of the generated documents and queries")
)

var (
	plainWords = []string{"ab", "Ab", "abc", "cd", "ef", "or", "OR", "aé"}
	// punctuation is what is placed between the words of a query. A hyphen never joins two words, because PostgreSQL keeps such a compound whole.
	punctuation = map[string][]string{
		Plain:     {" ", " ", ", ", " & ", " -", `"`},
		Phrase:    {" ", " ", ", ", " | ", "!"},
		WebSearch: {" ", " ", " ", " or ", " or", " -", " - ", `"`, ` "`, `" `, ",", ":", "(", ")", "!", "|", "_", "'", "\t"},
		Operators: {" & ", " & ", "|", " | ", " <-> ", "<1>", " & !", "!", "(", ")", " & (", ") | ", ":* & ", ":*", ":", "'", " ", ",", `\ `},
	}
)

// compoundPrefix matches a term such as ab,cd:*. PostgreSQL makes each of its words a prefix, and Parse only the last one.
var compoundPrefix = regexp.MustCompile(`\pL[,']+\pL[\pL,']*:\*`)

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

// TestSystemPostgres compares the matches and errors of generated queries with those of PostgreSQL.
func TestSystemPostgres(t *testing.T) {
	server := *postgres
	if server == "" {
		server = systems.Shared(t, "postgresql").Get("POSTGRESQL_URL")
	}
	t.Logf("rerun with -seed %d", *seed)
	r := rand.New(rand.NewPCG(*seed, 0))
	documents, literals := make([][]byte, 60), make([]string, 60)
	for i := range documents {
		var text string
		for range i % 7 {
			text += pick(r, plainWords) + pick(r, []string{" ", ", ", "! "})
		}
		documents[i], literals[i] = Normalize(nil, []byte(text)), psql.Quote(text)
	}
	for _, syntax := range syntaxes {
		queries := make([]string, testsize.Pick(1000, 10_000))
		exprs := make([]string, len(queries))
		for i := range queries {
			queries[i] = randomQuery(r, syntax)
			exprs[i] = fmt.Sprintf(`SELECT string_agg(left((to_tsvector('simple', d) @@ %s('simple', %s))::text, 1), '' ORDER BY n)
				FROM unnest(ARRAY[%s]) WITH ORDINALITY AS documents (d, n), set_config('client_min_messages', 'error', false)`,
				syntax, psql.Quote(queries[i]), strings.Join(literals, ", "))
		}
		matched := 0
		for i, want := range psql.Values(t, server, exprs) {
			q, err := Parse(syntax, []byte(queries[i]))
			if fault.KindOf(err) == fault.Unsupported || syntax == Operators && compoundPrefix.MatchString(queries[i]) {
				continue
			}
			got := ""
			for _, d := range documents {
				got += strconv.FormatBool(q.Match(d))[:1]
			}
			if err != nil {
				got = "ERR " + sqlState(err)
			} else if strings.Contains(got, "t") {
				matched++
			}
			if got != want {
				t.Errorf("%s(%q), parsed as %s:\n got %s\nwant %s", syntax, queries[i], describe(q), got, want)
			}
		}
		if matched < len(queries)/4 {
			t.Errorf("%s: only %d of %d queries match a document", syntax, matched, len(queries))
		}
	}
}
