package sinks

import (
	"context"
	"testing"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// parts is a Feed whose rows come in parts.
type parts struct {
	Feed
	rows [][]int64
}

func (p *parts) Rows(_ context.Context, _ ids.Tick, fn func(*record.Delta) error) error {
	for _, part := range p.rows {
		d := record.NewDelta(columns, len(part))
		for _, id := range part {
			put(d, id, "x", 1)
		}
		if err := fn(d); err != nil {
			return err
		}
	}
	return nil
}

// TestEqualRows: rows without a key that are equal have names of their own, wherever a part ends between them, and the same ones when they are read again.
func TestEqualRows(t *testing.T) {
	s := &session{Writer: &Writer{}, Work: &Work{Feed: &parts{rows: [][]int64{{1, 1}, {1}, {1, 2, 2}, {2}, {3}}}, Pick: []int{0, 1}, Sink: connect.SinkSpec{Columns: columns}}}
	seen := map[connect.ChangeID]int{}
	for range 2 {
		for c, err := range s.allRows(t.Context(), 5) {
			if err != nil {
				t.Fatal(err)
			}
			seen[c.ID()]++
		}
	}
	for id, times := range seen {
		if times != 2 {
			t.Errorf("%v comes %d times, want 2", id, times)
		}
	}
	if len(seen) != 8 {
		t.Errorf("8 rows have %d names", len(seen))
	}
}
