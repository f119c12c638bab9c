package record

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace/millrace/internal/fault"
)

// TestMarshalShared encodes rows that are there again and again, also from the middle of other columns.
func TestMarshalShared(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		few, s := someDelta(t)
		d := few
		if few.N > 0 {
			rows := rapid.SliceOfN(rapid.Int32Range(0, int32(few.N)-1), 0, 300).Draw(t, "rows")
			d = few.Gathered(rows)
			if from := rapid.IntRange(0, d.N/8).Draw(t, "from"); from > 0 {
				part := &Delta{}
				part.Slice(d, 8*from, d.N)
				d = part
			}
		}
		prefix := make([]byte, rapid.IntRange(0, 9).Draw(t, "prefix"))
		src := MarshalShared(slices.Clone(prefix), d)[len(prefix):]
		if full := EncodedBytes(d); FullBytes(src) < full || len(src) > full+64 {
			t.Fatalf("%d bytes that tell of %d, of %d", len(src), FullBytes(src), full)
		}
		got, err := UnmarshalDelta(src, s)
		if err != nil {
			t.Fatal(err)
		}
		SameDelta(t, got, d)
		for _, n := range []int{0, len(src) / 2, len(src) - 1} {
			if _, err := UnmarshalDelta(src[:n], s); err == nil {
				t.Fatalf("the first %d of %d bytes are taken for a delta", n, len(src))
			}
		}
		if len(src) > 0 { // damaged it is refused, or is rows all the same
			damaged := bytes.Clone(src)
			damaged[rapid.IntRange(0, len(src)-1).Draw(t, "at")] ^= byte(rapid.IntRange(1, 255).Draw(t, "bits"))
			if got, err := UnmarshalDelta(damaged, s); err == nil {
				if !slices.ContainsFunc(s, func(f Field) bool { return f.Type.IsArray() }) { // what is in an array's bytes isn't looked at
					use(got)
				}
			} else if k := fault.KindOf(err); k != fault.Corrupted && k != fault.Unsupported {
				t.Fatal(err)
			}
		}
	})
}

// joined is rows as a join makes them: of texts that repeat, and of others that don't.
func joined(n, each int) (*Delta, Schema) {
	s := Schema{{Name: "bid", Type: Text}, {Name: "auction", Type: Text}, {Name: "price", Type: BigInt}}
	d := NewDelta(s, n)
	for i := range n {
		d.Cols[0].AppendString(fmt.Sprintf("bid %d", i))
		d.Cols[1].AppendString(strings.Repeat(fmt.Sprint("auction ", i/each, " "), 20))
		d.Cols[2].AppendInt(int64(i))
		d.N++
	}
	return d, s
}

// TestSharedSizes checks that texts are shared where that pays, beyond the numbers that two bytes hold too, and not elsewhere.
func TestSharedSizes(t *testing.T) {
	for _, c := range []struct {
		n, each int
		repeats bool
	}{{1000, 10, true}, {1000, 1000, true}, {1000, 1, false}, {shortNumbers*2 + 2, 2, true}, {1, 1, false}, {0, 1, false}} {
		d, s := joined(c.n, c.each)
		src, full := MarshalShared(nil, d), EncodedBytes(d)
		if Repeats(d) != c.repeats || (4*len(src) < 3*full) != c.repeats {
			t.Errorf("%d rows, %d with the same text: %d of %d bytes", c.n, c.each, len(src), full)
		}
		got, err := UnmarshalDelta(src, s)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(MarshalDelta(nil, got), MarshalDelta(nil, d)) {
			t.Errorf("%d rows, %d with the same text, are others when they are read", c.n, c.each)
		}
	}
}

// TestSharedFormat holds on to the bytes: they are stored.
func TestSharedFormat(t *testing.T) {
	s := Schema{{Type: Text}, {Type: BigInt}}
	d := NewDelta(s, 0)
	d.Weights = []int64{}
	for i, v := range []string{"aaaa", "aaaa", "", "aaaa", "bb"} {
		if v == "" {
			d.Cols[0].AppendNull()
		} else {
			d.Cols[0].AppendString(v)
		}
		d.Cols[1].AppendInt(int64(i))
		d.Weights = append(d.Weights, 1)
		d.N++
	}
	const want = "" +
		"0201900105020503" + "0e03060200000000" +
		"0100000000000000" + "0100000000000000" + "0100000000000000" + "0100000000000000" + "0100000000000000" +
		"1b00000000000000" + "0000000001000000" + "0200000000000000" + "0000000004000000" + "0400000006000000" + "6161616162620000" +
		"0000000000000000" + "0100000000000000" + "0200000000000000" + "0300000000000000" + "0400000000000000"
	if got := hex.EncodeToString(MarshalShared(nil, d)); got != want {
		t.Errorf("encoded %s,\nwant    %s", got, want)
	}
	src, _ := hex.DecodeString(want)
	got, err := UnmarshalDelta(src, s)
	if err != nil || !bytes.Equal(MarshalDelta(nil, got), MarshalDelta(nil, d)) {
		t.Errorf("%+v, %v", got, err)
	}
}

func BenchmarkMarshalShared(b *testing.B) {
	for _, each := range []int{1, 10} {
		d, _ := joined(4096, each)
		var dst []byte
		b.Run(fmt.Sprint("each=", each), func(b *testing.B) {
			b.SetBytes(int64(EncodedBytes(d)))
			for b.Loop() {
				dst = MarshalShared(dst[:0], d)
			}
		})
	}
}
