package cursor

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func over(t *testing.T, text string) *Cursor {
	t.Helper()
	src, err := syntax.NewSource(text, "", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return New(src, src.Tokens())
}

func TestAcceptIsAllOrNothing(t *testing.T) {
	c := over(t, `If /* comment */ NOT "exists"`)
	if c.Accept("if", "not", "exists") || c.Index != 0 {
		t.Fatalf("a quoted name matched a word, or the cursor moved to %d", c.Index)
	}
	if !c.Accept("if", "not") || c.Peek() != "" || c.Finish() == nil {
		t.Fatalf("the cursor is at token %d, want 2", c.Index)
	}
	if !c.AcceptToken(token.Name) || c.Is(token.Name) || c.Pos() != c.End() || c.Finish() != nil {
		t.Fatalf("the cursor is at token %d, want the end", c.Index)
	}
}

func TestName(t *testing.T) {
	for text, want := range map[string]string{
		`Orders`:                "orders",
		`"A ""b"""`:             `A "b"`,
		`public.key`:            "key",
		strings.Repeat("n", 70): strings.Repeat("n", syntax.MaxNameBytes),
		`app.t`:                 "a name cannot be qualified with a schema at 1:1",
		`select`:                `syntax error: expected a name, but "select" is a reserved word at 1:1`,
		`public.`:               "syntax error: unexpected end of statement at 1:8",
		"\n 7":                  `syntax error near "7" at 2:2`,
	} {
		got, _, err := over(t, text).Name("a name")
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), ";")
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestClosing(t *testing.T) {
	c := over(t, "(a (')')) (b")
	for open, want := range map[int]int{0: 5, 2: 4, 6: -1} {
		if got := c.Closing(open); got != want {
			t.Errorf("Closing(%d) = %d, want %d", open, got, want)
		}
	}
}
