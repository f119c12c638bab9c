package arrays

// Letters are packed 64 at a time, a group, as small numbers: what each is above the first letter. They are 8 words with a number in each byte. Where numbers have
// 5 bits, the first 5 words are as they are, and the free bits of their bytes take those of the other 3. So all is done with whole words. With 4 bits
// there are 4 words for the other 4, with 6 bits twice 3 for one more.

const (
	groupLen         = 64
	leastBits        = 4
	mostBitsOfLetter = 6 // seven would save an eighth, and take as long
)

// each is a word with c in each byte.
func each(c byte) uint64 { return uint64(c) * low1 }

const (
	low1 = 0x0101010101010101
	low2 = 3 * low1
	low3 = 7 * low1
	low4 = 15 * low1
	low5 = 31 * low1
	low6 = 63 * low1
)

// packGroups packs whole groups of letters into out. others tells whether some are before the first, or further from it than so many bits reach.
func packGroups(out, text []byte, l letters) (others bool) {
	var seen uint64 // a letter before the first borrows from the next, and is high itself
	switch from := each(l.first); l.bits {
	case 4:
		seen = pack4(out, text, from)
	case 5:
		seen = pack5(out, text, from)
	case 6:
		seen = pack6(out, text, from)
	}
	return seen&^each(1<<l.bits-1) != 0
}

func pack4(out, text []byte, first uint64) (seen uint64) {
	for len(text) >= groupLen && len(out) >= 32 {
		t, o := (*[groupLen]byte)(text), (*[32]byte)(out)
		for i := 0; i < 32; i += 8 {
			a, b := get(t[i:])-first, get(t[i+32:])-first
			seen |= a | b
			put(o[i:], a|b<<4)
		}
		text, out = text[groupLen:], out[32:]
	}
	return seen
}

func pack5(out, text []byte, first uint64) (seen uint64) {
	for len(text) >= groupLen && len(out) >= 40 {
		t, o := (*[groupLen]byte)(text), (*[40]byte)(out)
		a, b, c, d, e := get(t[:])-first, get(t[8:])-first, get(t[16:])-first, get(t[24:])-first, get(t[32:])-first
		x, y, z := get(t[40:])-first, get(t[48:])-first, get(t[56:])-first
		seen |= a | b | c | d | e | x | y | z
		put(o[:], a|x&low3<<5)
		put(o[8:], b|y&low3<<5)
		put(o[16:], c|z&low3<<5)
		put(o[24:], d|x>>3&low2<<5|z>>3&low1<<7)
		put(o[32:], e|y>>3&low2<<5|z>>4&low1<<7)
		text, out = text[groupLen:], out[40:]
	}
	return seen
}

func pack6(out, text []byte, first uint64) (seen uint64) {
	for len(text) >= groupLen && len(out) >= 48 {
		t, o := (*[groupLen]byte)(text), (*[48]byte)(out)
		for i, at := 0, 0; i < groupLen; i, at = i+32, at+24 {
			a, b, c, x := get(t[i:])-first, get(t[i+8:])-first, get(t[i+16:])-first, get(t[i+24:])-first
			seen |= a | b | c | x
			put(o[at:], a|x&low2<<6)
			put(o[at+8:], b|x>>2&low2<<6)
			put(o[at+16:], c|x>>4&low2<<6)
		}
		text, out = text[groupLen:], out[48:]
	}
	return seen
}

// unpackGroups is the reverse of packGroups, for as many groups as text has room for.
func unpackGroups(text, in []byte, l letters) {
	switch from := each(l.first); l.bits {
	case 4:
		unpack4(text, in, from)
	case 5:
		unpack5(text, in, from)
	case 6:
		unpack6(text, in, from)
	}
}

func unpack4(text, in []byte, first uint64) {
	for len(text) >= groupLen && len(in) >= 32 {
		t, p := (*[groupLen]byte)(text), (*[32]byte)(in)
		for i := 0; i < 32; i += 8 {
			w := get(p[i:])
			put(t[i:], w&low4+first)
			put(t[i+32:], w>>4&low4+first)
		}
		text, in = text[groupLen:], in[32:]
	}
}

func unpack5(text, in []byte, first uint64) {
	for len(text) >= groupLen && len(in) >= 40 {
		t, p := (*[groupLen]byte)(text), (*[40]byte)(in)
		a, b, c, d, e := get(p[:]), get(p[8:]), get(p[16:]), get(p[24:]), get(p[32:])
		put(t[:], a&low5+first)
		put(t[8:], b&low5+first)
		put(t[16:], c&low5+first)
		put(t[24:], d&low5+first)
		put(t[32:], e&low5+first)
		put(t[40:], (a>>5&low3|d>>5&low2<<3)+first)
		put(t[48:], (b>>5&low3|e>>5&low2<<3)+first)
		put(t[56:], (c>>5&low3|d>>7&low1<<3|e>>7&low1<<4)+first)
		text, in = text[groupLen:], in[40:]
	}
}

func unpack6(text, in []byte, first uint64) {
	for len(text) >= groupLen && len(in) >= 48 {
		t, p := (*[groupLen]byte)(text), (*[48]byte)(in)
		for i, at := 0, 0; i < groupLen; i, at = i+32, at+24 {
			a, b, c := get(p[at:]), get(p[at+8:]), get(p[at+16:])
			put(t[i:], a&low6+first)
			put(t[i+8:], b&low6+first)
			put(t[i+16:], c&low6+first)
			put(t[i+24:], (a>>6&low2|b>>6&low2<<2|c>>6&low2<<4)+first)
		}
		text, in = text[groupLen:], in[48:]
	}
}
