package dataflow

import (
	"errors"
	"math"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Mode says how a fragment's expressions fail; see package expr.
type Mode = expr.Mode

const (
	Live  = expr.Live
	AdHoc = expr.AdHoc
)

// Counts tells what went wrong with a fragment's rows; see package expr.
type Counts = expr.Counts

// NoWatermark is the watermark or horizon of a stage that has none yet.
const NoWatermark = math.MinInt64

// Marks is how far event time has come at the end of a tick, in microseconds since the epoch; see package plan.
type Marks struct {
	Watermark int64 // windows that end at or below it are over
	Horizon   int64 // no later row that counts is at or below it; at most Watermark
	// Lagging says that a partition that was idle is active again, and is still behind Watermark. It has reached Slowest.
	Lagging bool
	Slowest int64
}

// forOrdering returns the times that an operator with plan.Match's Lag and PerKey works with. It processes the rows up to limit,
// and can forget what only rows at or below floor would need.
func (m Marks) forOrdering(lag int64, perKey bool) (limit, floor int64) {
	limit, floor = m.Watermark, m.Watermark
	if perKey {
		if m.Lagging {
			limit = m.Slowest
		}
		floor = min(m.Horizon, limit)
	}
	return earlier(limit, lag), earlier(floor, lag)
}

// NoMarks is the marks of a stage without event time.
var NoMarks = Marks{Watermark: NoWatermark, Horizon: NoWatermark}

// maxOps bounds the operators of a stage: their state's keys begin with one byte that tells which.
const maxOps = 256

// Env is what a fragment needs besides its plan.
type Env struct {
	Mode      Mode
	State     State           // nil: in memory
	NowTick   ids.Tick        // the tick that an ad-hoc statement reads: current_tick() and now()
	Partition ids.PartitionID // where the fragment runs; an ad-hoc gateway is 0
	// AppendOnly promises that the stage takes no row back. Then equal rows of a tick may come out apart, which saves
	// looking for them.
	AppendOnly bool
	// Withhold lets aggregates keep large results back until the end of a backfill. Older builds cannot continue from such state.
	Withhold bool
	// Watch, if set, is called again and again while rows are worked on, with about how many bytes more are held until the end of
	// the tick: rows that operators keep, groups, and what leaves the stage. Its error ends the fragment, whose time and memory
	// are bounded so.
	Watch func(more int64) error
	// Room, if set, has memory for the rows of a tick, which the fragment frees when the tick has ended.
	Room *buffer.Pool
	// System gives the functions of plan.ExprSystem, which may be called with NULLs; nil: there are none.
	System expr.SystemFunctions
	// Spill, if set, takes what an ad-hoc sort can't hold in SpillAfter bytes of memory.
	Spill      Spill
	SpillAfter int64
	// Pass, if set, gets the rows of a stage that ends in an order as they come, within EndTick, which then returns none. It keeps none of them.
	Pass func(*record.Delta) error
}

func (e *Env) statement() expr.Statement { return expr.Statement{Now: e.NowTick, System: e.System} }

// Fragment is one stage in one partition. Only one goroutine at a time may use it. After an error it is of no use:
// every call returns that error. A new Fragment over the same State goes on after the last tick that it ended.
type Fragment struct {
	ops   []operator
	links []link
	sink  *sink
	errs  *expr.Faults
	err   error
	chunk record.Delta
	due   []holder
	times []timed

	clocks  []opClock // by operator
	retain  *retain   // the last operator, if it is one
	phase   Phase     // as the caller has set it
	current Phase     // of the operator whose tick is being ended
}

// holder is an operator that may have rows to emit in a tick without input.
type holder interface {
	// nextDue returns the lowest watermark at which it has, if it has any.
	nextDue() (watermark int64, ok bool)
}

// timed is an operator that may have rows to emit in a tick without input because now() has reached their time.
type timed interface {
	// nextTick returns the lowest tick at which it may have, if there is any.
	nextTick() (tick ids.Tick, ok bool)
}

// operator is one step of a stage. What it passes to its output is valid only during that call, and so is what it
// gets.
type operator interface {
	port
	// endTick emits what had to wait for the end of the tick. All that the operator reads has ended before.
	endTick(tick ids.Tick, marks Marks) error
}

// link is what stands between an operator and those that read it.
type link struct {
	schema record.Schema
	need   []bool // columns that anyone reads
	to     []port
	keeper string // of AdHoc: who keeps the rows, for people
	// distinct is columns that no two rows of a tick have alike, nil if there is no such promise.
	distinct []int
	ordered  bool                   // the order of rows means something
	watch    func(more int64) error // see Env
	kept     bool                   // an operator that reads them keeps all rows
	sink     *sink                  // if nobody else reads them, and it takes them as they are
	rows     uint64
}

// port is where rows go into an operator: the operator itself or, if it reads several others, one of its inputs.
type port interface {
	// push takes rows of the current tick, at most chunkRows.
	push(in *record.Delta) error
}

// merger is an operator with several inputs; its own push is never called. Its inputs get their rows in any order,
// so that what depends on all of them waits for endTick.
type merger interface {
	// port returns where the rows of the i-th of its plan's Inputs go.
	port(i int) port
}

func (l *link) emit(d *record.Delta) error {
	if d.N == 0 {
		return nil
	}
	l.rows += uint64(d.N)
	held := int64(0)
	if l.kept && l.watch != nil {
		held = d.Bytes()
	}
	if err := l.hold(held); err != nil {
		return needed(l.keeper, err)
	}
	for _, to := range l.to {
		if err := to.push(d); err != nil {
			return err
		}
	}
	return nil
}

// hold tells Env.Watch that more bytes are held. Whoever works for long without passing on rows calls it with 0.
func (l *link) hold(more int64) error {
	if l.watch == nil {
		return nil
	}
	return l.watch(more)
}

// needed says which part of an ad-hoc statement needs more memory than there is.
func needed(by string, err error) error {
	if by == "" || err == nil { // before e, which is on the heap
		return err
	}
	var e *fault.Error
	if !errors.As(err, &e) || e.Kind != fault.Exhausted {
		return err
	}
	out := *e
	out.Message = by + ": " + e.Message
	return &out
}

// keepers names what ad-hoc queries keep until the end of a tick, as people write it.
var keepers = map[plan.OpKind]string{
	plan.OpAggregate: "GROUP BY or DISTINCT", plan.OpDistinct: "DISTINCT", plan.OpSort: "ORDER BY", plan.OpJoin: "JOIN", plan.OpTemporalJoin: "JOIN",
	plan.OpSetOp: "INTERSECT or EXCEPT", plan.OpTopN: "top-N", plan.OpWindow: "OVER", plan.OpSession: "SESSION", plan.OpRecursive: "WITH RECURSIVE",
	plan.OpAsOfJoin: "ASOF JOIN", plan.OpMatch: "MATCH_RECOGNIZE",
}

// New compiles a stage. Its errors tell of a plan that this package can't run.
func New(ops []plan.Op, env Env) (*Fragment, error) {
	if len(ops) == 0 || len(ops) > maxOps {
		return nil, defect("a stage must have 1 to %d operators, but has %d", maxOps, len(ops))
	}
	f := &Fragment{errs: expr.NewFaults(env.Mode), ops: make([]operator, len(ops)), links: make([]link, len(ops)), clocks: make([]opClock, len(ops))}
	keep := env.State != nil || env.Mode == expr.Live
	if env.State == nil {
		env.State = &MemState{}
	}
	for i := range ops {
		if err := checkOp(ops, i); err != nil {
			return nil, err
		}
		f.links[i] = link{schema: ops[i].Schema, need: make([]bool, len(ops[i].Schema))}
	}
	// Before any operator is built: each lays out its buffers by the columns that are read.
	markNeeded(ops, f.links)
	for i := range ops {
		b := builder{env: env, keep: keep, errs: f.errs, op: &ops[i], index: byte(i), out: &f.links[i], phase: &f.current}
		for _, in := range ops[i].Inputs {
			b.ins = append(b.ins, &f.links[in])
			b.in = b.ins[0]
		}
		op, err := b.build()
		if err != nil {
			return nil, err
		}
		f.ops[i] = op
		for n, in := range ops[i].Inputs {
			var to port = op
			if m, ok := op.(merger); ok {
				to = m.port(n)
			}
			f.links[in].to = append(f.links[in].to, to)
		}
		if due, ok := op.(holder); ok && ops[i].ByTick {
			f.times = append(f.times, dueByTick{due})
		} else if ok {
			f.due = append(f.due, due)
		}
		if t, ok := op.(timed); ok {
			if !ops[i].Timed() { // later stages wouldn't wait for its rows
				return nil, defect("operator %d (%s) depends on time, but its kind is not marked as time-dependent", i, ops[i].Kind)
			}
			f.times = append(f.times, t)
		}
	}
	last := &f.links[len(ops)-1]
	f.sink = newSink(last, &env)
	last.to = append(last.to, f.sink)
	switch {
	case env.Pass != nil && last.ordered:
		last.to[len(last.to)-1] = passer{f.errs, env.Pass}
	case f.sink.merge == nil:
		last.sink = f.sink
	}
	for i := range f.links {
		f.links[i].watch = env.Watch
	}
	for i := range ops {
		for _, in := range ops[i].Inputs {
			if !ops[i].Gathers() {
				continue
			}
			if f.links[in].kept = true; env.Mode == expr.AdHoc {
				f.links[in].keeper = keepers[ops[i].Kind]
			}
		}
	}
	f.setClocks(ops)
	f.shorten(ops)
	return f, nil
}

// checkOp checks what every operator relies on.
func checkOp(ops []plan.Op, i int) error {
	if !ops[i].HasInputs(len(ops[i].Inputs)) {
		return defect("operator %d (%s) has %d inputs", i, ops[i].Kind, len(ops[i].Inputs))
	}
	for _, in := range ops[i].Inputs {
		if in < 0 || in >= i {
			return defect("operator %d (%s) reads operator %d, which does not come before it", i, ops[i].Kind, in)
		}
	}
	return nil
}

// markNeeded sets which columns of each operator's output somebody reads, from the last one backwards.
func markNeeded(ops []plan.Op, links []link) {
	all := func(need []bool) {
		for c := range need {
			need[c] = true
		}
	}
	all(links[len(ops)-1].need)
	for i := len(ops) - 1; i >= 0; i-- {
		switch {
		case len(ops[i].Inputs) == 0:
		case ops[i].HasTTL():
			for _, in := range ops[i].Inputs {
				all(links[in].need)
			}
		case ops[i].Kind == plan.OpJoin && ops[i].Join != nil:
			needOfJoin(ops[i].Join, links[ops[i].Inputs[0]].need, links[ops[i].Inputs[1]].need, links[i].need)
		case ops[i].Kind == plan.OpTemporalJoin && ops[i].TemporalJoin != nil:
			needOfTemporalJoin(ops[i].TemporalJoin, links[ops[i].Inputs[0]].need, links[ops[i].Inputs[1]].need, links[i].need)
		case ops[i].Kind == plan.OpUnion:
			for _, in := range ops[i].Inputs {
				copyNeed(links[in].need, links[i].need)
			}
		case len(ops[i].Inputs) == 1:
			if need := links[ops[i].Inputs[0]].need; !needOfOne(&ops[i], need, links[i].need) {
				all(need)
			}
		default:
			for _, in := range ops[i].Inputs {
				all(links[in].need)
			}
		}
	}
}

// needOfOne marks what op reads of its one input, given what is read of its output. False: all of it.
func needOfOne(op *plan.Op, need, out []bool) bool {
	mark := func(c int) {
		if c >= 0 && c < len(need) {
			need[c] = true
		}
	}
	switch {
	case op.Kind == plan.OpFilter && op.Filter != nil:
		copyNeed(need, out)
		eachColumn(&op.Filter.Pred, mark)
	case op.Kind == plan.OpProject && op.Project != nil:
		for e := range op.Project.Exprs {
			eachColumn(&op.Project.Exprs[e], mark)
		}
	case op.Kind == plan.OpUnnest && op.Unnest != nil:
		needOfUnnest(op.Unnest, need, out, mark)
	case op.Kind == plan.OpTumble && op.Tumble != nil:
		copyNeed(need, out)
		mark(op.Tumble.Time)
		mark(op.Tumble.Watermark)
	case op.Kind == plan.OpAggregate && op.Aggregate != nil && op.Aggregate.Phase != plan.AggFinal:
		for _, c := range op.Aggregate.Keys {
			mark(c)
		}
		for i := range op.Aggregate.Aggs {
			eachAggColumn(&op.Aggregate.Aggs[i], mark)
		}
	case op.Kind == plan.OpHop && op.Hop != nil:
		copyNeed(need, out)
		mark(op.Hop.Time)
		mark(op.Hop.Watermark)
	case op.Kind == plan.OpDropLate && op.DropLate != nil:
		copyNeed(need, out)
		mark(op.DropLate.Time)
		mark(op.DropLate.Watermark)
		mark(op.DropLate.Event - 1)
	case op.Kind == plan.OpLate && op.Late != nil:
		copyNeed(need, out)
		mark(op.Late.Time)
		mark(op.Late.Watermark)
	case op.Kind == plan.OpExpand && op.Expand != nil:
		copyNeed(need, out)
	default:
		return false
	}
	return true
}

// needOfJoin marks what a join reads of its two inputs.
func needOfJoin(j *plan.Join, left, right, out []bool) {
	mark := func(c int) { markEither(left, right, c) }
	for c, need := range out {
		if need {
			mark(c)
		}
	}
	for _, c := range j.LeftKeys {
		mark(c)
	}
	for _, c := range j.RightKeys {
		mark(len(left) + c)
	}
	for _, e := range []*plan.Expr{j.Residual, j.LeftWhile, j.RightWhile} {
		if e != nil {
			eachColumn(e, mark)
		}
	}
	if j.LeftExpire != nil {
		mark(j.LeftExpire.Col)
	}
	if j.RightExpire != nil {
		mark(len(left) + j.RightExpire.Col)
	}
}

// needOfTemporalJoin marks what a temporal join reads of its two inputs.
func needOfTemporalJoin(j *plan.TemporalJoin, left, right, out []bool) {
	needOfJoin(&plan.Join{LeftKeys: j.LeftKeys, RightKeys: j.RightKeys, Residual: j.Residual, RightExpire: j.Expire}, left, right, out)
	if j.LeftTime >= 0 {
		buffer.Fill(left, true) // whole rows wait
	}
	if j.RightTime >= 0 {
		markEither(left, right, len(left)+j.RightTime)
	}
}

// markEither marks column c of both inputs' columns.
func markEither(left, right []bool, c int) {
	switch {
	case c >= 0 && c < len(left):
		left[c] = true
	case c >= len(left) && c-len(left) < len(right):
		right[c-len(left)] = true
	}
}

func copyNeed(need, out []bool) {
	for c := range need {
		if c < len(out) && out[c] {
			need[c] = true
		}
	}
}

// eachAggColumn calls fn for every column that a reads in phases single and partial; -1 for none.
func eachAggColumn(a *plan.Agg, fn func(col int)) {
	fn(a.Arg)
	fn(a.Filter - 1)
	for _, c := range a.More {
		fn(c)
	}
	for _, k := range a.Order {
		fn(k.Col)
	}
}

// eachColumn calls fn for every column that e reads.
func eachColumn(e *plan.Expr, fn func(col int)) {
	if e.Kind == plan.ExprCol {
		fn(e.Col)
	}
	for i := range e.Args {
		eachColumn(&e.Args[i], fn)
	}
}

// builder is what the constructors of operators take from.
type builder struct {
	env     Env
	keep    bool // state is kept between ticks
	errs    *expr.Faults
	op      *plan.Op
	index   byte
	ins     []*link // of all inputs
	in, out *link   // in is the first of ins
	phase   *Phase  // valid during endTick
}

func (b *builder) build() (operator, error) {
	switch op := b.op; {
	case op.HasTTL():
		return newReplay(b)
	case op.Kind == plan.OpRetain && op.Retain != nil:
		return newRetain(b)
	case op.Kind == plan.OpWindow && op.Window != nil && op.Window.Final:
		return newFinalWindow(b)
	case op.Kind == plan.OpScan && op.Scan != nil, op.Kind == plan.OpInput && op.Input != nil:
		return newLeaf(b)
	case op.Kind == plan.OpFilter && op.Filter != nil:
		return newFilter(b)
	case op.Kind == plan.OpProject && op.Project != nil:
		return newProject(b)
	case op.Kind == plan.OpTumble && op.Tumble != nil:
		return newTumble(b)
	case op.Kind == plan.OpHop && op.Hop != nil:
		return newHop(b)
	case op.Kind == plan.OpDropLate && op.DropLate != nil:
		return newDropLate(b)
	case op.Kind == plan.OpLate && op.Late != nil:
		return newLate(b)
	case op.Kind == plan.OpExpand && op.Expand != nil:
		return newExpand(b)
	case op.Kind == plan.OpWindow && op.Window != nil:
		return newWindow(b)
	case op.Kind == plan.OpSession && op.Session != nil:
		return newSession(b)
	case op.Kind == plan.OpAggregate && op.Aggregate != nil:
		return newAggregate(b)
	case op.Kind == plan.OpEmitFinal && op.EmitFinal != nil:
		return newEmitFinal(b)
	case op.Kind == plan.OpReached && op.Reached != nil:
		return newReached(b)
	case op.Kind == plan.OpDistinct:
		return newDistinct(b)
	case op.Kind == plan.OpSort && op.Sort != nil:
		return newSort(b)
	case op.Kind == plan.OpValues && op.Values != nil:
		return newValues(b)
	case op.Kind == plan.OpSeries && op.Series != nil:
		return newSeries(b)
	case op.Kind == plan.OpUnion:
		return newUnion(b)
	case op.Kind == plan.OpUpsert && op.Upsert != nil:
		return newUpsert(b)
	case op.Kind == plan.OpJoin && op.Join != nil:
		return newJoin(b)
	case op.Kind == plan.OpUnnest && op.Unnest != nil:
		return newUnnest(b)
	case op.Kind == plan.OpTemporalJoin && op.TemporalJoin != nil:
		return newTemporalJoin(b)
	case op.Kind == plan.OpAsOfJoin && op.AsOfJoin != nil:
		return newAsOfJoin(b)
	case op.Kind == plan.OpMatch && op.Match != nil:
		return newMatcher(b)
	case op.Kind == plan.OpTopN && op.TopN != nil:
		return newTopN(b)
	case op.Kind == plan.OpSetOp && op.SetOp != nil:
		return newSetOp(b)
	case op.Kind == plan.OpAlert && op.Alert != nil:
		return newAlert(b)
	case op.Kind == plan.OpRecursive && op.Recursive != nil && op.Recursive.Incremental:
		return newFixpoint(b)
	case op.Kind == plan.OpRecursive && op.Recursive != nil:
		return newRecursion(b)
	}
	return nil, fault.New(fault.Unsupported, "dataflow: operator %q is unknown, or its part of the plan is missing", b.op.Kind)
}

// column checks that c is a column of the input, of type t unless that is Unknown.
func (b *builder) column(c int, t record.Type) error {
	if c < 0 || c >= len(b.in.schema) {
		return defect("operator %d (%s) reads column %d of %d", b.index, b.op.Kind, c, len(b.in.schema))
	}
	if t != record.Unknown && b.in.schema[c].Type != t {
		return defect("operator %d (%s) reads column %d as %s, which is %s", b.index, b.op.Kind, c, t, b.in.schema[c].Type)
	}
	return nil
}

// timeColumn checks that the operator reads column c as a time. Both types of times are kept alike.
func (b *builder) timeColumn(c int) error {
	if err := b.column(c, record.Unknown); err != nil {
		return err
	}
	if t := b.in.schema[c].Type; !t.IsInstant() {
		return defect("operator %d (%s) reads column %d as a time, which is %s", b.index, b.op.Kind, c, t)
	}
	return nil
}

// sameSchema checks that the operator's output has the columns of its input, with `more` columns after them.
func (b *builder) sameSchema(more int) error {
	in, out := b.in.schema, b.out.schema
	if len(out) != len(in)+more {
		return defect("operator %d (%s) has %d columns over an input of %d", b.index, b.op.Kind, len(out), len(in))
	}
	for i := range in {
		if in[i].Type != out[i].Type {
			return defect("operator %d (%s) declares column %d as %s, but its input is %s", b.index, b.op.Kind, i, out[i].Type, in[i].Type)
		}
	}
	return nil
}

// Expect tells how many rows Push will be given for the tick that is being built, so that room can be made for the
// output.
func (f *Fragment) Expect(rows int) { f.sink.expect(rows) }

// Push takes rows of the tick that is being built, for leaf op (scan or input). It doesn't keep in.
func (f *Fragment) Push(op int, in *record.Delta) error {
	if f.err != nil {
		return f.err
	}
	f.err = f.push(op, in)
	return f.err
}

func (f *Fragment) push(op int, in *record.Delta) error {
	if op < 0 || op >= len(f.ops) {
		return defect("rows were sent to operator %d, but the stage has %d operators", op, len(f.ops))
	}
	if _, ok := f.ops[op].(*leaf); !ok {
		return defect("rows were sent to operator %d, which is not a leaf", op)
	}
	if in.N == 0 {
		return nil
	}
	if err := checkDelta(in, f.links[op].schema); err != nil {
		return err
	}
	if in.N <= pushedRows {
		return f.pushChunk(op, in)
	}
	for lo := 0; lo < in.N; lo += pushedRows {
		f.chunk.Slice(in, lo, min(lo+pushedRows, in.N))
		if err := f.pushChunk(op, &f.chunk); err != nil {
			return err
		}
	}
	return nil
}

func (f *Fragment) pushChunk(op int, in *record.Delta) error {
	f.sink.begin()
	if err := f.ops[op].push(in); err != nil {
		return err
	}
	return f.errs.Failed()
}

// checkDelta checks that d has the columns of s.
func checkDelta(d *record.Delta, s record.Schema) error {
	if len(d.Cols) != len(s) {
		return defect("rows have %d columns, not %d", len(d.Cols), len(s))
	}
	for i := range s {
		if d.Cols[i].Type != s[i].Type || d.Cols[i].N != d.N {
			return defect("column %d (%s) of %d rows is %s with %d values, not %s",
				i, s[i].Name, d.N, d.Cols[i].Type, d.Cols[i].N, s[i].Type)
		}
	}
	if d.Weights != nil && len(d.Weights) != d.N {
		return defect("%d rows have %d weights", d.N, len(d.Weights))
	}
	return nil
}

// EndTick ends the tick and returns the stage's net change of it: no row twice (unless an ORDER BY gives them an
// order, or with Env.AppendOnly), none with weight 0. It is valid until the next Push or EndTick.
func (f *Fragment) EndTick(tick ids.Tick, marks Marks) (*record.Delta, error) {
	if f.err != nil {
		return nil, f.err
	}
	f.sink.begin()
	if f.err = f.beginEnd(tick); f.err != nil {
		return nil, f.err
	}
	for i, op := range f.ops {
		if err := op.endTick(tick, f.marksOf(i, tick, marks)); err != nil {
			f.err = err
			return nil, err
		}
		f.noteBacklog(op)
		if f.err = f.errs.Failed(); f.err != nil {
			return nil, f.err
		}
	}
	return f.sink.take(), nil
}

// Detach returns what the last EndTick returned, for the caller to keep: the fragment doesn't use its memory any more.
func (f *Fragment) Detach() *record.Delta { return f.sink.detach() }

// Release tells that what the last EndTick returned isn't needed any more, unless it was detached: others may use its memory.
func (f *Fragment) Release() { f.sink.release() }

// NextDue returns the lowest watermark at which EndTick would emit rows without input: rows that are held back, or the
// first row of an aggregate without keys (NoWatermark: at once). A caller may leave out ticks without input below it.
func (f *Fragment) NextDue() (watermark int64, ok bool) {
	for _, h := range f.due {
		if due, has := h.nextDue(); has && (!ok || due < watermark) {
			watermark, ok = due, true
		}
	}
	return watermark, ok
}

// NextTick returns the lowest tick at which EndTick may emit rows without input because of the time alone. A caller mustn't leave
// that tick out.
func (f *Fragment) NextTick() (tick ids.Tick, ok bool) {
	for _, t := range f.times {
		if at, has := t.nextTick(); has && (!ok || at < tick) {
			tick, ok = at, true
		}
	}
	return tick, ok
}

// OpRows appends for each operator how many rows it has passed on since New.
func (f *Fragment) OpRows(dst []uint64) []uint64 {
	for i := range f.links {
		dst = append(dst, f.links[i].rows)
	}
	return dst
}

// Counts returns what was counted since New or the last TakeCounts.
func (f *Fragment) Counts() expr.Counts { return f.errs.Counts() }

// TakeCounts returns what was counted since New or the last TakeCounts, and begins anew.
func (f *Fragment) TakeCounts() expr.Counts {
	c := f.errs.Counts()
	f.errs.Forget()
	return c
}

// leaf is where rows come in: a scan or an input.
type leaf struct{ out *link }

func newLeaf(b *builder) (operator, error) {
	// A stream's offset is a row's identity within its partition.
	if b.op.Kind == plan.OpScan && b.op.Scan.Kind == plan.ScanStream {
		if c := b.out.schema.Index(plan.ColOffset); c >= 0 {
			b.out.distinct = []int{c}
		}
	}
	return &leaf{b.out}, nil
}

func (l *leaf) push(in *record.Delta) error { return l.out.emit(in) }

func (l *leaf) endTick(ids.Tick, Marks) error { return nil }
