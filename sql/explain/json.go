package explain

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// node is what programs read of EXPLAIN (FORMAT JSON), with PostgreSQL's names.
type node struct {
	Type   string   `json:"Node Type"`
	Join   string   `json:"Join Type,omitempty"`
	Parent string   `json:"Parent Relationship,omitempty"`
	Output []string `json:"Output,omitempty"`
	Text   []string `json:"Text,omitempty"`
	Plans  []node   `json:"Plans,omitempty"`
}

// JSON returns a plan's text as JSON, in canonical form. Of a query, whose plan is p, it also tells the columns, and which of them are NULL where an outer
// join finds nothing: as those that come from the inner side of a join, which is where PostgreSQL's clients look for them. p may be nil.
func JSON(p *plan.Plan, text []string) ([]byte, error) {
	top := node{Type: "Result", Text: text}
	if p != nil {
		for i, f := range p.Output {
			name := f.Name
			if slices.Contains(top.Output, name) {
				name = fmt.Sprintf("%s (%d)", name, i+1)
			}
			top.Output = append(top.Output, name)
		}
		if len(p.Unmatched) > 0 {
			inner := node{Type: "Result", Parent: "Inner"}
			for _, i := range p.Unmatched {
				inner.Output = append(inner.Output, top.Output[i])
			}
			top.Join, top.Plans = "Left", []node{inner}
		}
	}
	b, err := json.Marshal([]map[string]node{{"Plan": top}})
	if err != nil {
		return nil, err
	}
	var canonical record.JSONBParser
	return canonical.Append(nil, b)
}
