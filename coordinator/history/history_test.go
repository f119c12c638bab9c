package history

import (
	"testing"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// of returns a history with one command for each character. A letter is the first command of a leader, "." another command, "+" creates an
// object, and "!" is a recovery that skips two object IDs. Different histories use the same indexes and terms.
func of(commands string) (h *internalv1.RaftHistory) {
	e := Entry{NextObject: 1}
	for _, c := range []byte(commands) {
		e.Index, e.Data, e.Forced = e.Index+1, []byte{c}, c == '!'
		switch c {
		case '.':
		case '+':
			e.NextObject++
		case '!':
			e.Index, e.Term, e.NextObject = e.Index+1<<32, e.Term+1, e.NextObject+2
		default:
			e.Term++
		}
		h = Append(h, e)
	}
	return h
}

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		name string
		a, b *internalv1.RaftHistory
		want Relation
	}{
		{"empty", nil, of("a.b"), Compatible},
		{"equal", of("a.b"), of("a.b"), Compatible},
		{"prefix", of("a."), of("a..b.c"), Compatible},
		{"lost commands", of("a.."), of("a.b.."), Conflicting},
		{"same terms and indexes", of("a.b."), of("a.c."), Conflicting},
		{"same last leader", of("abd"), of("acd"), Conflicting},
		{"prefix of a tail", of("abc"), Tail(of("abc.d"), 2), Compatible},
		{"before a tail", of("a"), Tail(of("abcd"), 2), Unknown},
		{"conflicting tails", Tail(of("abc."), 1), Tail(of("abcd"), 1), Conflicting},
		{"given up by a recovery", of("a.++b"), of("a.!+c"), Compatible},
		{"more objects than a recovery skips", of("a.+++"), of("a.!+"), Conflicting},
		{"recovery of the other side", of("ab+"), of("a+!"), Conflicting},
		{"two recoveries", of("a.!"), of("a!."), Conflicting},
		{"following without own objects", ThroughLastObject(of("a+.!.")), of("a+!+"), Compatible},
		{"following with own objects", ThroughLastObject(of("a+.!+.")), of("a+!+"), Conflicting},
	} {
		if ab, ba := Compare(c.a, c.b), Compare(c.b, c.a); ab != c.want || ba != c.want {
			t.Errorf("%s: got %v and %v, want %v", c.name, ab, ba, c.want)
		}
	}
}

func TestWithHead(t *testing.T) {
	want := of("a.b.+")
	if got := WithHead(of("a.b"), Tail(want, 1)); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBound(t *testing.T) {
	if h := of(string(make([]byte, maxRuns+1))); len(h.Runs) != maxRuns || !h.Truncated {
		t.Errorf("%d runs, truncated: %v", len(h.Runs), h.Truncated)
	}
}
