//go:build !purego

package sealing

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestExpandVectorEqualsExpandShort(t *testing.T) {
	if !hasVectors {
		t.Skip("needs AVX2")
	}
	const rows = 16
	rng := rand.New(rand.NewPCG(1, 2))
	text := func(most int) []byte {
		b := make([]byte, rng.IntN(most+1))
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		return b
	}
	for range 2000 {
		p := program{steps: make([]step, rng.IntN(6))}
		for k := range p.steps {
			s, coded := &p.steps[k], rng.IntN(2) == 0
			s.text, s.offsets = text(shortBytes+2), []int32{0}
			copy(s.short[:], s.text)
			for range rows {
				s.bytes = append(s.bytes, text(2*shortBytes+2)...)
				if s.offsets = append(s.offsets, int32(len(s.bytes))); coded {
					s.codes = append(s.codes, rng.Int32N(rows+1))
				}
			}
			if s.bytes = slices.Grow(s.bytes, 2*shortBytes); rng.IntN(3) == 0 {
				s.nulls = []byte{byte(rng.Uint32()), byte(rng.Uint32())}
			}
		}
		row, room := rng.Int32N(rows), 1+rng.IntN(400)
		want, next := p.expandShort(make([]byte, 1, room), 0, row)
		got := make([]byte, 1000)
		n, left := expandVector(got[:1:room], p.steps, int(row))
		if !bytes.Equal(got[:n], want) || len(p.steps)-left != next || slices.Max(got[room:]) != 0 {
			t.Fatalf("%d bytes after %d steps, want %d after %d, within %d bytes", n, len(p.steps)-left, len(want), next, room)
		}
	}
}
