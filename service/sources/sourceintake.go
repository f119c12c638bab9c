package sources

import (
	"context"
	"time"

	"github.com/millrace/millrace/connect"
)

// sourceIntake implements connect.Intake.
type sourceIntake struct{ *intake }

// Send implements connect.Sender.
func (in sourceIntake) Send(ctx context.Context, records ...connect.Record) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.send(ctx, 0, records)
}

// Reached implements connect.Intake.
func (in sourceIntake) Reached(split, position string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.broken || in.finished {
		return
	}
	// The first position of a split fixes what start = 'latest' means, so it must not wait for records.
	if _, known := in.splits[split]; !known {
		in.pending.urgent = true
	}
	in.splits[split], in.pending.splits[split], in.moved = position, position, true
	in.end()
}

// Behind implements connect.Intake.
func (in sourceIntake) Behind(split string, records int64, by time.Duration) {
	in.running()
	in.status.setLag(split, lag{records, by})
}

// Tell implements connect.Teller.
func (in sourceIntake) Tell(text string) {
	text = connect.Scrub(text, in.secrets())
	in.health.Note(text)
	in.log.Warn("a source has lost records", "error", text)
}

// Clear implements connect.Clearer.
func (in sourceIntake) Clear(ctx context.Context) error {
	return tableIntake{in.intake, 0}.Truncate(ctx)
}

// Fits implements connect.Limiter.
func (in sourceIntake) Fits(r *connect.Record) bool { return sizeOf(r) <= in.runner.MaxRecord }
