package formats

import "github.com/millrace/millrace/record"

// locateJSON finds the values of the run's next record, and reports whether it follows the decoder's shape.
func (r *run) locateJSON(value []byte) bool {
	s, width := &r.json.shape, len(r.cols)+1
	slots := r.slots[r.n*width:][:width]
	if s.first != nil && s.walkInto(slots, value, canWalkVector(value)) {
		return true
	}
	clear(slots)
	return false
}

// convertJSON fills the columns whose values are needed, and reports whether all values are valid.
func (r *run) convertJSON() bool {
	r.json.shape.debt = max(r.json.shape.debt-r.n, 0)
	for k := range r.cols {
		for i := r.convertCommon(k, 0); i < r.n; i = r.convertCommon(k, i+1) {
			if !r.convertOne(k, i) {
				return false
			}
		}
	}
	return true
}

// convertCommon converts column k from record i on, as jsonFormat.readSlots does. It returns the first record whose value is of another form.
func (r *run) convertCommon(k, i int) int {
	c, keep := &r.cols[k], r.json.cols[k].need == needValue
	slots, width, n := r.slots[k:], len(r.cols)+1, r.n
	switch {
	case c.Type == record.BigInt:
		for ; i < n && slots[i*width].number >= 0 && slots[i*width].end != 0; i++ {
			if keep {
				c.AppendInt(slots[i*width].number)
			}
		}
	case c.Type == record.Text:
		for ; i < n && slots[i*width].number == slotString; i++ {
			if s := &slots[i*width]; keep {
				c.AppendBytes(r.records[i].value[s.start+1 : s.end-1])
			}
		}
	case c.Type.IsInstant():
		for ; i < n; i++ {
			s := &slots[i*width]
			micros, ok := r.json.commonInstant(k, r.records[i].value[s.start:s.end], s.number)
			if !ok {
				break
			}
			c.AppendInt(micros)
		}
	}
	return i
}

// convertOne converts any value, and reports whether it is valid.
func (r *run) convertOne(k, i int) bool {
	f, v := r.json, &r.d.values[k]
	var token []byte
	if s := &r.slots[i*(len(r.cols)+1)+k]; s.end != 0 {
		token = r.records[i].value[s.start:s.end]
	}
	f.text.Reset()
	if f.readToken(token, &f.cols[k], v) != nil {
		return false
	}
	if f.cols[k].need == needValue {
		appendDecoded(&r.cols[k], v)
	}
	return true
}
