package formats

import "github.com/millrace/millrace/record"

// Layout is a hash of what a JSON record has besides its values: the text between them, their order, and the kind of each. Records with the same
// layout very probably differ only in those values. It is 0 for a record of which the decoder cannot say that.
type Layout uint32

// RowLayouts is the layouts of a decoder's output rows. It may be shorter than the output, whose further rows then have none.
type RowLayouts []Layout

// Of returns the layout of a row, which is negative for a record without one.
func (l RowLayouts) Of(row int) Layout {
	if uint(row) < uint(len(l)) {
		return l[row]
	}
	return 0
}

// appendLayouts appends those of the run's records, which will be the next rows of the output.
func (r *run) appendLayouts(dst RowLayouts) RowLayouts {
	for len(dst) < r.out.N {
		dst = append(dst, 0)
	}
	for i, width := 0, len(r.cols)+1; i < r.n; i++ {
		dst = append(dst, r.layout(r.slots[i*width:][:width], r.records[i].value))
	}
	return dst
}

func (r *run) layout(slots []jsonSlot, value []byte) Layout {
	if slots[len(r.cols)].end != 0 { // it has undeclared members
		return 0
	}
	const factor = 0x9e37_79b9_7f4a_7c15
	hash, between, previous := uint64(0), int32(len(value)), int32(0)
	for k, s := range slots[:len(r.cols)] {
		size, kind := s.end-s.start, uint64(0)
		switch t := r.cols[k].Type; {
		case size == 0:
		case s.number >= 0:
			kind = 1
		case s.number == slotString && t == record.Text:
			kind = 2 + uint64(min(size-2, 1)) // an empty text is no value of a template
		case s.number == slotString:
			kind = 4 + uint64(size)<<3 // such as a time, whose length shows how it is spelled
		case value[s.start] == 'n':
			kind = 5
		case value[s.start] == '"' || value[s.start] == '{' || value[s.start] == '[': // each has many spellings
			return 0
		default:
			kind = 6
		}
		if s.start < previous {
			kind += 1 << 40
		}
		hash, between, previous = (hash+kind)*factor, between-size, s.start
	}
	return Layout((hash+uint64(between))*factor>>32) | 1
}
