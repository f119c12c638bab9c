package record

// Coding says that the values of a column were taken from a dictionary, so that a reader can do its work once for each entry. It is only
// a hint: the column still has all its values.
type Coding struct {
	// Codes has the entry of each row.
	Codes []int32
	// Entries is the size of the dictionary.
	Entries int
	// Version changes with the dictionary. Codes of the same Coding and Version are comparable.
	Version uint64

	offsets *int32 // identify the column's memory
	ints    *int64
}

// SetCoding attaches a coding to a column of integers or of variable-length values. The column's owner must not change its values
// while others can see it. Copies of the Column that share its memory keep the coding.
func (c *Column) SetCoding(coding *Coding) {
	coding.offsets, coding.ints = c.memory()
	c.coding = coding
}

// Coding returns the coding of the column's current values, or nil.
func (c *Column) Coding() *Coding {
	if k := c.coding; k != nil && len(k.Codes) == c.N {
		if offsets, ints := c.memory(); offsets == k.offsets && ints == k.ints && (offsets != nil || ints != nil) {
			return k
		}
	}
	return nil
}

func (c *Column) memory() (offsets *int32, ints *int64) {
	switch layout := c.Type.Layout(); {
	case c.N > 0 && layout == LayoutBytes:
		return &c.Offsets[0], nil
	case c.N > 0 && layout == LayoutInts:
		return nil, &c.Ints[0]
	}
	return nil, nil
}
