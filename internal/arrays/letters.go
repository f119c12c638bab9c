package arrays

import "math/bits"

// letters are those of a text that has few: from the first, as many as so many bits tell apart.
type letters struct {
	bits  int // 0: the text has others
	first byte
}

// lettersOf finds the letters of a text that isn't empty. The highest is the last of them: before digits come the point and the minus, before small letters the underscore,
// which other parts of the text may have.
func lettersOf(text []byte) letters {
	var has [256]bool // quicker than min and max, which wait for the letter before
	for _, c := range text {
		has[c] = true
	}
	least, most := byte(0), byte(255)
	for !has[least] {
		least++
	}
	for !has[most] {
		most--
	}
	n := max(leastBits, bits.Len8(most-least))
	first := byte(max(0, int(most)+1-1<<n))
	if n > mostBitsOfLetter || first >= 0x80 { // see packGroups
		return letters{}
	}
	return letters{n, first}
}

// pack appends the piece of an array, unless that has others.
func (l letters) pack(dst, array []byte) ([]byte, bool) {
	dst = append(begin(dst, few, len(array)), byte(l.bits), l.first)
	at, whole := len(dst), len(array)/groupLen*groupLen
	dst = room(dst, l.packed(len(array)))
	if packGroups(dst[at:], array[:whole], l) {
		return dst, false
	}
	if whole == len(array) {
		return dst, true
	}
	var last [groupLen]byte
	for i := copy(last[:], array[whole:]); i < groupLen; i++ {
		last[i] = l.first
	}
	return dst, !packGroups(dst[len(dst)-8*l.bits:], last[:], l)
}

// packed is how many bytes n letters take.
func (l letters) packed(n int) int { return (n + groupLen - 1) / groupLen * 8 * l.bits }

func unpackLetters(array, packed []byte) (rest []byte, ok bool) {
	if len(packed) < 2 {
		return nil, false
	}
	l := letters{int(packed[0]), packed[1]}
	packed = packed[2:]
	if l.bits < leastBits || l.bits > mostBitsOfLetter || l.packed(len(array)) > len(packed) {
		return nil, false
	}
	whole := len(array) / groupLen * groupLen
	unpackGroups(array[:whole], packed, l)
	if packed = packed[l.packed(whole):]; whole < len(array) {
		var last [groupLen]byte
		unpackGroups(last[:], packed, l)
		copy(array[whole:], last[:])
		packed = packed[8*l.bits:]
	}
	return packed, true
}
