package health

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// Skew is the name of the problem that one partition receives far more rows than the others.
const Skew = "skew"

const (
	// SkewWindow is the time over which loads are measured.
	SkewWindow = time.Minute
	// skewRows is the smallest load within the window that can be skewed.
	skewRows = 10_000
	// skewFactor is how many times the average of the other partitions a skewed one receives, and how many times the average key a hot one has.
	skewFactor = 3
	// fewKeys is the number of keys up to which an uneven load is expected. It is reported only if a view lags.
	fewKeys = 8
)

// Load is how the recent rows of a stream, a table or one exchange of a view are distributed over its partitions.
type Load struct {
	Kind, Name string // Kind is "stream", "table" or "view"
	Columns    string // of a view: the exchange's key
	Partitions int
	Rows       map[uint32]uint64 // by partition
	Keys       int               // distinct; 0 if the rows have none
	Sustained  bool              // rows arrived during most of the window
	Lagging    bool              // the view, or a view that reads the stream or table, is behind

	// The most frequent key.
	Key          string // quoted
	KeyPartition uint32
	KeyRows      uint64
	KeySources   []string // the relations whose data it may be
}

// Reveal returns the problem with its hot key, or the keys of its repair, if the reader may read all relations whose data that is.
func (p Problem) Reveal(mayRead func(relation string) bool) Problem {
	if p.key == nil {
		return p
	}
	switch hidden := slices.ContainsFunc(p.key.sources, func(name string) bool { return !mayRead(name) }); {
	case p.Name == ViewDiffers && hidden:
	case p.Name == ViewDiffers:
		p.Advice = "run " + p.key.text
	case hidden:
		p.Text += "; the hot key is shown only to roles with SELECT on " + list(p.key.sources)
	default:
		p.Text += "; the hot key is " + p.key.text
	}
	return p
}

// hotKey is user data. It is kept out of a problem's text, which is stored and sent to receivers.
type hotKey struct {
	text    string
	sources []string
}

// WithoutKey returns the problem as it may be stored.
func (p Problem) WithoutKey() Problem {
	p.key, p.widening = nil, ""
	return p
}

// skews reports the largest skewed load of each object.
func skews(loads []Load) (out []Problem) {
	loads = slices.Clone(loads)
	slices.SortStableFunc(loads, func(a, b Load) int { return cmp.Compare(b.KeyRows, a.KeyRows) })
	for _, l := range loads {
		if p, ok := l.skew(); ok && !slices.ContainsFunc(out, func(o Problem) bool { return o.Object == l.Name }) {
			out = append(out, p)
		}
	}
	return out
}

func (l Load) skew() (Problem, bool) {
	var total uint64
	var busiest uint32
	for p, rows := range l.Rows {
		if total += rows; rows > l.Rows[busiest] {
			busiest = p
		}
	}
	if total < skewRows || l.Partitions < 2 || l.Keys > 0 && l.Keys <= fewKeys && !l.Lagging {
		return Problem{}, false
	}
	overloaded := func(p uint32) bool { return l.Rows[p]*uint64(l.Partitions-1) >= skewFactor*(total-l.Rows[p]) }
	problem := func(p uint32, what string) Problem {
		return Problem{Name: Skew, Object: l.Name, Severity: Warning,
			Text: fmt.Sprintf("partition %d of %s %s receives %s of %s, although there are %d partitions", p, l.Kind, l.Name, share(l.Rows[p], total), what, l.Partitions)}
	}
	frequent := l.Keys <= fewKeys || l.KeyRows*uint64(l.Keys) >= skewFactor*total
	if frequent && overloaded(l.KeyPartition) && 3*l.KeyRows >= l.Rows[l.KeyPartition] {
		what, advice := l.hotKeyRemedy()
		p := problem(l.KeyPartition, what)
		p.Text += ", and one key has " + share(l.KeyRows, total)
		p.Advice, p.key = advice+"; more partitions do not help, because a key stays in one", &hotKey{l.Key, l.KeySources}
		return p, true
	}
	// A single large batch also goes to one partition, so a producer's own placement must last to count.
	if l.Kind == "stream" && l.Sustained && overloaded(busiest) && 2*l.Rows[busiest] > total {
		p := problem(busiest, "the records")
		p.Advice = "no single key causes this; let the producers choose partitions by the hash of the key, or rotate over all partitions"
		return p, true
	}
	return Problem{}, false
}

// hotKeyRemedy names the rows of a load, and returns the advice for a hot key among them.
func (l Load) hotKeyRemedy() (rows, advice string) {
	switch l.Kind {
	case "view":
		return fmt.Sprintf("the rows that are exchanged by (%s)", l.Columns),
			"if the key is a placeholder such as NULL, exclude it with WHERE before the join or grouping; otherwise aggregate its rows before the join, or add a column to the key"
	case "table":
		return "the changes", "write that row less often, or split it into several rows and add them up in a view"
	}
	return "the records", "send those records with a more specific key, or without a key if their order does not matter"
}

// share is coarse, so that the text does not change with every sample.
func share(part, total uint64) string {
	percent, step := min(100, 100*float64(part)/float64(total)), 10.0
	if percent < 15 {
		step = 1
	}
	return fmt.Sprintf("about %.0f %%", step*math.Round(percent/step))
}
