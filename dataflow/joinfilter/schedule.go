package joinfilter

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	// maxKeyBytes bounds the keys that a query collects.
	maxKeyBytes = 32 << 20
	// maxFilterBytes bounds the filters of the scans that run together, which travel in one message.
	maxFilterBytes = 4 << 20
)

// Schedule orders the scan stages of one execution of a plan, and makes their filters. It is not safe for concurrent use.
//
// The caller passes the rows of each of Watched to Observe. It then repeats Next, the scans, and Complete, until Next returns no stage.
type Schedule struct {
	*graph
	plan    *plan.Plan
	routes  []route
	sets    map[column]*keySet
	watched map[int][]int
	room    int // keys that may still be collected

	rows    []float64 // by stage, of its relation
	pending []bool    // by stage
	ended   []bool    // by operator
	below   [][]int   // by operator, the stages that it depends on; nil if it cannot be ended early
	emitted []float64 // by operator
}

// keySet is the values of a source.
type keySet struct {
	column
	keys     []int64
	unusable bool // there are too many, or no scan needs them any more
	filter   *plan.JoinFilter
	distinct float64
}

// New returns the schedule of an ad hoc plan, or nil if no scan of at least minRows can get a filter. rowsOf estimates the rows of a scan's
// relation. The collected keys take at most memoryBytes.
func New(p *plan.Plan, rowsOf func(*plan.Scan) int64, minRows, memoryBytes int64) *Schedule {
	if len(p.Stages) < 3 {
		return nil
	}
	g := newGraph(p)
	s := &Schedule{graph: g, plan: p, routes: g.routes(), sets: map[column]*keySet{}, watched: map[int][]int{}}
	s.room = int(min(memoryBytes, maxKeyBytes) / 16) // append leaves spare capacity
	if len(s.routes) == 0 {
		return nil
	}
	for i := range len(p.Stages) - 1 {
		s.rows, s.pending = append(s.rows, float64(max(rowsOf(scanOf(&p.Stages[i]).Scan), 1))), append(s.pending, true)
	}
	if !slices.ContainsFunc(s.routes, func(r route) bool {
		return slices.ContainsFunc(r.targets, func(t target) bool { return s.rows[t.stage] >= float64(minRows) })
	}) {
		return nil
	}
	for _, r := range s.routes {
		for _, c := range r.sources {
			if s.sets[c] == nil {
				s.sets[c], s.watched[c.op] = &keySet{column: c}, append(s.watched[c.op], c.col)
			}
		}
	}
	s.ended, s.emitted = make([]bool, len(g.ops)), make([]float64, len(g.ops))
	for _, op := range g.ops {
		s.below = append(s.below, s.stagesBelow(&op))
	}
	return s
}

func scanOf(stage *plan.Stage) *plan.Op {
	return &stage.Ops[slices.IndexFunc(stage.Ops, func(op plan.Op) bool { return op.Kind == plan.OpScan })]
}

// endsEarly lists the operators whose tick may end before that of the operators that do not depend on them.
var endsEarly = []plan.OpKind{
	plan.OpInput, plan.OpValues, plan.OpFilter, plan.OpProject, plan.OpUnnest, plan.OpJoin, plan.OpAggregate, plan.OpDistinct, plan.OpUnion, plan.OpSetOp,
	plan.OpSort, plan.OpTopN, plan.OpWindow,
}

func (s *Schedule) stagesBelow(op *plan.Op) []int {
	if !slices.Contains(endsEarly, op.Kind) {
		return nil
	}
	stages := []int{}
	if op.Input != nil {
		stages = append(stages, op.Input.Stage)
	}
	for _, in := range op.Inputs {
		if s.below[in] == nil {
			return nil
		}
		stages = append(stages, s.below[in]...)
	}
	slices.Sort(stages)
	return slices.Compact(stages)
}

// Watched returns the columns that Observe needs, by operator of the last stage.
func (s *Schedule) Watched() map[int][]int { return s.watched }

// Needs reports whether Observe still needs the rows of an operator.
func (s *Schedule) Needs(op int) bool {
	return slices.ContainsFunc(s.watched[op], func(col int) bool { return !s.sets[column{op, col}].unusable })
}

// Observe collects the keys among some rows of an operator, which have its Watched columns.
func (s *Schedule) Observe(op int, d *record.Delta) {
	s.emitted[op] += float64(d.N)
	for i, col := range s.watched[op] {
		set := s.sets[column{op, col}]
		if set.unusable {
			continue
		}
		before := len(set.keys)
		set.keys = appendKeys(set.keys, &d.Cols[i], d.N)
		if s.room -= len(set.keys) - before; s.room < 0 {
			s.dropLargest()
		}
	}
}

func (s *Schedule) dropLargest() {
	var largest *keySet
	for _, set := range s.sets {
		if largest == nil || len(set.keys) > len(largest.keys) {
			largest = set
		}
	}
	s.drop(largest)
}

func (s *Schedule) drop(set *keySet) {
	s.room += len(set.keys)
	set.keys, set.filter, set.unusable = nil, nil, true
}

// Complete returns the operators that have received all their rows since the last call, in order. The caller must end their tick.
// It returns none after the last scan.
func (s *Schedule) Complete() (ops []int) {
	for i := 0; i < len(s.ops)-1 && slices.Contains(s.pending, true); i++ {
		if !s.ended[i] && s.below[i] != nil && !slices.ContainsFunc(s.below[i], func(stage int) bool { return s.pending[stage] }) {
			s.ended[i], ops = true, append(ops, i)
		}
	}
	return ops
}

// Next returns the stages to run now, and a copy of the plan in which their scans have filters.
func (s *Schedule) Next() (stages []int, filtered *plan.Plan) {
	best, bestRows := -1, 0.0
	for stage, pending := range s.pending {
		if !pending {
			continue
		}
		if stages = append(stages, stage); !s.helps(stage) {
			continue
		}
		if rows := s.estimate(stage); best < 0 || rows < bestRows {
			best, bestRows = stage, rows
		}
	}
	if best >= 0 {
		stages = []int{best}
	}
	p, bytes := *s.plan, 0
	p.Stages = slices.Clone(p.Stages)
	for _, stage := range stages {
		p.Stages[stage].Ops = slices.Clone(p.Stages[stage].Ops)
		op := scanOf(&p.Stages[stage])
		op.Scan = new(*op.Scan)
		for col, set := range s.setsFor(stage) {
			if set == nil {
				continue
			}
			f := *set.filter
			if f.Column, bytes = col, bytes+len(f.Bitmap)+len(f.Bloom); bytes <= maxFilterBytes {
				op.Scan.JoinFilters = append(op.Scan.JoinFilters, f)
			}
		}
	}
	for _, stage := range stages {
		s.pending[stage] = false
	}
	s.dropUnneeded()
	return stages, &p
}

// waits reports whether a route has a target that is still to be scanned, other than a stage.
func (s *Schedule) waits(r *route, except int) bool {
	return slices.ContainsFunc(r.targets, func(t target) bool { return s.pending[t.stage] && t.stage != except })
}

// helps reports whether a stage contributes to a filter of another one that is pending.
func (s *Schedule) helps(stage int) bool {
	return slices.ContainsFunc(s.routes, func(r route) bool {
		return s.waits(&r, stage) && slices.ContainsFunc(r.sources, func(c column) bool { return !s.sets[c].unusable && slices.Contains(s.below[c.op], stage) })
	})
}

func (s *Schedule) dropUnneeded() {
	for c, set := range s.sets {
		if !slices.ContainsFunc(s.routes, func(r route) bool { return s.waits(&r, -1) && slices.Contains(r.sources, c) }) {
			s.drop(set)
		}
	}
}

// setsFor returns the smallest complete set for each column of a stage's scan, or nil.
func (s *Schedule) setsFor(stage int) []*keySet {
	out := make([]*keySet, len(scanOf(&s.stages[stage]).Schema))
	for _, r := range s.routes {
		for _, t := range r.targets {
			for i := 0; i < len(r.sources) && t.stage == stage; i++ {
				set := s.sets[r.sources[i]]
				if !s.ended[set.op] || set.unusable {
					continue
				}
				if set.filter == nil {
					f, distinct := newFilter(set.keys)
					s.room += len(set.keys) - (len(f.Bitmap)+len(f.Bloom))/16
					set.keys, set.filter, set.distinct = nil, &f, float64(distinct)
				}
				if out[t.col] == nil || set.distinct < out[t.col].distinct {
					out[t.col] = set
				}
			}
		}
	}
	return out
}

// estimate guesses how many rows a stage would bring to its first join, with the filters that exist now.
func (s *Schedule) estimate(stage int) float64 {
	rows := s.rows[stage]
	for _, set := range s.setsFor(stage) {
		if set == nil || len(s.below[set.op]) == 0 {
			continue
		}
		// The source has kept some part of its largest relation. If that has the key of this one, the same part of this one matches.
		// If this one has the key, each value matches one row.
		largest := 1.0
		for _, source := range s.below[set.op] {
			largest = max(largest, s.rows[source])
		}
		rows *= min(1, max(s.emitted[set.op]/largest, set.distinct/min(largest, s.rows[stage])))
	}
	for _, op := range s.stages[stage].Ops {
		rows *= op.Selectivity()
	}
	for i, op := range s.ops {
		if slices.Equal(s.below[i], []int{stage}) {
			rows *= op.Selectivity()
		}
	}
	return rows
}
