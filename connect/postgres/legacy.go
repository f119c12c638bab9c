package postgres

import (
	"encoding/json"

	"github.com/millrace/millrace/internal/fault"
)

// Release 0.2.0 stored no state for a table, and stored the position of an interrupted snapshot as JSON.

// legacySnapshot is the progress of such a snapshot. It copied ranges of keys in order, each as of position.At or later.
type legacySnapshot struct {
	Parts []struct {
		To []string `json:"to"` // the last key of the range
	}
	Whole bool // the last range reaches the end of the table
}

func parseLegacyPosition(text string) (position, error) {
	p := position{partial: true}
	if err := json.Unmarshal([]byte(text), &p); err != nil || len(p.Parts) == 0 {
		return position{}, fault.New(fault.Corrupted, "the stored position %q is invalid", text)
	}
	return p, nil
}

// legacyState derives the state of a table that has only a position.
func legacyState(p position) state {
	s := state{Synced: true, OwnsSlot: true} // that release dropped the slot with the table, whoever had created it
	if len(p.Parts) > 0 {
		s.Snapshot = &progress{Started: true, Inherited: true, After: p.Parts[len(p.Parts)-1].To, Copied: p.Whole}
	}
	return s
}
