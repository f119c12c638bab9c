package console

import (
	"html"
	"strings"
	"testing"

	"github.com/millrace/millrace/record/textsearch"
)

var brackets = strings.NewReplacer("<mark>", "[", "</mark>", "]")

func TestMarkWords(t *testing.T) {
	for _, c := range []struct{ words, value, want string }{
		{"disk", "Disk, disks and DISK", "[Disk], disks and [DISK]"},
		{`"disk full"`, "full disk: full", "full [disk: full]"},
		{`"a b" "b c" b`, "a b c d", "[a b c] d"},
		{"disk or full", "disk or full", "[disk] or [full]"},
		{"or disk", "disk or full", "[disk] [or] full"},
		{`-a or b - "c d"`, "a b c", "a [b] c"},
		{"disk -full", "disk full", "disk full"},
		{"10.0.3.7", "10 at 10.0.3.7:80", "10 at [10.0.3.7]:80"},
		{"ⱥ größe", "Ⱥ\xff GRÖßE", "[Ⱥ]\xff [GRÖßE]"},
		{"b amp", "<b>&amp;", "&lt;[b]&gt;&amp;[amp];"},
		{"", "disk", "disk"},
	} {
		m, err := newWordMarker(c.words)
		if err != nil {
			t.Fatal(err)
		}
		if got := brackets.Replace(string(m.cell([]byte(c.value)).Marked())); got != c.want {
			t.Errorf("%s in %q: got %q, want %q", c.words, c.value, got, c.want)
		}
	}
}

func TestMarkLongValue(t *testing.T) {
	m, err := newWordMarker("disk")
	if err != nil {
		t.Fatal(err)
	}
	filler := strings.Repeat("ü ", cellBytes)
	if c := m.cell([]byte(filler + "disk " + filler + "disk")); !c.Excerpt || c.Cut == 0 || strings.Count(string(c.Marked()), "ü <mark>disk</mark>") != 1 {
		t.Errorf("the excerpt is %+v", c)
	}
	// The cut leaves "disk" of "disks".
	if c := m.cell([]byte("disk" + strings.Repeat(" ", cellBytes-8) + "disks")); c.Excerpt || len(c.matches) != 1 {
		t.Errorf("the matches are %v", c.matches)
	}
}

func TestHighlightName(t *testing.T) {
	for _, c := range [][3]string{{"Orders", "RD", "O[rd]ers"}, {"ȺȺ<b>", "ⱥ<", "Ⱥ[Ⱥ&lt;]b&gt;"}, {"a<", "", "a&lt;"}, {"a", "b", "a"}} {
		if got := brackets.Replace(string(highlight(c[0], c[1]))); got != c[2] {
			t.Errorf("%q in %q: got %q, want %q", c[1], c[0], got, c[2])
		}
	}
}

// FuzzHighlight checks that highlighting adds only marks, and that it splits words as the search does.
func FuzzHighlight(f *testing.F) {
	f.Add(`"a b" or -c İ`, "<mark>A, b</mark> İ\xff e\u0301")
	f.Fuzz(func(t *testing.T, words, value string) {
		m, err := newWordMarker(words)
		if err != nil || len(value) > cellBytes || strings.ContainsRune(value, 0) { // escaping replaces NUL
			return
		}
		unmark := strings.NewReplacer("<mark>", "", "</mark>", "")
		for _, markup := range []string{string(m.cell([]byte(value)).Marked()), string(highlight(value, words))} {
			if text := unmark.Replace(markup); strings.ContainsAny(text, `<>"`) || string([]rune(html.UnescapeString(text))) != string([]rune(value)) {
				t.Errorf("%q became %q", value, markup)
			}
		}
		if got, want := len(wordsOf([]byte(value))), len(strings.Fields(string(textsearch.Normalize(nil, []byte(value))))); got != want {
			t.Errorf("%q has %d words, but the search finds %d", value, got, want)
		}
	})
}
