package health

import (
	"fmt"
	"slices"
)

// ErasureBlocked is the name of the problem of an erasure whose job cannot continue.
const ErasureBlocked = "erasure_blocked"

// ErasureIncomplete is the name of the problem of an erasure that has finished without some views, changelogs or sinks.
const ErasureIncomplete = "erasure_incomplete"

// BlockedErasure is an erasure that has been running for minutes, and whose last attempt has failed.
type BlockedErasure struct {
	Relation, Error string
	Job             uint64
}

// blockedErasures reports the first erasure of each relation.
func blockedErasures(erasures []BlockedErasure) (out []Problem) {
	for _, e := range erasures {
		if !slices.ContainsFunc(out, func(p Problem) bool { return p.Object == e.Relation }) {
			out = append(out, Problem{Name: ErasureBlocked, Object: e.Relation, Severity: Warning,
				Text:   fmt.Sprintf("the erased records of %s are hidden, but job %d cannot remove them: %s", e.Relation, e.Job, e.Error),
				Advice: "remove the cause; the job then continues by itself"})
		}
	}
	return out
}

func incompleteErasures(places map[string][]string) (out []Problem) {
	for relation, kept := range places {
		out = append(out, Problem{Name: ErasureIncomplete, Object: relation, Severity: Warning,
			Text:   fmt.Sprintf("the erasure from %s has finished, but the data may remain in %s", relation, list(kept)),
			Advice: "SHOW ERASURES has the causes; drop or rebuild a view, erase from a changelog directly, and check a sink with VERIFY SINK. This problem ends after a day"})
	}
	return out
}
