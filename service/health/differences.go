package health

// Names of the problems that verification finds.
const (
	ViewDiffers        = "view_differs"
	ViewReplicaDiffers = "view_replica_differs"
)

// Difference is a confirmed difference between a view and its query, or between its replicas. Text and Advice quote no data.
type Difference struct {
	View         string
	Replicas     bool
	Text, Advice string
	Repair       string   // if not empty, the statement that repairs it, with keys
	Sources      []string // the relations whose data these keys are
}

func differenceProblems(differences []Difference) (out []Problem) {
	for _, d := range differences {
		p := Problem{Name: ViewDiffers, Object: d.View, Severity: Critical, Text: d.Text, Advice: d.Advice}
		if d.Replicas {
			p.Name = ViewReplicaDiffers
		}
		if d.Repair != "" {
			p.key = &hotKey{text: d.Repair, sources: d.Sources}
		}
		out = append(out, p)
	}
	return out
}
