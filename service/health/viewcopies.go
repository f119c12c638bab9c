package health

import "fmt"

// ViewCopiesMissing is the name of the problem of a view that cannot be recomputed, and has fewer copies than the logs.
const ViewCopiesMissing = "view_copies_missing"

// ViewCopies describes such a view by its partition with the fewest copies.
type ViewCopies struct {
	View      string
	Partition uint32
	Copies    int
	Lacking   []string // the nodes whose logs are in sync, but which lack view state
}

func viewCopyProblems(f Facts) (out []Problem) {
	for _, v := range f.ViewCopies {
		if v.Copies >= f.Wanted() { // a move has added a replica
			continue
		}
		p := Problem{Name: ViewCopiesMissing, Object: v.View, Severity: Warning,
			Text: fmt.Sprintf("view %s cannot be recomputed, and only %d of %d replicas of partition %d have all such view state; it is incomplete on %s",
				v.View, v.Copies, f.Wanted(), v.Partition, list(v.Lacking)),
			Advice: `keep the other replicas running until the state is copied; "millrace cluster status" shows the progress, and --ship-rate limits the speed`}
		if v.Copies <= 1 {
			p.Severity = Critical
		}
		out = append(out, p)
	}
	return out
}
