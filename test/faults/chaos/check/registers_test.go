package check

import (
	"io"
	"testing"
	"time"
)

func TestRegisters(t *testing.T) {
	type op struct {
		access           Access
		value            int64
		called, returned time.Duration
	}
	for _, c := range []struct {
		name  string
		legal bool
		ops   []op
	}{
		{"concurrent reads see either value", true, []op{{Set, 1, 1, 9}, {Get, 0, 2, 3}, {Get, 1, 4, 5}}},
		{"an unknown write takes effect late", true, []op{{Set, 1, 1, Never}, {Set, 2, 2, 3}, {Get, 2, 4, 5}, {Get, 1, 6, 7}}},
		{"an unknown write never takes effect", true, []op{{Raise, 1, 1, Never}, {Get, 0, 2, 3}}},
		{"a read misses an acknowledged write", false, []op{{Raise, 1, 1, 2}, {Get, 0, 3, 4}}},
		{"a read misses what an earlier read has seen", false, []op{{Set, 1, 1, Never}, {Get, 1, 2, 3}, {Get, 0, 4, 5}}},
		{"a maximum falls", false, []op{{Raise, 1, 1, Never}, {Raise, 2, 2, 3}, {Get, 1, 4, 5}}},
		{"a value was never written", false, []op{{Get, 7, 1, 2}}},
	} {
		found := NewFindings(io.Discard)
		r := NewRegisters(found)
		for _, o := range c.ops {
			r.Add(RegisterOp{Register: 1, Access: o.access, Value: o.value}, o.called, o.returned)
		}
		if r.Judge(time.Minute); (found.Count() == 0) != c.legal {
			t.Errorf("%s: %d violations", c.name, found.Count())
		}
	}
}
