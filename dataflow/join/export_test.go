package join

const DefaultSegmentBytes = maxSegment

func (j *Operator) SetSegmentBytes(n int) { j.limit = n }
func (j *Operator) SetHashedBytes(n int)  { j.hashed = n }

// AllowAppends returns how many sides can extend their entries in place, and forbids that unless allow is set.
func (j *Operator) AllowAppends(allow bool) (sides int) {
	for s := range j.sides {
		if j.sides[s].grows {
			sides++
		}
		j.sides[s].grows = j.sides[s].grows && allow
	}
	return sides
}

// Unfuse undoes Fuse, and reports what Fuse had found.
func (j *Operator) Unfuse() (chooses, direct bool) {
	chooses, direct = j.next != nil, j.direct != nil
	j.next, j.direct = nil, nil
	return chooses, direct
}
