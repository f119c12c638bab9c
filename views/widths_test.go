package views

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/poll"
)

// placedAt declares where a view's rows are, which lets the views above it read them without an exchange.
func placedAt(v testView, columns ...[]int) testView {
	v.plan.Placed = &plan.Placed{Cols: columns}
	return v
}

// rejoined adds the counts of a view that is placed by k to the sums of the stream. Only the stream has an exchange.
func rejoined(over ids.StreamID) testView {
	in, out := record.Schema{text("k"), bigint("c")}, record.Schema{text("k"), numeric("s")}
	return placedAt(testView{
		name: "rejoined",
		plan: &plan.Plan{Version: plan.Version, Output: out, Key: []int{0}, Stages: []plan.Stage{
			{Ops: []plan.Op{scanOp(text("k"), bigint("n"))}, Exchange: &plan.Exchange{Key: []int{0}}},
			{Ops: []plan.Op{scanView(over, bigint("c"), text("k")), project(0, in, 1, 0)}, Exchange: &plan.Exchange{Local: true}},
			{Ops: []plan.Op{inputOf(0, in), inputOf(1, in), union(in, 0, 1), grouped(2, out, []int{0}, aggOf(plan.AggSum, 1))}},
		}},
		naive: func(m *model, k ids.Tick) map[string]int64 {
			sums := countsAt(m, k)
			m.each(k, func(e *event) { sums[e.k] += e.n })
			return pairs(sums)
		},
	}, []int{0})
}

// overTotal sums the one row of a keyless view without an exchange.
func overTotal(over ids.StreamID) testView {
	out := record.Schema{numeric("s")}
	return placedAt(testView{
		name: "over_total",
		plan: &plan.Plan{Version: plan.Version, Output: out, Key: []int{}, Stages: []plan.Stage{
			{Ops: []plan.Op{scanView(over, bigint("c")), grouped(0, out, nil, aggOf(plan.AggSum, 0))}},
		}},
		naive: func(m *model, k ids.Tick) map[string]int64 {
			n := 0
			m.each(k, func(*event) { n++ })
			return map[string]int64{fmt.Sprint(n): 1}
		},
	})
}

// copied has the rows of a view whose placement is unknown. A retraction must reach the partition that has the row.
func copied(over ids.StreamID) testView {
	v := sizes()
	v.name, v.plan = "copied", &plan.Plan{Version: plan.Version, Output: v.plan.Output, Stages: []plan.Stage{{Ops: []plan.Op{scanView(over, bigint("c"))}}}}
	return v
}

// mostPartitions is the size to which the clusters of these tests can grow.
const mostPartitions = 12

// widthRun is a graphRun in which the cluster, the stream and the views gain partitions.
type widthRun struct {
	*graphRun
}

func newWidthRun(t *testing.T, seed uint64) *widthRun {
	r := &widthRun{&graphRun{randomRun: newRandomRun(t, seed), wishes: map[ids.StreamID]ids.Tick{}}}
	c := r.c
	first := len(c.state.Partitions)
	for _, n := range c.nodes {
		c.stop(n)
	}
	c.logs, c.data = newMemLogs(mostPartitions), make([]ids.Tick, mostPartitions)
	c.model = &model{events: make([][]event, mostPartitions), added: map[int]ids.Tick{}, inherited: map[int]int64{}}
	for p := first; p < mostPartitions; p++ {
		c.model.added[p] = maxTick
	}
	c.begin = func(_ context.Context, id ids.StreamID, _ ids.Tick) error {
		t.Errorf("view %d had to start again", id)
		return nil
	}
	for _, n := range c.nodes {
		n.logs = c.logs
		c.start(n)
	}
	return r
}

func (r *widthRun) streamWidth() int {
	return catalog.StreamWidth(r.c.state, r.c.state.Streams[0].Stream)
}

// tick appends to the stream's partitions and closes a tick in all of the cluster's.
func (r *widthRun) tick() {
	rng, c := r.rng, r.c
	next := c.tick + ids.Tick(1000+rng.IntN(40_000))
	if rng.IntN(12) == 0 {
		next += testIdle
	}
	for p := range ids.PartitionID(r.streamWidth()) {
		for range rng.IntN(3) {
			c.append(p, next, randomEvents(rng, next, 1+rng.IntN(15)))
		}
	}
	c.closeTick(next, rng.Perm(len(c.state.Partitions)))
}

func (r *widthRun) grow(to int) {
	r.c.change(func(st *internalv1.ClusterState) {
		st.OriginalPartitions, st.PartitionCount = uint32(catalog.OriginalPartitions(st)), uint32(to)
		for p := len(st.Partitions); p < to; p++ {
			st.Partitions = append(st.Partitions, &internalv1.PartitionConfig{
				Id: uint32(p), Epoch: 1, Primary: nodeName(r.rng.IntN(len(r.c.nodes))), Replicas: st.Partitions[0].Replicas,
			})
		}
	})
}

// apply changes the streams and views by a command of the catalog.
func (r *widthRun) apply(cmd *internalv1.Command) *internalv1.CommandResult {
	r.t.Helper()
	st := proto.CloneOf(r.c.state)
	st.Streams, st.Views, st.NextObjectId, cmd.Tick = r.c.state.Streams, r.c.state.Views, uint64(r.nextView+1), uint64(r.c.tick)
	next, res, err := catalog.Try(st, cmd)
	if err != nil {
		r.t.Fatal(err)
	}
	r.nextView = ids.StreamID(next.NextObjectId - 1)
	r.c.change(func(st *internalv1.ClusterState) { st.Streams, st.Views = next.Streams, next.Views })
	return res
}

// widenStream adds partitions after the last closed tick, and returns a function that records their inherited event times.
func (r *widthRun) widenStream(to int) (record func()) {
	c, from, after := r.c, r.streamWidth(), r.c.tick
	highest := map[uint32]int64{}
	for p := range from {
		for _, e := range c.model.events[p] {
			if have, ok := highest[uint32(p)]; !e.bad && e.ts != noTime && (!ok || e.ts > have) {
				highest[uint32(p)] = e.ts
			}
		}
	}
	for p := from; p < to; p++ {
		c.model.added[p] = after
	}
	c.change(func(st *internalv1.ClusterState) {
		def := proto.CloneOf(st.Streams[0])
		layout := catalog.Layout(st, def.Stream).Widened(to, len(st.Partitions), after)
		def.Stream.Topic = &millracev1.Topic{Partitions: uint32(to), ClusterPartitions: uint32(layout.Cluster), Extents: layout.Extents}
		st.Streams = []*internalv1.StreamDef{def}
	})
	return func() {
		r.apply(&internalv1.Command{Op: &internalv1.Command_RecordEventTimes{RecordEventTimes: &internalv1.RecordEventTimes{
			Stream: testStream, AfterTick: uint64(after), Highest: highest,
		}}})
		for p, t := range c.state.Streams[0].Stream.InheritedEventTimes {
			c.model.inherited[int(p)] = t
		}
	}
}

// add creates a view with a width, or a random one for 0.
func (r *widthRun) add(v testView, width int) *runView {
	r.t.Helper()
	raw, err := plan.Marshal(v.plan)
	if err != nil {
		r.t.Fatal(err)
	}
	if width == 0 {
		width = 1 + r.rng.IntN(len(r.c.state.Partitions))
	}
	r.nextView++
	def := &internalv1.ViewDef{
		Id: uint64(r.nextView), Name: fmt.Sprint(v.name, r.nextView), Plan: raw, CreatedTick: uint64(r.c.tick),
		Partitions: uint32(width), KeylessPartition: uint32(r.rng.IntN(width)),
	}
	for _, stage := range v.plan.Stages {
		for _, op := range stage.Ops {
			if op.Scan != nil && op.Scan.Kind == plan.ScanView {
				def.DependsOn = append(def.DependsOn, op.Scan.Object)
			}
		}
	}
	r.c.change(func(st *internalv1.ClusterState) { st.Views = append(st.Views, def) })
	m := *r.c.model
	m.created = r.c.tick
	r.views = append(r.views, &runView{testView: v, id: r.nextView, model: &m})
	return r.views[len(r.views)-1]
}

// create adds views that read each other in all ways that depend on widths.
func (r *widthRun) create() {
	counts, one, unplaced := r.add(placedAt(perKey(), []int{0}), 0), r.add(placedAt(total()), 0), r.add(sizes(), 0)
	windowed := r.add(windows(false), 0)
	for _, v := range []testView{windows(true), filtered(), local(), diamond(), deep(), rejoined(counts.id), overTotal(one.id), finals(windowed.id)} {
		r.add(v, 0)
	}
	r.add(copied(r.add(copied(unplaced.id), 0).id), 0)
}

func (r *widthRun) def(id ids.StreamID) *internalv1.ViewDef {
	return r.c.state.Views[slices.IndexFunc(r.c.state.Views, func(v *internalv1.ViewDef) bool { return v.Id == uint64(id) })]
}

// widenView does what ALTER MATERIALIZED VIEW and the replacer do.
func (r *widthRun) widenView(v *runView, to int) {
	r.checkNow(v)
	widen := &internalv1.WidenView{Id: uint64(v.id), Partitions: uint32(to), Watermarks: map[uint64]int64{}}
	for _, n := range r.c.nodes {
		maps.Copy(widen.Watermarks, n.rt.Status().DetailedStats(v.id, v.id)[0].Watermarks)
	}
	old := v.id
	v.id = ids.StreamID(r.apply(&internalv1.Command{Op: &internalv1.Command_WidenView{WidenView: widen}}).ObjectId)
	r.tick()
	r.checkNow(v)
	equal := r.c.tick
	if a, b := r.checksum(old, equal), r.checksum(v.id, equal); a != b {
		r.t.Fatalf("%s has the checksum %v, and its copy %v", v.name, a, b)
	}
	poll.Until(r.t, "the readers of "+v.name+" are durable", func() bool {
		r.c.closeTick(r.c.tick+1000, r.rng.Perm(len(r.c.state.Partitions)))
		for _, n := range r.c.nodes {
			for _, s := range n.rt.Status().Stats() {
				if s.Partitions > 0 && slices.Contains(r.def(ids.StreamID(s.View)).DependsOn, uint64(old)) && ids.Tick(s.DurableTick) < equal {
					return false
				}
			}
		}
		return true
	})
	r.tick()
	r.lagging(func() {
		r.apply(&internalv1.Command{Op: &internalv1.Command_SwapView{SwapView: &internalv1.SwapView{Id: uint64(v.id), EqualTick: uint64(equal)}}})
	})
	r.apply(&internalv1.Command{Op: &internalv1.Command_DropReplaced{DropReplaced: &internalv1.DropReplaced{Id: uint64(old)}}})
}

func (r *widthRun) checksum(view ids.StreamID, tick ids.Tick) (total [2]uint64) {
	for p := range ids.PartitionID(len(r.c.state.Partitions)) {
		poll.Until(r.t, "a checksum", func() bool {
			rows, sum, err := r.c.primary(p).rt.Reader().Checksum(context.Background(), view, []ids.PartitionID{p}, tick)
			total[0], total[1] = total[0]+uint64(rows), total[1]+sum
			return err == nil
		})
	}
	return total
}

// lagging makes a change that one node's runtime gets only after some ticks.
func (r *widthRun) lagging(change func()) {
	n := r.c.nodes[r.rng.IntN(len(r.c.nodes))]
	r.c.unconfigured = n
	change()
	for range r.rng.IntN(3) {
		r.tick()
	}
	time.Sleep(time.Duration(r.rng.IntN(20)) * time.Millisecond) // varies the schedule; nothing depends on it
	r.c.unconfigured = nil
	n.rt.Configure(r.c.state)
}

func (r *widthRun) run(rounds int) {
	rng, c := r.rng, r.c
	r.tick()
	r.create()
	for round := range rounds {
		r.tick()
		partitions := len(c.state.Partitions)
		v := r.views[rng.IntN(len(r.views))]
		switch k, width := rng.IntN(24), catalog.ViewWidth(c.state, r.def(v.id)); {
		case (round == 2 || k == 0) && 2*partitions <= mostPartitions:
			r.grow(partitions * (2 + rng.IntN(mostPartitions/partitions-1)))
		case round == rounds/3:
			r.create()
		case k < 4 && r.streamWidth() < partitions:
			var record func()
			r.lagging(func() { record = r.widenStream(r.streamWidth() + 1 + rng.IntN(partitions-r.streamWidth())) })
			record()
		case k < 12 && 2*width <= partitions:
			r.widenView(v, width*(2+rng.IntN(partitions/width-1)))
		case k < 15:
			c.move(ids.PartitionID(rng.IntN(partitions)), rng.IntN(len(c.nodes)))
		case k == 15:
			c.crash(c.nodes[rng.IntN(len(c.nodes))], rng)
		case k == 16:
			c.crashAll(rng)
		default:
			r.checkNow(v)
		}
	}
	r.tick()
	for _, v := range r.views {
		if r.checkNow(v); v.late {
			r.checkLate(v, c.tick)
		}
	}
}

// TestRandomWidths compares views of random widths with the model while the cluster, their stream and the views themselves are widened, partitions
// move, and nodes crash.
func TestRandomWidths(t *testing.T) {
	t.Parallel()
	for _, seed := range seedsOf(1, 2, 3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			t.Logf("again: go test ./views -run TestRandomWidths -views.seed=%d", seed)
			r := newWidthRun(t, seed)
			r.run(roundsOf(*roundsFlag * 2 / 3))
			t.Logf("%d nodes, %d partitions, stream width %d", len(r.c.nodes), len(r.c.state.Partitions), r.streamWidth())
		})
	}
}

// After a pause, the first record must not close the windows of the partitions that are still silent. That also holds in a copy that is made then.
func TestWiderCopyKeepsRestartedIdleTime(t *testing.T) {
	t.Parallel()
	r := newWidthRun(t, 1)
	r.grow(mostPartitions)
	r.widenStream(mostPartitions)()
	r.tick()
	v, c := r.add(windows(true), 2), r.c
	r.checkNow(v)
	resumed := c.tick + 2*testIdle
	c.append(0, resumed, []event{{k: "first", ts: int64(resumed)}, {k: "ahead", ts: int64(resumed) + 10*testWindow}})
	c.closeTick(resumed, r.rng.Perm(len(c.state.Partitions)))
	r.widenView(v, 4)
}

// TestWidthMistakes plants a mistake in what the runtime is given, and expects the comparison with the model to find it.
func TestWidthMistakes(t *testing.T) {
	differs := func(r *widthRun, v *runView) bool {
		got, err := r.c.readWithin(time.Second, v.id, r.c.tick)
		return err == nil && !maps.Equal(got, v.naive(v.model, r.c.tick))
	}
	for name, mistake := range map[string]func(r *widthRun) *runView{
		"a widening that is not announced": func(r *widthRun) *runView {
			v := r.add(total(), 1)
			r.checkNow(v)
			r.c.unconfigured, r.c.unannounced = r.c.primary(0), true
			r.widenStream(mostPartitions)
			return v
		},
		"a wrong placement of the input": func(r *widthRun) *runView {
			return r.add(rejoined(r.add(placedAt(perKey(), []int{1}), 5).id), 3)
		},
		"event times that are not inherited": func(r *widthRun) *runView {
			v, after := r.add(windows(false), 2), uint64(r.c.tick)
			r.widenStream(mostPartitions)
			r.apply(&internalv1.Command{Op: &internalv1.Command_RecordEventTimes{RecordEventTimes: &internalv1.RecordEventTimes{Stream: testStream, AfterTick: after}}})
			r.c.model.inherited[mostPartitions-1] = int64(after)
			r.c.append(mostPartitions-1, r.c.tick+1, []event{{k: "late", ts: 1}})
			return v
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWidthRun(t, 1)
			r.grow(mostPartitions)
			r.tick()
			v := mistake(r)
			poll.Until(t, "the view differs from the model", func() bool {
				r.tick()
				return differs(r, v)
			})
		})
	}
}
