package arrays

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"
)

// made returns a value of one to six arrays, of a kind that occurs.
func made(rng *rand.Rand) (value []byte, of []Array) {
	for range 1 + rng.IntN(6) {
		n := []int{1, 8, 127, 128, 129, 4000}[rng.IntN(6)]
		at := len(value)
		kind := Kind(rng.IntN(3))
		switch kind {
		case Words:
			base, width := rng.Uint64()>>rng.IntN(64), rng.IntN(65)
			for range n {
				value = binary.LittleEndian.AppendUint64(value, base+rng.Uint64()>>(64-width))
			}
		case Offsets:
			sum, width := uint32(rng.IntN(5)), rng.IntN(33)
			for range n {
				value = binary.LittleEndian.AppendUint32(value, sum)
				sum += rng.Uint32() >> (32 - width)
			}
		default:
			value = appendText(value, rng, n)
		}
		of = append(of, Array{kind, len(value) - at})
	}
	return value, of
}

func appendText(dst []byte, rng *rand.Rand, n int) []byte {
	alphabet := []string{"abcdefghijklmnopqrstuvwxyz", "0123456789abcdef-", "01", "x", "0123456789.", " ,etaoinshrdlu", "\x80\xff\x00"}[rng.IntN(7)]
	word := make([]byte, 1+rng.IntN(80))
	for i := range word {
		word[i] = alphabet[rng.IntN(len(alphabet))]
	}
	repeats := rng.IntN(3) == 0
	for range n {
		switch {
		case repeats && rng.IntN(4) > 0:
			dst = append(dst, word...)
		case rng.IntN(5000) == 0:
			dst = append(dst, byte(rng.Uint32())) // which the sample may not have
		default:
			dst = append(dst, alphabet[rng.IntN(len(alphabet))])
		}
	}
	return dst
}

// checkBack packs a value behind something else, and unpacks it.
func checkBack(t *testing.T, value []byte, of []Array) []byte {
	t.Helper()
	packed := Pack([]byte("before"), value, of)
	if !bytes.HasPrefix(packed, []byte("before")) {
		t.Fatal("what was there before has changed")
	}
	packed = packed[len("before"):]
	back := make([]byte, len(value), len(value)+16)
	guard := append(back, "0123456789abcdef"...)
	if err := Unpack(back, packed); err != nil || !bytes.Equal(back, value) {
		t.Fatalf("%d bytes of %v come back wrong: %v", len(value), of, err)
	}
	if string(guard[len(value):]) != "0123456789abcdef" {
		t.Fatalf("%v: written behind the value", of)
	}
	return packed
}

func TestBack(t *testing.T) {
	for seed := range uint64(3000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		value, of := made(rng)
		packed := checkBack(t, value, of)
		if again := Pack(nil, value, of); !bytes.Equal(again, packed) {
			t.Fatalf("seed %d: packed differently the second time", seed)
		}
		if rng.IntN(4) == 0 { // sizes that don't fit only take more bytes
			of[rng.IntN(len(of))].Size += rng.IntN(100) - 50
			checkBack(t, value, of)
		}
		// What is damaged is refused, or becomes another value of the same size.
		if packed[rng.IntN(len(packed))] ^= 1 << rng.IntN(8); rng.IntN(2) == 0 {
			packed = packed[:rng.IntN(len(packed))]
		}
		_ = Unpack(make([]byte, len(value)), packed)
	}
}

// TestSmaller holds what each method makes of what it is for.
func TestSmaller(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	const n = 4096
	var ids, times, ends, names, amounts, lines, prices []byte
	var price [50]uint64
	for i := range price {
		price[i] = math.Float64bits(rng.Float64() * 100)
	}
	end := uint32(0)
	for i := range n {
		ids = binary.LittleEndian.AppendUint64(ids, uint64(1e9+rng.IntN(1000)))
		times = binary.LittleEndian.AppendUint64(times, uint64(1_790_000_000_000_000+i))
		end += uint32(50 + rng.IntN(16))
		ends = binary.LittleEndian.AppendUint32(ends, end)
		for range 10 {
			names = append(names, byte('a'+rng.IntN(26)))
			amounts = append(amounts, "0123456789.-"[rng.IntN(12)])
		}
		prices = binary.LittleEndian.AppendUint64(prices, price[rng.IntN(len(price))])
		lines = append(lines, "GET /index.html 200\n"...)
	}
	for _, c := range []struct {
		name  string
		value []byte
		kind  Kind
		bits  float64 // of a number or a letter, at most
	}{
		{"ids of a thousand", ids, Words, 10.5}, {"times", times, Words, 7.7}, {"offsets of texts of 50 to 65 bytes", ends, Offsets, 4.2},
		{"letters", names, Bytes, 5.01}, {"numbers as texts", amounts, Bytes, 4.01}, {"lines", lines, Bytes, 0.5}, {"floating-point numbers of which there are 50", prices, Words, 32},
	} {
		each := map[Kind]int{Words: 8, Offsets: 4, Bytes: 1}[c.kind]
		packed := checkBack(t, c.value, []Array{{c.kind, len(c.value)}})
		if got := 8 * float64(len(packed)) / float64(len(c.value)/each); got > c.bits {
			t.Errorf("%s take %.2f bits each, more than %.2f", c.name, got, c.bits)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	for seed := range uint64(20) {
		value, of := made(rand.New(rand.NewPCG(seed, 1)))
		f.Add(Pack(nil, value, of), uint32(len(value)))
	}
	f.Fuzz(func(t *testing.T, packed []byte, size uint32) {
		value := make([]byte, size%(1<<20))
		if Unpack(value, packed) == nil {
			checkBack(t, value, nil)
			checkBack(t, value, []Array{{Words, len(value) / 2 &^ 7}, {Offsets, len(value) / 3 &^ 3}})
		}
	})
}

// BenchmarkBids packs and unpacks the columns of a block of bids.
func BenchmarkBids(b *testing.B) {
	rng := rand.New(rand.NewPCG(1, 1))
	const n = 4096
	var value []byte
	var of []Array
	add := func(kind Kind, each func(i int)) {
		at := len(value)
		for i := range n {
			each(i)
		}
		of = append(of, Array{kind, len(value) - at})
	}
	word := func(f func(i int) int) {
		add(Words, func(i int) { value = binary.LittleEndian.AppendUint64(value, uint64(f(i))) })
	}
	word(func(int) int { return 10_000_000 + rng.IntN(600) })
	word(func(int) int { return 1_000_000 + rng.IntN(1000) })
	word(func(i int) int { return 1_436_918_400_000_000 + i/1000*1000 })
	for _, c := range []struct {
		size, spread int
		letters      string
	}{{4, 10, "0123456789."}, {54, 27, "abcdefghijklmnopqrstuvwxyz"}} {
		end := uint32(0)
		var text []byte
		add(Offsets, func(int) {
			for range c.size + rng.IntN(c.spread) {
				text = append(text, c.letters[rng.IntN(len(c.letters))])
			}
			value = binary.LittleEndian.AppendUint32(value, end)
			end = uint32(len(text))
		})
		value = append(value, text...)
		of = append(of, Array{Bytes, len(text)})
	}
	packed := Pack(nil, value, of)
	b.Run("pack", func(b *testing.B) {
		for range b.N {
			packed = Pack(packed[:0], value, of)
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/row")
		b.ReportMetric(float64(len(packed))/n, "bytes/row")
	})
	b.Run("unpack", func(b *testing.B) {
		for range b.N {
			if err := Unpack(value, packed); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/row")
	})
}
