package record

import "github.com/millrace/millrace/internal/arrays"

// DeltaArrays tells of which arrays an encoded delta consists, for package arrays, which makes fewer bytes of it: the numbers of a column have much in common, and nothing
// with the next column's. Of what isn't an encoded delta it tells nothing.
func DeltaArrays(src []byte) []arrays.Array {
	r := deltaReader{src: src}
	version := r.byte()
	flags := r.byte()
	if version == sharedVersion {
		r.uvarint() // see FullBytes
	}
	rows, cols := r.uvarint(), r.uvarint()
	if r.bad || version != deltaVersion && version != sharedVersion || rows > uint64(len(src)) || cols > uint64(len(src)) {
		return nil
	}
	n := int(rows)
	l := arrayList{out: make([]arrays.Array, 1, 2+4*cols)}
	if flags&deltaHasWeights != 0 {
		l.add(arrays.Words, 8*n)
	}
	for range cols {
		t, valid, varlen := r.columnHead(version)
		if r.bad || varlen.shared == nil && varlen.bytes > uint64(len(src)) {
			return nil
		}
		if valid {
			l.add(arrays.Bytes, (n+7)>>3)
		}
		switch t.Layout() {
		case LayoutBools:
			l.add(arrays.Bytes, n)
		case LayoutInts, LayoutFloats:
			l.add(arrays.Words, 8*n)
		case LayoutIntervals:
			l.add(arrays.Bytes, intervalBytes*n)
		case LayoutBytes:
			of := varlen.shared
			if of == nil {
				l.texts(n, varlen.bytes)
				continue
			}
			if of.values > rows || of.bytes > uint64(len(src)) {
				return nil
			}
			l.add(arrays.Bytes, numberBytes(int(of.values))*n)
			l.texts(int(of.values), of.bytes)
		}
	}
	r.skipPadding()
	l.out[0].Size = r.at // the header
	return l.out
}

type arrayList struct{ out []arrays.Array }

// add adds an array, and the padding behind it.
func (l *arrayList) add(kind arrays.Kind, size int) {
	if size == 0 {
		return
	}
	l.out = append(l.out, arrays.Array{Kind: kind, Size: size})
	if more := padded(size) - size; more > 0 {
		l.out = append(l.out, arrays.Array{Size: more})
	}
}

// texts adds n values with so many bytes.
func (l *arrayList) texts(n int, bytes uint64) {
	l.add(arrays.Offsets, 4*(n+1))
	l.add(arrays.Bytes, int(bytes))
}
