package graph

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/explain"
)

// linesMost bounds the operators that a stage's box names; its details have all of them.
const linesMost = 6

// View is whose dataflow is drawn.
type View struct {
	Name, Note string   // Note says what it is
	Readers    []string // views that read it
}

// Of makes the graph of a view's plan. Its boxes of kind Stage come in the order of the plan's stages.
func Of(p *plan.Plan, v View) *Graph {
	b := &builder{p: p, texts: explain.Operators(p), g: &Graph{}, objects: map[string]int{}, stages: make([]int, len(p.Stages)), names: make([][]string, len(p.Stages))}
	b.countReaders()
	for i := range p.Stages {
		b.stage(i)
	}
	view := b.add(Box{Kind: Object, Title: v.Name, Note: v.Note})
	b.join(b.stages[len(p.Stages)-1], view)
	for _, r := range v.Readers {
		b.join(view, b.add(Box{Kind: Object, Title: r, Link: "/views/" + PathOf(r)}))
	}
	return b.g
}

// PathOf writes a name as a part of an address. Browsers and servers take "." and "..", also in hexadecimal digits, for folders, so these
// have a sign in front, and names that look like that have one more.
func PathOf(name string) string {
	if dots(name) {
		name = "~" + name
	}
	return url.PathEscape(name)
}

// NameOf undoes PathOf, for a part that isn't escaped any more.
func NameOf(part string) string {
	if dots(part) {
		return strings.TrimPrefix(part, "~")
	}
	return part
}

func dots(name string) bool {
	name = strings.TrimLeft(name, "~")
	return name == "." || name == ".."
}

type builder struct {
	p       *plan.Plan
	texts   [][]explain.OpText
	g       *Graph
	objects map[string]int // boxes, by kind and name
	readers map[string]int // stages that read an object, by its name
	stages  []int          // boxes
	names   [][]string     // of what each stage's rows come from
}

// readersMost is how many stages an object's box leads to. One with more readers has a box for each, beside it: lines through the whole
// picture would say less.
const readersMost = 3

func (b *builder) countReaders() {
	b.readers = map[string]int{}
	for _, s := range b.p.Stages {
		for i := range s.Ops {
			if sc := s.Ops[i].Scan; sc != nil {
				b.readers[sc.Name]++
			}
		}
	}
}

func (b *builder) add(box Box) int {
	b.g.Boxes = append(b.g.Boxes, box)
	return len(b.g.Boxes) - 1
}

func (b *builder) join(from, to int) { b.g.Edges = append(b.g.Edges, Edge{From: from, To: to}) }

// stage adds a stage and what it reads of the catalog.
func (b *builder) stage(i int) {
	ops := b.p.Stages[i].Ops
	var from []int
	sources := make([][]string, len(ops)) // names of what the operators' rows come from
	for j := range ops {
		op := &ops[j]
		switch {
		case op.Scan != nil:
			from = append(from, b.object(op.Scan))
			sources[j] = []string{op.Scan.Name}
		case op.Input != nil:
			from = append(from, b.stages[op.Input.Stage])
			sources[j] = b.names[op.Input.Stage]
		}
		for _, in := range op.Inputs {
			sources[j] = appendNew(sources[j], sources[in]...)
		}
	}
	b.names[i] = sources[len(ops)-1]
	box := Box{Kind: Stage, Stage: i, Title: title(ops, b.texts[i], sources), Busy: -1}
	for j := range ops {
		switch ops[j].Kind {
		case plan.OpScan, plan.OpInput, plan.OpUnion:
			continue // the edges say it
		}
		if len(box.Lines) == linesMost {
			box.Lines[linesMost-1] = Line{Word: "and more", Op: -1}
			break
		}
		box.Lines = append(box.Lines, Line{Word: word(b.texts[i][j].Word), Text: b.texts[i][j].Detail, Op: j})
	}
	b.stages[i] = b.add(box)
	slices.Sort(from)
	for _, f := range slices.Compact(from) {
		b.join(f, b.stages[i])
	}
}

// object returns the box of what a scan reads.
func (b *builder) object(s *plan.Scan) int {
	note, link := "stream", "/streams/"
	switch {
	case s.Table:
		note = "table"
	case s.Kind == plan.ScanView:
		note, link = "view", "/views/"
	}
	at, ok := b.objects[note+" "+s.Name]
	if !ok || b.readers[s.Name] > readersMost {
		at = b.add(Box{Kind: Object, Title: s.Name, Note: note, Link: link + PathOf(s.Name)})
		b.objects[note+" "+s.Name] = at
	}
	return at
}

func appendNew(list []string, more ...string) []string {
	list = slices.Clip(list)
	for _, s := range more {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}

// word shortens what EXPLAIN calls an operator, for people who look at the whole.
func word(w string) string {
	switch w {
	case "aggregate (partial)", "aggregate (final)", "aggregate (single)":
		return "aggregate"
	case "join (inner)":
		return "join"
	}
	return w
}

// weights say which operator a stage is named after: the one that costs most.
var weights = map[plan.OpKind]int{
	plan.OpAlert: 14, plan.OpRecursive: 14, plan.OpMatch: 14, plan.OpJoin: 13, plan.OpMultiJoin: 13, plan.OpAsOfJoin: 13, plan.OpTemporalJoin: 12, plan.OpSetOp: 11, plan.OpWindow: 10, plan.OpTopN: 9, plan.OpSession: 8, plan.OpAggregate: 7,
	plan.OpDistinct: 6, plan.OpUpsert: 5, plan.OpUnion: 4, plan.OpUnnest: 3, plan.OpSeries: 3, plan.OpExpand: 3, plan.OpSort: 2, plan.OpFilter: 1,
}

// title says in a few words what a stage does.
func title(ops []plan.Op, texts []explain.OpText, sources [][]string) string {
	main := 0
	for j := range ops {
		if weights[ops[j].Kind] >= weights[ops[main].Kind] {
			main = j
		}
	}
	op := &ops[main]
	of := func(in int) string { return several(sources[op.Inputs[in]]) }
	switch op.Kind {
	case plan.OpAlert:
		return "Alert"
	case plan.OpJoin, plan.OpAsOfJoin:
		return "Join " + of(0) + " with " + of(1)
	case plan.OpMultiJoin:
		var others []string
		for _, in := range op.Inputs[1:] {
			others = append(others, sources[in]...)
		}
		return "Join " + of(0) + " with " + several(others)
	case plan.OpTemporalJoin:
		return "Temporal join of " + of(0) + " with " + of(1)
	case plan.OpSetOp:
		if op.SetOp.Except {
			return of(0) + " except " + of(1)
		}
		return of(0) + " intersect " + of(1)
	case plan.OpMatch:
		return "Pattern matching"
	case plan.OpRecursive:
		return "Recursive query"
	case plan.OpWindow:
		return "Window functions"
	case plan.OpTopN:
		return sentence(texts[main].Word + " " + texts[main].Detail)
	case plan.OpSession:
		return "Sessions of " + of(0)
	case plan.OpAggregate:
		return grouping(op)
	case plan.OpDistinct:
		return "Distinct rows"
	case plan.OpUpsert:
		return "Latest row per key"
	case plan.OpUnion:
		return "Union of " + several(sources[main])
	case plan.OpUnnest:
		return "Unnest"
	case plan.OpExpand:
		return "Grouping sets"
	case plan.OpValues:
		return "Constant rows"
	case plan.OpSeries:
		return "Series up to now"
	}
	if names := several(sources[len(ops)-1]); names != "" {
		return map[bool]string{true: "Filter ", false: "Read "}[op.Kind == plan.OpFilter] + names
	}
	return sentence(texts[main].Word)
}

// grouping names an aggregation by its groups.
func grouping(op *plan.Op) string {
	a := op.Aggregate
	var keys []string
	for i := range a.Keys {
		keys = append(keys, op.Schema[i].Name)
	}
	text := "Aggregate by " + strings.Join(keys, ", ")
	if len(keys) == 0 {
		text = "Aggregate all rows"
	}
	if a.Phase == plan.AggDedup {
		return "Distinct values by " + strings.Join(keys, ", ")
	}
	if a.Phase == plan.AggPartial {
		text = "Pre-" + strings.ToLower(text[:1]) + text[1:]
	}
	return text
}

// several names what rows come from: all that a join of many tables has would be too much.
func several(names []string) string {
	switch len(names) {
	case 0:
		return ""
	case 1:
		return names[0]
	case 2:
		return names[0] + " and " + names[1]
	}
	return names[0] + " and others"
}

func sentence(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

func sortBy[T any, K cmp.Ordered](list []T, key func(T) K) {
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
}
