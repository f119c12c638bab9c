package recordbatch

// Span makes the batch occupy at least a number of offsets, whichever records it has.
func (b *Builder) Span(offsets int32) {
	b.head.LastOffsetDelta = max(b.head.LastOffsetDelta, offsets-1)
}

// Without returns a body without the records whose offset deltas are chosen. As after compaction, it occupies the same offsets. Errors: as Open.
func Without(body []byte, chosen func(delta int32) bool) ([]byte, error) {
	it, err := Open(body, nil)
	if err != nil {
		return nil, err
	}
	var out Builder
	head := it.Head()
	for out.Reset(head); it.Next(); {
		if !chosen(it.OffsetDelta) {
			out.Add(&it.Record)
		}
	}
	if it.Err() != nil {
		return nil, it.Err()
	}
	if out.Count() == 0 { // some clients cannot decompress an empty batch
		head.Attributes -= int16(head.Codec())
		out.Reset(head)
	}
	return out.Body()
}
