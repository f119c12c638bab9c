package are

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/psql"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/systems"
)

var (
	postgres = flag.String("postgres", "", "the connection string of a PostgreSQL server to use instead of starting one")
	seed     = flag.Uint64("seed", 1, "the seed of the generated expressions")
)

// allMatches writes the groups of all matches, as regexp_matches with the flag g finds them. inner omits an empty match at the end of the text.
func allMatches(re *Regexp, s string) (all, inner string, err error) {
	var b strings.Builder
	for from, find, text := 0, re.Find, []byte(s); from <= len(s); find = re.FindNext {
		at, err := find(text, from)
		if at == nil {
			return b.String(), inner, err
		}
		if b.WriteString(array(s, at)); at[0] < len(s) {
			inner = b.String()
		}
		if from = at[1]; at[0] == at[1] {
			from += max(1, runeSize(text[from:]))
		}
	}
	return b.String(), inner, nil
}

func TestExtended(t *testing.T) {
	for _, c := range []struct{ pattern, text, want string }{
		{`\d+(?= ms)`, "5 s, 40 ms, 7 ms", "{40}{7}"},
		{`(?<![\d.])\d+(?![\d.])`, "1.5 22 3", "{22}{3}"},
		{`(?<=^a+é)b`, "aaéb éb", "{b}"},
		{`(?=(a))(a|ab)`, "ab", "{ab}"}, // the longest alternative; parentheses in a constraint do not capture
		{`a(?=b(?<!cb)(?!c))`, "abc ab", "{a}"},
		{`\y(\w+) \1\y`, "this is is été été", "{is}{été}"},
		{`(['"])(.*?)\1`, `'a"b'`, `{',a"b}`},
		{`(^a)\1`, "aa", "{a}"},
		{`(a)|b\1`, "b", ""},
		{`^(?:(.)\1)+$`, "aabb", "{b}"},
		{`\m(a|b)\M`, "ab b", "{b}"},
		{`\m(?:-?b)`, "a-b", "{b}"},
		{`\1(a)`, "", errReference.Error()},
		{`(a\1)`, "", errReference.Error()},
		{`(a)(?=\1)`, "", errReference.Error()},
		{`(a)[\1]`, "", errInvalidEscape.Error()},
		{`(?=a)*`, "", errQuantifier.Error()},
	} {
		got := ""
		re, err := Compile(c.pattern, Flags{Extended: true, Unicode: true})
		if err == nil {
			got, _, err = allMatches(re, c.text)
		}
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s in %q: got %s, want %s", c.pattern, c.text, got, c.want)
		}
	}
	for _, pattern := range []string{`(?=a)`, `(a)\1`} {
		if _, err := Compile(pattern, Flags{}); !errors.Is(err, ErrExtended) {
			t.Errorf("%s without Flags.Extended: %v", pattern, err)
		}
	}
}

func TestWorkIsBounded(t *testing.T) {
	doubling := "(a)"
	for i := 1; i < 60; i++ {
		doubling += fmt.Sprintf(`(\%d\%d)`, i, i)
	}
	for _, c := range []struct {
		pattern, text string
		want          error
	}{
		{`(?=.*\d)(?<!b.*)a`, strings.Repeat("a", 1<<18) + "1", nil},
		{`\y(\w+) \1\y`, strings.Repeat("one two three ", 1<<12), nil},
		{`^(?:(.)\1)*$`, strings.Repeat("aabb", 1<<13), nil},
		{strings.Repeat(`\m(?:`, 200) + "a" + strings.Repeat(")", 200), "a", nil},
		{`^(a*)(a*)(a*)(a*)(a*)b\1\2\3\4\5$`, strings.Repeat("a", 300) + "b" + strings.Repeat("a", 301), ErrSteps},
		{doubling, "a", ErrSteps},
		{strings.Repeat("()", 1<<20), "", ErrSteps},
		{"(a)" + strings.Repeat(`\1`, 1<<20), "", ErrSteps},
	} {
		re, err := Compile(c.pattern, Flags{Extended: true})
		if err == nil {
			_, _, err = allMatches(re, c.text)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%.40s: got %v, want %v", c.pattern, err, c.want)
		}
	}
}

// patternGenerator writes random expressions over a small alphabet.
type patternGenerator struct {
	*rand.Rand
	groups int
	closed []int
}

func (g *patternGenerator) pick(list ...string) string { return list[g.IntN(len(list))] }

func (g *patternGenerator) expression(depth int, inLook bool) (out string) {
	for range 1 + g.IntN(3) {
		out += g.atom(depth, inLook)
	}
	if g.IntN(5) == 0 {
		out += "|" + g.expression(depth-1, inLook)
	}
	return out
}

func (g *patternGenerator) atom(depth int, inLook bool) string {
	quantifier := g.pick("", "", "", "", "", "*", "+", "?", "*?", "+?", "??", "{2}", "{1,2}", "{0,2}?", "{2,}")
	switch n := g.IntN(12); {
	case n < 3 && len(g.closed) > 0 && !inLook:
		return fmt.Sprintf(`\%d%s`, g.closed[g.IntN(len(g.closed))], quantifier)
	case n < 5 && depth > 0 && !inLook:
		g.groups++
		number := g.groups
		inner := g.expression(depth-1, false)
		g.closed = append(g.closed, number)
		return "(" + inner + ")" + quantifier
	case n == 5 && depth > 0:
		return "(?:" + g.expression(depth-1, inLook) + ")" + quantifier
	case n == 6 && depth > 0:
		return g.pick("(?=", "(?!", "(?<=", "(?<!") + g.expression(depth-1, true) + ")"
	case n == 7 && g.IntN(2) == 0:
		return g.pick("^", "$", `\y`, `\m`, `\M`)
	}
	return g.pick("a", "a", "b", "ab", "é", ".", "[ab]", `\w`, "-") + quantifier
}

// TestSystemPostgres compares all matches and groups of generated expressions with those of PostgreSQL.
func TestSystemPostgres(t *testing.T) {
	server := *postgres
	if server == "" {
		server = systems.Shared(t, "postgresql").Get("POSTGRESQL_URL")
	}
	t.Logf("rerun with -seed %d", *seed)
	r := rand.New(rand.NewPCG(*seed, 0))
	var cases, exprs []string
	var got [][2]string
	matched := 0
	for len(exprs) < testsize.Pick(12_000, 120_000) {
		g := patternGenerator{Rand: r}
		pattern, flags := g.expression(2, false), g.pick("g", "g", "gi")
		re, err := Compile(pattern, Flags{Dot: true, Unicode: true, Extended: true, Fold: flags == "gi"})
		if err != nil {
			t.Fatalf("%s: %v", pattern, err)
		}
		if !re.Extended() {
			continue
		}
		superset := regexp.MustCompile(re.String())
		for range 4 {
			text := ""
			for range r.IntN(9) {
				text += g.pick("a", "a", "a", "b", "b", "A", "é", "-")
			}
			all, inner, err := allMatches(re, text)
			found, _ := re.Match([]byte(text))
			if err != nil || found != (all != "") || found && IsASCII([]byte(text)) && !superset.MatchString(text) {
				t.Fatalf("%s in %q: Match is %v, but Find has %s, %v, and the superset is %s", pattern, text, found, all, err, superset)
			}
			if found {
				matched++
			}
			// After a back reference has failed at the last character, PostgreSQL does not try the end of the text.
			if re.tree.greed&refers == 0 {
				inner = all
			}
			cases, got = append(cases, fmt.Sprintf("%s (%s) in %q", pattern, flags, text)), append(got, [2]string{all, inner})
			exprs = append(exprs, fmt.Sprintf(`SELECT coalesce(string_agg(m::text, ''), '') FROM regexp_matches(%s COLLATE "C.utf8", %s, '%s') m`,
				psql.Quote(text), psql.Quote(pattern), flags))
		}
	}
	for i, want := range psql.Values(t, server, exprs) {
		if got[i][0] != want && got[i][1] != want {
			t.Errorf("%s: got %s, want %s", cases[i], got[i][0], want)
		}
	}
	if matched < len(cases)/5 {
		t.Errorf("only %d of %d cases match", matched, len(cases))
	}
}
