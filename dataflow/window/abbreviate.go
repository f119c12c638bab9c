package window

// abbreviatedBytes is how far into a sort key its abbreviation may reach.
const abbreviatedBytes = 64

// abbreviation stands for a row in a sort. Most comparisons need only the integer, and not the row's key, which is elsewhere in memory.
type abbreviation struct {
	key uint64
	row int
}

// abbreviate returns an abbreviation for each of n sort keys. Two that differ compare as their keys do. They consist of the first eight byte
// positions in which the keys are not all equal, because encoded numbers have many constant bytes.
func abbreviate(n int, key func(row int) []byte) []abbreviation {
	if n == 0 {
		return nil
	}
	var differs [abbreviatedBytes]byte
	first := key(0)
	for i := range n {
		k := key(i)
		first = first[:min(len(first), len(k), abbreviatedBytes)]
		for at, b := range first {
			differs[at] |= b ^ k[at]
		}
	}
	positions := make([]int, 0, 8)
	for at := range first {
		if differs[at] != 0 && len(positions) < 8 {
			positions = append(positions, at)
		}
	}
	out := make([]abbreviation, n)
	for i := range out {
		k, a := key(i), abbreviation{row: i}
		for _, at := range positions {
			a.key = a.key<<8 | uint64(k[at])
		}
		out[i] = a
	}
	return out
}
