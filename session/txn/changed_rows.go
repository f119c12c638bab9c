package txn

// changedRows tracks how often a session's writes by key find that their row has changed since the available tick. If that is rare, each such
// write asks for one tick. If it is common, the session writes hot rows, and is better served by fast ticks.
type changedRows struct {
	found bool // by the running statement
	score int
}

// A statement that finds its row changed raises the score by changedWeight, and any other lowers it by one.
const (
	changedWeight = 4
	hotScore      = 10
	maxScore      = 32
)

// hot reports whether more than about a fifth of the recent writes have found their rows changed.
func (r *changedRows) hot() bool { return r.score >= hotScore }

// endStatement counts a write.
func (r *changedRows) endStatement() {
	if r.found {
		r.score = min(r.score+changedWeight, maxScore)
	} else {
		r.score = max(r.score-1, 0)
	}
	r.found = false
}
