package join

import (
	"bytes"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/eventtime"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// NewTemporal builds the operator for a plan.TemporalJoin. By processing time, it is a hash join that discards left rows
// after their tick.
func NewTemporal(b *operator.Builder) (operator.Operator, error) {
	p := b.Op.TemporalJoin
	if (p.LeftTime < 0) != (p.RightTime < 0) {
		return nil, operator.Defect("operator %d has a time column for only one side of the join", b.Index)
	}
	op := *b.Op
	op.Join = &plan.Join{
		Kind: plan.JoinInner, LeftKeys: p.LeftKeys, RightKeys: p.RightKeys, Residual: p.Residual, LeftAppendOnly: true, RightExpire: p.Expire,
	}
	if p.Outer {
		op.Join.Kind = plan.JoinLeft
	}
	if p.LeftTime >= 0 {
		op.Join.RightExpire = nil // versions have rules of their own
	}
	of := *b
	of.Op = &op
	made, err := New(&of)
	if err != nil {
		return nil, err
	}
	j := made
	j.sides[0].transient = true
	if p.LeftTime < 0 {
		return j, nil
	}
	return newVersionJoin(b, j)
}

// probeRightFirst stores the tick's right rows before it joins the left ones. In a single pass, a left row would also be paired with a right row that the
// tick removes. Those pairs would cancel out, but not before they reach operators that rely on an append-only input.
func (j *Operator) probeRightFirst() error {
	for _, s := range []int{1, 0} {
		if j.sides[s].delta.Rows.N == 0 {
			continue
		}
		j.sides[1-s].withheld = true
		err := j.probeAll()
		if j.sides[1-s].withheld = false; err != nil {
			return err
		}
	}
	return nil
}

// versionJoin joins each left row with the version of the right row that was valid at its time, once the watermark has passed
// that. Which version that is, is found here; the pairs go through a join that keeps nothing.
//
// State: (op, 0) and (op, 1) are the left rows that wait; see eventtime.EmitFinal. (op, 2) and the ordered encoding of the key are the
// versions of a key in the order of their times: a version byte and the rows (see sortkey.AppendRow). (op, 3) is lists of keys that may
// have versions to forget.
type versionJoin struct {
	index     byte
	keep      bool
	state     opstate.State
	join      *Operator
	wait      *eventtime.EmitFinal
	leftTime  int
	until     int // the left column that rows wait by: see plan.TemporalJoin.Until
	errs      *kernel.Faults
	rightTime int
	rightKeys []int
	expire    *plan.Expire
	passed    int64
	codec     sortkey.Codec

	rights  *batch.Buffer
	table   *batch.GroupTable
	slots   batch.SlotOrder
	keyCols *record.Delta
	pick    []int32
	due     timeindex.Buckets

	arena    []byte
	versions []sortkey.Row
	added    []sortkey.Row
	merged   []sortkey.Row
	left     record.Delta
	late     []int32       // rows of left that were dropped
	found    *record.Delta // versions of left's rows
	scratch  record.Column
	key      []byte
	order    []byte
	entry    []byte
}

func newVersionJoin(b *operator.Builder, j *Operator) (operator.Operator, error) {
	p := b.Op.TemporalJoin
	left, right := *b, *b
	left.In, right.In = b.Inputs[0], b.Inputs[1]
	if err := left.CheckTimeColumn(p.LeftTime); err != nil {
		return nil, err
	}
	if err := right.CheckTimeColumn(p.RightTime); err != nil {
		return nil, err
	}
	schema := b.Inputs[1].Schema
	v := &versionJoin{
		index: b.Index, keep: b.Persistent, state: b.Env.State, join: j, leftTime: p.LeftTime, rightTime: p.RightTime, rightKeys: p.RightKeys,
		expire: p.Expire, passed: timeindex.LastExpiredBucket(operator.NoWatermark), rights: batch.NewBuffer(b.Env.Room, schema, b.Inputs[1].Need),
		found: record.NewDelta(schema, 0), due: timeindex.NewBuckets(b, 3),
	}
	if v.until, v.errs = p.LeftTime, b.Faults; p.Until > 0 {
		v.until = p.Until - 1
	}
	var keys record.Schema
	for _, k := range p.RightKeys {
		keys = append(keys, schema[k])
	}
	v.keyCols, v.table = record.NewDelta(keys, 0), batch.NewGroupTable(keys, false)
	v.found.Weights = []int64{}
	j.sides[0].counted = j.sides[0].watched
	v.codec.Order = []plan.SortKey{{Col: p.RightTime}}
	for c := range schema {
		if b.Inputs[1].Need[c] {
			v.codec.Cols = append(v.codec.Cols, c)
		}
	}
	j.keep = false
	// What waits on the left goes out to joinLeft.
	held := *b
	held.In = b.Inputs[0]
	held.Out = &operator.Link{Schema: b.Inputs[0].Schema, Need: b.Inputs[0].Need}
	held.Out.Connect((*versionLeft)(v))
	op := *b.Op
	op.Schema, op.EmitFinal = b.Inputs[0].Schema, &plan.EmitFinal{WindowEnd: v.until}
	held.Op = &op
	made, err := eventtime.NewEmitFinal(&held)
	if err != nil {
		return nil, err
	}
	v.wait = made
	return v, nil
}

// versionLeft takes the left rows that have waited for the watermark.
type versionLeft versionJoin

func (l *versionLeft) Push(in *record.Delta) error { return (*versionJoin)(l).joinLeft(in) }

// versionPort is one of the inputs.
type versionPort struct {
	v    *versionJoin
	side int
}

func (v *versionJoin) Port(i int) operator.Port { return &versionPort{v, i} }

func (v *versionJoin) Push(*record.Delta) error {
	return operator.Defect("operator %d received rows without an input number", v.index)
}

func (v *versionJoin) NextDue() (int64, bool) { return v.wait.NextDue() }

func (p *versionPort) Push(in *record.Delta) error {
	if p.side == 0 {
		return p.v.pushLeft(in)
	}
	return p.v.pushRight(in)
}

// pushLeft has rows wait; those without a time have no version.
func (v *versionJoin) pushLeft(in *record.Delta) error {
	times := &in.Cols[v.leftTime]
	if times.Validity == nil {
		return v.wait.Push(in)
	}
	var without, with []int32
	for i := range in.N {
		if times.Null(i) {
			without = append(without, int32(i))
		} else {
			with = append(with, int32(i))
		}
	}
	var part record.Delta
	if left := &v.join.sides[0]; len(without) > 0 && left.watched {
		if err := v.join.emitUnmatched(left, in, without); err != nil {
			return err
		}
	}
	part.Gather(in, with, v.join.sides[0].need)
	return v.wait.Push(&part)
}

// pushRight gathers versions; one without a time or with a NULL in its key is never valid.
func (v *versionJoin) pushRight(in *record.Delta) error {
	v.pick = v.pick[:0]
	for i := range in.N {
		null := in.Cols[v.rightTime].Null(i)
		for _, k := range v.rightKeys {
			null = null || in.Cols[k].Null(i)
		}
		if !null {
			v.pick = append(v.pick, int32(i))
		}
	}
	return v.rights.PushRows(in, v.pick)
}

func (v *versionJoin) EndTick(tick ids.Tick, marks operator.Marks) error {
	passed := timeindex.LastExpiredBucket(marks.Horizon)
	moved := passed > v.passed
	v.passed = max(v.passed, passed)
	if v.rights.Rows.N > 0 {
		if err := v.storeVersions(); err != nil {
			return err
		}
	}
	if !v.keep {
		marks.Watermark = math.MaxInt64 // nothing comes after the one tick of an ad-hoc query
	}
	if err := v.wait.EndTick(tick, marks); err != nil {
		return err
	}
	v.table.Reset()
	v.slots.Reset()
	if moved && v.expire != nil {
		if err := v.due.Expire(v.passed, v.forget); err != nil {
			return err
		}
	}
	return v.due.Write(tick)
}

// slot sets v.slots, v.keyCols and the table to the keys of rows, and returns how many there are.
func (v *versionJoin) slot(in *record.Delta, keys []int) (int, error) {
	v.table.Reset()
	if err := v.slots.Assign(v.table, in, keys); err != nil {
		return 0, err
	}
	n := v.table.Len()
	v.keyCols.Reset()
	v.table.AppendKeys(v.keyCols.Cols, 0, n)
	v.slots.Sort(n)
	return n, nil
}

// load reads the versions of a key into v.versions.
func (v *versionJoin) load(slot int) error {
	v.key = append(v.key[:0], v.index, 2)
	for c := range v.keyCols.Cols {
		v.key = record.AppendOrdered(v.key, &v.keyCols.Cols[c], slot)
	}
	return v.read()
}

// read reads the versions at v.key.
func (v *versionJoin) read() error {
	v.arena, v.versions = v.arena[:0], v.versions[:0]
	value, ok, err := v.state.Get(v.key)
	if err != nil || !ok {
		return err
	}
	if len(value) == 0 || value[0] != sortkey.Version {
		return opstate.Corrupted("the versions of a key of operator %d are stored in an unknown format version", v.index)
	}
	v.arena = append(v.arena, value[1:]...)
	v.versions, err = sortkey.DecodeRows(v.versions, v.arena, 0)
	return err
}

// write stores rows as the versions at v.key.
func (v *versionJoin) write(rows []sortkey.Row) error {
	if len(rows) == 0 {
		return v.state.Delete(v.key)
	}
	v.entry = append(v.entry[:0], sortkey.Version)
	for i := range rows {
		v.entry = sortkey.AppendRow(v.entry, &rows[i], v.arena)
	}
	return v.state.Set(v.key, v.entry)
}

// storeVersions brings the versions of the tick's right rows up to date.
func (v *versionJoin) storeVersions() error {
	in := &v.rights.Rows
	if first := slices.Min(in.Cols[v.rightTime].Ints[:in.N]); first < v.wait.Passed() {
		v.errs.Note(eventtime.LateVersionError(first))
	}
	n, err := v.slot(in, v.rightKeys)
	if err != nil {
		return err
	}
	for slot := range n {
		rows := v.slots.Rows(slot)
		if len(rows) == 0 {
			continue
		}
		if err := v.load(slot); err != nil {
			return err
		}
		v.added = v.added[:0]
		listed := int64(timeindex.Never)
		for _, i := range rows {
			r := sortkey.Row{Weight: in.Weights[i], Start: int32(len(v.arena))}
			v.arena = v.codec.AppendOrder(v.arena, in, int(i))
			r.Tie = int32(len(v.arena))
			v.arena = v.codec.AppendTie(v.arena, in, int(i))
			r.End = int32(len(v.arena))
			v.added = append(v.added, r)
			if e := v.expire; e != nil && !in.Cols[e.Col].Null(int(i)) {
				// Never under a bucket that has passed, which isn't looked at any more.
				if due := max(timeindex.ExpiryBucket(in.Cols[e.Col].Ints[i], e.Delay), v.passed+1); due != listed && due != timeindex.Never {
					v.due.Add(due, v.key[2:])
					listed = due
				}
			}
		}
		v.added = sortkey.Sort(v.added, v.arena)
		v.merged = sortkey.Merge(v.merged[:0], v.versions, v.added, v.arena)
		if err := v.write(v.merged); err != nil {
			return err
		}
	}
	v.rights.Reset()
	return nil
}

// joinLeft joins left rows whose time has passed with the versions that were valid then.
func (v *versionJoin) joinLeft(in *record.Delta) error {
	j := v.join
	left := &j.sides[0]
	// The rows take the place of the left side's new ones, so that pairs are made as in any other join.
	v.left = *in
	if v.left.Weights == nil {
		v.left.Weights = make([]int64, in.N)
		buffer.Fill(v.left.Weights, 1)
	}
	n, err := v.slot(&v.left, left.keys)
	if err != nil {
		return err
	}
	left.now.rows, j.sides[1].now.rows = &v.left, v.found
	left.now.added = buffer.Resize(left.now.added, in.N)
	clear(left.now.added)
	v.found.Reset()
	v.found.Weights, v.late = v.found.Weights[:0], v.late[:0]
	for slot := range n {
		if rows := v.slots.Rows(slot); len(rows) > 0 {
			if err := v.joinKey(slot, rows); err != nil {
				return err
			}
		}
	}
	if err := j.flushPairs(); err != nil {
		return err
	}
	// LEFT JOIN: rows that have found no version, or none that meets the condition.
	if left.watched {
		for _, i := range v.late {
			left.now.added[i] = 1
		}
		for i := range in.N {
			if left.now.added[i] > 0 {
				continue
			}
			if err := j.addLone(left, &left.now, int32(i), v.left.Weights[i]); err != nil {
				return err
			}
		}
	}
	return j.flushLone()
}

// joinKey pairs rows of one key with their versions.
func (v *versionJoin) joinKey(slot int, rows []int32) error {
	if err := v.load(slot); err != nil {
		return err
	}
	last := -1
	for _, i := range rows {
		at, until := v.left.Cols[v.leftTime].Ints[i], v.left.Cols[v.until].Ints[i]
		version := v.validAt(at)
		if until > at && v.validAt(until) != version {
			// Dropped even if its version is still stored, which depends on when the view was created.
			v.errs.Overtaken(eventtime.OvertakenError{Time: at, Reason: overtakenVersion}, eventtime.LateCount(&v.left, int(i)))
			v.late = append(v.late, i)
			continue
		}
		if version < 0 {
			continue
		}
		if version != last {
			r := &v.versions[version]
			if err := v.codec.Decode(v.arena[r.Tie:r.End], v.found, &v.scratch); err != nil {
				return err
			}
			v.found.N++
			v.found.Weights = append(v.found.Weights, 1)
			last = version
		}
		p := &v.join.lists[0]
		p.left, p.right = append(p.left, i), append(p.right, int32(v.found.N-1))
	}
	return nil
}

// validAt returns the last version whose time is at or below t, or -1.
func (v *versionJoin) validAt(t int64) int {
	one := record.Column{Type: record.TimestampTZ, N: 1, Ints: []int64{t}}
	v.order = record.AppendOrdered(v.order[:0], &one, 0)
	n, _ := slices.BinarySearchFunc(v.versions, v.order, func(r sortkey.Row, order []byte) int {
		if bytes.Compare(v.arena[r.Start:r.Tie], order) <= 0 {
			return -1
		}
		return 1
	})
	for n--; n >= 0 && v.versions[n].Weight <= 0; n-- {
	}
	return n
}

// forget drops the versions of a key that ended at or below the horizon: those with a later one there.
func (v *versionJoin) forget(_ int64, group []byte) error {
	v.key = append(append(v.key[:0], v.index, 2), group...)
	if err := v.read(); err != nil {
		return err
	}
	kept := 0
	for i := range v.versions {
		due, err := v.dueOf(&v.versions[i])
		if err != nil {
			return err
		}
		if due > v.passed {
			break
		}
		if v.versions[i].Weight > 0 {
			kept = i
		}
	}
	if kept == 0 {
		return nil
	}
	return v.write(v.versions[kept:])
}

// dueOf returns the bucket in which a version may be forgotten.
func (v *versionJoin) dueOf(r *sortkey.Row) (int64, error) {
	v.found.Reset()
	v.found.Weights = v.found.Weights[:0]
	if err := v.codec.Decode(v.arena[r.Tie:r.End], v.found, &v.scratch); err != nil {
		return 0, err
	}
	c := &v.found.Cols[v.expire.Col]
	if c.Null(0) {
		return timeindex.Never, nil
	}
	return timeindex.ExpiryBucket(c.Ints[0], v.expire.Delay), nil
}

// overtakenVersion is the reason for an eventtime.OvertakenError.
const overtakenVersion = "its version in a temporal join had been superseded"
