package regexpfn

import (
	"bytes"
	"math/rand/v2"
	"regexp"
	"regexp/syntax"
	"slices"
	"testing"
)

// TestRequired holds that what is taken to be in every match of an expression is.
func TestRequired(t *testing.T) {
	for _, x := range [][2]string{
		{"(&|^)channel_id=([^&]*)", "channel_id="}, {"abc", "abc"}, {"ab|cd", ""}, {"a(bcd)+e", "bcd"}, {"a(bcd)*ef", "ef"}, {"a(bcd)?e", "a"},
		{"(abc){0,2}d", "d"}, {"(abc){2}d", "abc"}, {"(?i)abc", ""}, {"a(?i:bcd)ef", "ef"}, {"^x.*yz$", "yz"}, {"[ab]c", "c"}, {"", ""}, {"é+ü", "é"},
	} {
		for flags, want := range map[string]string{"": x[1], "(?i)": ""} {
			tree, err := syntax.Parse(flags+x[0], syntax.Perl)
			if err != nil {
				t.Fatal(err)
			}
			if got := required(tree); got != want {
				t.Errorf("%s%s needs %q, not %q", flags, x[0], got, want)
			}
		}
	}
}

// re2Memo compiles a pattern as if only RE2 had its syntax, so that package regexp is the oracle for its matches.
func re2Memo(pattern string) *regexpMemo {
	m := &regexpMemo{whole: "(?s)" + pattern}
	m.re = regexp.MustCompile(m.whole)
	m.find = newFinder(m.re, m.whole)
	m.line = newLinear(&m.find, m.whole)
	return m
}

// TestFinder compares first matches with those of the expression alone, in texts that are likely to have one.
func TestFinder(t *testing.T) {
	patterns := []string{
		"(&|^)ab=([^&]*)", "^ab", "(^|b)ab", "ab|^b", "(a?)(b)ab(é*)", "\\bab", "é?ab", ".ab", "[^a]ab$", "(?m)^ab", "(?m)(^|&)ab", "^(a|b)*ab", "x{0,3}ab",
		"(?i)aab", "((?i)b)ab", "a(^ab)?b", "(a|^|b)=(a+)", "(?:^a|&)ab", "(.{2})ab", "\\Bab", "[é&]{1,2}ab.*b", "(b(a(&=)))a", "(^)*ab", "^?=a", "(|b)ab&",
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	letters := []string{"a", "b", "&", "=", "é", "ab", "AB", "\n", "ab=", "\xff"}
	later := 0
	for _, p := range patterns {
		m := re2Memo(p)
		alone := regexp.MustCompile("(?s)" + p)
		for range 3000 {
			var s []byte
			for range rnd.IntN(14) {
				s = append(s, letters[rnd.IntN(len(letters))]...)
			}
			if _, from := m.find.look(s); from > 0 {
				later++
			}
			if got, err := m.first(s); err != nil || !slices.Equal(got, alone.FindSubmatchIndex(s)) {
				t.Fatalf("%s in %q: %v, not %v (%v)", p, s, got, alone.FindSubmatchIndex(s), err)
			}
			if got, err := m.matches(s); got != alone.Match(s) || err != nil {
				t.Fatalf("%s in %q: %v, %v", p, s, got, err)
			}
		}
	}
	if later < 10_000 {
		t.Errorf("only %d texts were looked at from a later byte on", later)
	}
}

// TestLinear compares what linear expressions find with package regexp, and holds which expressions are linear.
func TestLinear(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	letters := []string{"a", "b", "&", "=", "é", "ab", "\n", "ab=", "7", "&ab=a"}
	for p, linear := range map[string]bool{
		"(&|^)ab=([^&]*)": true, "^ab([ab]*)$": true, "ab=([0-9]+)&": true, "(a|b|&|^)ab([^b]*)b": true, "[ab]{1,2}=(a?)&": true, "(=|&(a))ab=(.*)": true,
		"ab(a*)([^a]*)": true, "(ab)|b=": false, "ab(a*)a": false, "ab([^&]+?)": false, "(?i)ab=(a)": false, "[^a]ab": false, "ab.": false, "[a-z]+ab": false, "ab([^é]*)": false, "(?m)^ab": false,
		"ab(a?)(b?)a": false, "abé?b": false, "ab(a)?": false, "ab=*^": false,
	} {
		m := re2Memo(p)
		if m.line != nil != linear {
			t.Errorf("%s: linear is %v", p, m.line != nil)
		}
		alone := regexp.MustCompile("(?s)" + p)
		found := 0
		for range 3000 {
			var s []byte
			for range rnd.IntN(10) {
				s = append(s, letters[rnd.IntN(len(letters))]...)
			}
			want := alone.FindSubmatchIndex(s)
			if got, err := m.first(s); err != nil || !slices.Equal(got, want) {
				t.Fatalf("%s in %q: %v, not %v (%v)", p, s, got, want, err)
			}
			if want != nil {
				found++
			}
		}
		if linear && found < 10 {
			t.Errorf("%s was found in %d texts", p, found)
		}
	}
}

// TestLinearGivesUp holds that a text in which a linear expression would go to the end again and again is left to package regexp.
func TestLinearGivesUp(t *testing.T) {
	var m regexpMemo
	if _, err := m.of([]byte("x([^y]*)y"), ""); err != nil || m.line == nil {
		t.Fatal(m.line, err)
	}
	text := bytes.Repeat([]byte("x"), 100_000)
	if at, ok := m.line.first(text); ok || m.line.spent > (maxWalks+1)*len(text) {
		t.Errorf("%v, %v after %d characters", at, ok, m.line.spent)
	}
	if found, err := m.matches(text); found || err != nil {
		t.Error(found, err)
	}
	if at, err := m.first(append(text, 'y')); err != nil || !slices.Equal(at, []int{0, 100_001, 1, 100_000}) {
		t.Errorf("%v, %v", at, err)
	}
}
