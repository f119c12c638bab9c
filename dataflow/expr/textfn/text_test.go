package textfn

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// likeModel is LIKE by way of a regular expression.
func likeModel(text, pattern string) (match, ok bool) {
	var b strings.Builder
	b.WriteString(`(?s)\A`)
	for i := 0; i < len(pattern); {
		r, n := utf8.DecodeRuneInString(pattern[i:])
		i += n
		switch r {
		case '%':
			b.WriteString(`.*`)
		case '_':
			b.WriteString(`.`)
		case '\\':
			if i == len(pattern) {
				return false, false
			}
			r, n = utf8.DecodeRuneInString(pattern[i:])
			i += n
			b.WriteString(regexp.QuoteMeta(string(r)))
		default:
			b.WriteString(regexp.QuoteMeta(string(r)))
		}
	}
	b.WriteString(`\z`)
	re, err := regexp.Compile(b.String())
	return err == nil && re.MatchString(text), err == nil
}

func FuzzLike(f *testing.F) {
	for _, p := range []string{"", "%", "_", "a%b%c", `\%`, `%\_x`, "%日_", "abc", "%%a__", `\`} {
		f.Add("abcabc", p)
		f.Add("日本語", p)
	}
	f.Fuzz(func(t *testing.T, text, pattern string) {
		if !utf8.ValidString(text) || !utf8.ValidString(pattern) || len(text)+len(pattern) > 200 {
			return
		}
		want, ok := likeModel(text, pattern)
		var p likePattern
		p.set([]byte(pattern))
		got, err := p.match([]byte(text))
		if !ok || err != nil {
			if err != nil && ok {
				t.Fatalf("%q LIKE %q: %v", text, pattern, err)
			}
			return
		}
		if got != want {
			t.Fatalf("%q LIKE %q: %v, want %v", text, pattern, got, want)
		}
		if slow, err := like([]byte(text), []byte(pattern)); err != nil || slow != want {
			t.Fatalf("%q LIKE %q: without the short cut %v, %v", text, pattern, slow, err)
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte{0, 1, 2, 0xff, '\\', 'a'})
	f.Add([]byte(strings.Repeat("x", 200)))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, format := range []string{"hex", "base64", "escape"} {
			text, err := encodeBytes(nil, b, []byte(format))
			if err != nil {
				t.Fatal(err)
			}
			back, err := decodeBytes(nil, text, []byte(format))
			if err != nil || string(back) != string(b) {
				t.Fatalf("%x as %s is %q, which is %x: %v", b, format, text, back, err)
			}
			decodeBytes(nil, b, []byte(format)) //nolint:errcheck // it must only not crash
		}
	})
}
