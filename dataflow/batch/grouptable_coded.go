package batch

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// maxCodedKeys bounds the combinations of dictionary entries whose slots a table remembers.
const maxCodedKeys = 1 << 15

// codedKeys remembers the slot of each combination of dictionary entries, so that the table looks up a key once for each dictionary.
type codedKeys struct {
	of       []dictionary // by key column
	slots    []int32      // by combination, the slot + 1; 0: unknown
	combined []int32      // by row
	firsts   []int32      // rows with a combination that was unknown
	cols     []record.Column
}

// dictionary identifies the entries that codes refer to. It is zero for a column without codes.
type dictionary struct {
	coding  *record.Coding
	version uint64
}

// assignCoded is Assign for key columns that each have a coding or a single value. It returns false for others.
func (t *GroupTable) assignCoded(n int) ([]int32, bool, error) {
	combinations, constants := 1, 0
	for _, c := range t.keys {
		if coding := c.Coding(); coding == nil {
			constants++
		} else if combinations *= coding.Entries; combinations > maxCodedKeys {
			return nil, false, nil
		}
	}
	// Slots for a single value hold for this call only, and must be worth clearing.
	if constants == len(t.keys) || constants > 0 && combinations > n {
		return nil, false, nil
	}
	for _, c := range t.keys {
		if c.Coding() == nil && !constant(c, n) {
			return nil, false, nil
		}
	}
	if t.coded == nil {
		t.coded = &codedKeys{of: make([]dictionary, len(t.keys)), cols: make([]record.Column, len(t.keys))}
	}
	k := t.coded
	codes, same := k.combine(t.keys)
	if !same || constants > 0 || len(k.slots) == 0 {
		k.slots = buffer.Resize(k.slots, combinations)
		clear(k.slots)
	}
	if k.findNew(codes); len(k.firsts) > 0 {
		for i := range t.keys {
			k.cols[i].Gather(t.keys[i], k.firsts)
			t.keys[i] = &k.cols[i]
		}
		slots, err := t.assignKeys(len(k.firsts))
		if err != nil {
			k.forget()
			return nil, true, err
		}
		for i, row := range k.firsts {
			k.slots[codes[row]] = slots[i] + 1
		}
		for i := range k.cols {
			k.cols[i].Trim()
		}
	}
	t.slots = buffer.Resize(t.slots, n)
	out, known := t.slots[:len(codes)], k.slots
	for i, code := range codes {
		out[i] = known[code] - 1
	}
	return out, true, nil
}

// combine returns the combination of each row, and whether the dictionaries are those of the last call.
func (k *codedKeys) combine(keys []*record.Column) (codes []int32, same bool) {
	same = true
	for i, c := range keys {
		var now dictionary
		if coding := c.Coding(); coding != nil {
			if now = (dictionary{coding, coding.Version}); codes == nil {
				codes = coding.Codes
			} else {
				k.combined = buffer.Resize(k.combined, len(codes))
				for row, code := range coding.Codes {
					k.combined[row] = codes[row]*int32(coding.Entries) + code
				}
				codes = k.combined
			}
		}
		same, k.of[i] = same && k.of[i] == now, now
	}
	return codes, same
}

// findNew sets firsts to the first row of each unknown combination.
func (k *codedKeys) findNew(codes []int32) {
	k.firsts = k.firsts[:0]
	slots := k.slots
	for row, code := range codes {
		if slots[code] == 0 {
			slots[code] = -1
			k.firsts = append(k.firsts, int32(row))
		}
	}
}

// forget discards the slots. k may be nil.
func (k *codedKeys) forget() {
	if k != nil {
		k.slots = k.slots[:0]
	}
}
