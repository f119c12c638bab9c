package sinks

import (
	"context"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

const (
	// The first refusedSingly rows of a commit are stored at once, before the target can commit without them. Later rows are stored in groups of up to
	// refusedTogether rows or about refusedBytes.
	refusedSingly   = 100
	refusedTogether = 500
	refusedBytes    = 1 << 20
	// maxReason bounds the text of a refusal. Servers often quote the value that they reject.
	maxReason = 2000
	// reportDeadFor is how long dead letters are reported as a problem if the sink does not support RESYNC, which would clear them.
	reportDeadFor = 24 * time.Hour
)

// refuser stores the rows of one commit that the target refuses.
type refuser struct {
	*session
	ctx     context.Context
	commit  *connect.Commit // nil outside a commit
	waiting []Refusal
	bytes   int // of waiting
	count   uint64
}

// refuse is connect.Commit.Refuse.
func (r *refuser) refuse(c *connect.Change, reason error) error {
	row := connect.AppendJSON(nil, r.Sink.Columns, c.Row)
	if c.Delete {
		columns, key := make(record.Schema, len(r.Sink.Key)), make([]record.Value, len(r.Sink.Key))
		for i, k := range r.Sink.Key {
			columns[i], key[i] = r.Sink.Columns[k], c.Row[k]
		}
		row = connect.AppendJSON(nil, columns, key)
	}
	text := shorten(connect.Scrub(reason.Error(), r.hidden()))
	if r.Sink.Options.Text("on_error") == "stop" {
		r.stopped = true
		return fault.New(fault.Conflict, "the target rejected %s: %s; correct the row or the target, or create the sink with on_error = 'dead_letter'", shorten(string(row)), text)
	}
	r.waiting, r.bytes = append(r.waiting, Refusal{Tick: c.Tick, Number: c.Number, Row: row, Reason: text}), r.bytes+len(row)
	if r.count++; r.count > refusedSingly && len(r.waiting) < refusedTogether && r.bytes < refusedBytes {
		return nil
	}
	return r.flush()
}

// shorten returns a valid TEXT value of about maxReason bytes at most.
func shorten(text string) string {
	if len(text) > maxReason {
		text = text[:maxReason] + "..."
	}
	return connect.ValidText(text)
}

func (r *refuser) flush() error {
	if len(r.waiting) == 0 {
		return nil
	}
	if err := r.Store.Refuse(r.ctx, r.waiting); err != nil {
		return err
	}
	if r.commit != nil {
		for _, row := range r.waiting {
			r.commit.Confirm(connect.ChangeID{Tick: row.Tick, Number: row.Number})
		}
	}
	r.Writer.refused.Add(uint64(len(r.waiting)))
	r.mu.Lock()
	r.dead = DeadLetters{Count: r.dead.Count + uint64(len(r.waiting)), Reason: r.waiting[len(r.waiting)-1].Reason, At: time.Now()}
	r.mu.Unlock()
	r.waiting, r.bytes = r.waiting[:0], 0
	return nil
}

// loadDeadLetters reads the stored dead letters, so that a restart does not hide them from the status.
func (s *session) loadDeadLetters(ctx context.Context) error {
	dead, err := s.Store.DeadLetters(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dead = dead
	return nil
}
