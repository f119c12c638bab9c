package syntax

import "slices"

// SQLSTATEs of the messages about a clause that has no effect. docs/reference/ignored.md lists these clauses.
const (
	StateNotice  = "00000" // a notice: the clause only tunes PostgreSQL
	StateWarning = "01000" // a warning: a program may rely on the clause
)

// ignoredClause is a message about the clause at a position.
type ignoredClause struct {
	at int
	Notice
}

// NoteIgnored records that the clause at a position is accepted but ignored.
func (s *Source) NoteIgnored(at int, state, clause, reason string) {
	if s.resolved { // stored texts have no client to notify
		s.ignored = append(s.ignored, ignoredClause{at, Notice{state, clause + " has no effect: " + reason}})
	}
}

// NoteWarning records another warning about the statement at a position.
func (s *Source) NoteWarning(at int, message string) {
	if s.resolved {
		s.ignored = append(s.ignored, ignoredClause{at, Notice{StateWarning, message}})
	}
}

// Ignored returns a message for each kind of clause of a statement that has no effect, and those of NoteWarning.
func Ignored(st Statement) (out []Notice) {
	b, ok := st.(interface{ base() *Base })
	if !ok || b.base().Src == nil {
		return nil
	}
	for _, clause := range b.base().Src.ignored {
		if b.base().From <= clause.at && clause.at < b.base().To && !slices.Contains(out, clause.Notice) {
			out = append(out, clause.Notice)
		}
	}
	return out
}
