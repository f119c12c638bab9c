package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// node is what programs read of EXPLAIN (FORMAT JSON), with PostgreSQL's names.
type node struct {
	Type     string `json:"Node Type"`
	Join     string `json:"Join Type,omitempty"`
	Parent   string `json:"Parent Relationship,omitempty"`
	Relation string `json:"Relation Name,omitempty"`
	Index    string `json:"Index Name,omitempty"`
	Filter   string `json:"Filter,omitempty"`
	*Estimate
	ActualRows  *uint64  `json:"Actual Rows,omitempty"`
	Loops       int      `json:"Actual Loops,omitempty"`
	StartupTime *float64 `json:"Actual Startup Time,omitempty"`
	TotalTime   *float64 `json:"Actual Total Time,omitempty"`
	Output      []string `json:"Output,omitempty"`
	Text        []string `json:"Text,omitempty"`
	Plans       []node   `json:"Plans,omitempty"`
}

// maxTreeDepth bounds the levels of the tree of operators, because parsers of JSON limit nesting.
const maxTreeDepth = 50

// Document is the content of EXPLAIN (FORMAT JSON).
type Document struct {
	Text []string
	// Plan, if set, adds a tree of its operators with estimates, for which Size must be set too.
	Plan *plan.Plan
	Size func(*plan.Scan) Size
	// Query adds the columns of Plan, and which of them are NULL where an outer join finds no match.
	Query bool
	Run   *Run // nil without ANALYZE
}

// Run is what EXPLAIN ANALYZE has measured.
type Run struct {
	Rows            uint64
	Hidden          bool // row-level security hides the other measurements
	FirstRow, Total time.Duration
	Stages          map[int][]uint64 // the rows that each operator has returned
}

// JSON returns the document in canonical form.
func (d Document) JSON() ([]byte, error) {
	top := node{Type: "Result", Text: d.Text}
	out := map[string]any{"Plan": &top}
	if d.Query {
		top.addColumns(d.Plan)
	}
	if d.Plan != nil {
		last := len(d.Plan.Stages) - 1
		root := (&treeBuilder{d, map[[2]int]*Estimate{}}).node(last, len(d.Plan.Stages[last].Ops)-1, 0)
		top.Estimate, top.Plans = root.Estimate, append(top.Plans, root)
	}
	if d.Run != nil {
		if top.ActualRows, top.Loops = &d.Run.Rows, 1; !d.Run.Hidden {
			top.StartupTime, top.TotalTime = new(Milliseconds(d.Run.FirstRow)), new(Milliseconds(d.Run.Total))
			out["Execution Time"] = top.TotalTime
		}
	}
	b, err := json.Marshal([]any{out})
	if err != nil {
		return nil, err
	}
	var canonical record.JSONBParser
	return canonical.Append(nil, b)
}

// Milliseconds converts a duration, with the precision that EXPLAIN shows.
func Milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// addColumns lists the columns of a query. Those that an outer join can make NULL also come from the inner side of a join, which is where
// PostgreSQL's clients look for them.
func (n *node) addColumns(p *plan.Plan) {
	for i, f := range p.Output {
		name := f.Name
		if slices.Contains(n.Output, name) {
			name = fmt.Sprintf("%s (%d)", name, i+1)
		}
		n.Output = append(n.Output, name)
	}
	if len(p.Unmatched) > 0 {
		inner := node{Type: "Result", Parent: "Inner", Estimate: &Estimate{}}
		for _, i := range p.Unmatched {
			inner.Output = append(inner.Output, n.Output[i])
		}
		n.Join, n.Plans = "Left", []node{inner}
	}
}

type treeBuilder struct {
	Document
	estimates map[[2]int]*Estimate // by stage and operator
}

// node returns the tree of an operator. One that has several readers appears in full only under the first, which also bears its cost.
func (b *treeBuilder) node(stage, index, depth int) node {
	if e := b.estimates[[2]int{stage, index}]; e != nil {
		return node{Type: "Shared Result", Estimate: &Estimate{Total: e.Rows, Rows: e.Rows, Width: e.Width}}
	}
	ops := b.Plan.Stages[stage].Ops
	op := &ops[index]
	n := node{Type: title(string(op.Kind))}
	for _, in := range op.Inputs {
		n.Plans = append(n.Plans, b.node(stage, in, depth+1))
	}
	switch op.Kind {
	case plan.OpInput:
		from := &b.Plan.Stages[op.Input.Stage]
		if n.Type = "Exchange"; from.Exchange != nil && from.Exchange.Gather {
			n.Type = "Gather"
		}
		n.Plans = append(n.Plans, b.node(op.Input.Stage, len(from.Ops)-1, depth+1))
	case plan.OpScan:
		switch s := op.Scan; {
		case s.Index != nil:
			n.Type, n.Index = "Index Scan", s.Index.Name
		case len(s.KeyPrefix)+len(s.KeyAmong) > 0 || s.KeyLow != nil || s.KeyHigh != nil:
			n.Type = "Key Scan"
		}
		n.Relation = op.Scan.Name
	case plan.OpFilter:
		n.Filter = Expr(op.Filter.Pred, ops[op.Inputs[0]].Schema)
	case plan.OpJoin:
		n.Join = title(string(op.Join.Kind))
	}
	inputs := make([]*Estimate, len(n.Plans))
	for i := range inputs {
		inputs[i] = n.Plans[i].Estimate
	}
	n.Estimate = estimate(op, inputs, b.Size)
	b.estimates[[2]int{stage, index}] = n.Estimate
	if b.Run != nil && !b.Run.Hidden && index < len(b.Run.Stages[stage]) {
		n.ActualRows, n.Loops = &b.Run.Stages[stage][index], 1
	}
	if depth == maxTreeDepth {
		n.Plans = nil
	}
	return n
}

// title turns a name such as top_n into Top N.
func title(name string) string {
	words := strings.Split(name, "_")
	for i, word := range words {
		words[i] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.Join(words, " ")
}
