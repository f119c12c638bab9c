package parser

import (
	"testing"

	"github.com/millrace/millrace/sql/syntax"
)

func TestRedacted(t *testing.T) {
	for _, c := range []struct{ text, own, others string }{
		{"SELECT 'a', 1.5, x FROM t WHERE y = $1 -- z\n AND w = $$b$$", "", "SELECT '...', ..., x FROM t WHERE y = $1 AND w = '...'"},
		{"CREATE USER u PASSWORD 'secret'", "CREATE USER u PASSWORD '...'", ""},
		{"CREATE RECEIVER r WITH (type = 'webhook', url = 'http://h/secret', /* secret */ token = secret)", "CREATE RECEIVER r WITH (type = '...', url = '...', token = '...')", ""},
		{"DO $$ BEGIN CREATE USER u PASSWORD 'secret'; END $$", "DO '...'", ""},
	} {
		parsed, err := Parse(c.text)
		if err != nil {
			t.Fatal(err)
		}
		if c.own == "" {
			c.own = c.text
		}
		if c.others == "" {
			c.others = c.own
		}
		if own, others := syntax.Redacted(parsed[0], true), syntax.Redacted(parsed[0], false); own != c.own || others != c.others {
			t.Errorf("%s\nwith constants: %s\nwithout: %s", c.text, own, others)
		}
	}
}
