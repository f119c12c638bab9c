package connect

import "context"

// What a RowSender hands over at once, at most.
const (
	sendRows  = 500
	sendBytes = 256 << 10
)

// RowSender gathers the changes of a table that a source captures, and sends them some at once.
type RowSender struct {
	To Sender

	records []Record
	ends    []int // of their values in text
	text    []byte
}

// Put adds a row, whose JSON appendTo appends.
func (s *RowSender) Put(ctx context.Context, appendTo func(dst []byte) []byte) error {
	s.text = appendTo(s.text)
	return s.added(ctx, Record{Value: []byte{}})
}

// Remove adds the deletion of the row with a key.
func (s *RowSender) Remove(ctx context.Context, key []byte) error {
	return s.added(ctx, Record{Key: key})
}

func (s *RowSender) added(ctx context.Context, r Record) error {
	s.records, s.ends = append(s.records, r), append(s.ends, len(s.text))
	if len(s.records) < sendRows && len(s.text) < sendBytes {
		return nil
	}
	return s.Flush(ctx)
}

// Flush sends what was gathered.
func (s *RowSender) Flush(ctx context.Context) error {
	if len(s.records) == 0 {
		return nil
	}
	start := 0
	for i, end := range s.ends { // only now, as text has moved while it grew
		if s.records[i].Value != nil {
			s.records[i].Value = s.text[start:end]
		}
		start = end
	}
	err := s.To.Send(ctx, s.records...)
	s.records, s.ends, s.text = s.records[:0], s.ends[:0], s.text[:0]
	return err
}
