package views

import (
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/store"
)

const nexmarkSchema = `
CREATE STREAM person (id BIGINT, name TEXT, "emailAddress" TEXT, "creditCard" TEXT, city TEXT, state TEXT, "dateTime" TIMESTAMPTZ, extra TEXT,
    WATERMARK FOR "dateTime" AS "dateTime" - INTERVAL '4 seconds');
CREATE STREAM auction (id BIGINT, "itemName" TEXT, description TEXT, "initialBid" BIGINT, reserve BIGINT, "dateTime" TIMESTAMPTZ, expires TIMESTAMPTZ,
    seller BIGINT, category BIGINT, extra TEXT, WATERMARK FOR "dateTime" AS "dateTime" - INTERVAL '4 seconds');
CREATE STREAM bid (auction BIGINT, bidder BIGINT, price BIGINT, channel TEXT, url TEXT, "dateTime" TIMESTAMPTZ, extra TEXT,
    WATERMARK FOR "dateTime" AS "dateTime" - INTERVAL '4 seconds');
`

// nexmarkCatalog holds the three streams.
type nexmarkCatalog map[string]*sql.Object

func (c nexmarkCatalog) Lookup(name string) (*sql.Object, bool) { o, ok := c[name]; return o, ok }
func (c nexmarkCatalog) Names() []string                        { return []string{"person", "auction", "bid"} }

func newNexmarkCatalog(t testing.TB) nexmarkCatalog {
	t.Helper()
	stmts, err := parser.Parse(nexmarkSchema)
	if err != nil {
		t.Fatal(err)
	}
	c := nexmarkCatalog{}
	for i, s := range stmts {
		create := s.(*syntax.CreateStream)
		def, err := define.StreamOf(create)
		if err != nil {
			t.Fatal(err)
		}
		def.Id = uint64(i + 1)
		o := &sql.Object{Kind: syntax.ObjectStream, ID: def.Id, Name: create.Name, Stream: def}
		for _, col := range def.Columns {
			typ, _ := record.ParseType(col.Type)
			o.Columns = append(o.Columns, record.Field{Name: col.Name, Type: typ})
		}
		c[create.Name] = o
	}
	return c
}

// nexmarkQuery is a query with the number of rows that it has over the first 100,000 events; -1: not known.
type nexmarkQuery struct {
	name, text string
	rows       int64
}

func nexmarkQueries(t testing.TB) []nexmarkQuery {
	t.Helper()
	file, err := os.ReadFile("testdata/nexmark.sql")
	if err != nil {
		t.Fatal(err)
	}
	head := regexp.MustCompile(`(?m)^-- (q\d+) (\d+|-)$`)
	text := string(file)
	at := head.FindAllStringSubmatchIndex(text, -1)
	var out []nexmarkQuery
	for i, m := range at {
		end := len(text)
		if i+1 < len(at) {
			end = at[i+1][0]
		}
		rows, err := strconv.ParseInt(text[m[4]:m[5]], 10, 64)
		if err != nil {
			rows = -1
		}
		body := strings.TrimSuffix(strings.TrimSpace(text[m[1]:end]), ";")
		out = append(out, nexmarkQuery{text[m[2]:m[3]], body, rows})
	}
	return out
}

// nexmarkRun drives the stages of one view over generated events on the caller's goroutine, tick by tick: sources,
// exchanges and targets, with their state in a store. What the runtime does besides (queues, feeds, progress) is left
// out.
type nexmarkRun struct {
	t         testing.TB
	v         *graph.View
	parts     int
	store     *storage.Store
	sources   [][]*nexmarkSource // by source plan, partition
	targets   [][]*nexmarkTarget // by target plan, partition
	clocks    []*progress.Clock
	kinds     map[ids.StreamID]datagen.Kind
	last      map[ids.StreamID][]int64 // highest event time, by partition
	making    time.Duration            // CPU time of the generator
	cfg       Config
	highWater int // bytes of all tables
	room      *buffer.Pool
	record    func(target int, leaf int, d *record.Delta)
}

type nexmarkSource struct {
	plan  *graph.Source
	frag  *dataflow.Fragment
	split *shuffle.Splitter
	gen   *datagen.Nexmark
	made  *record.Delta // what gen makes: dateTime, then columns
	in    *record.Delta
	next  int64 // offset
}

type nexmarkTarget struct {
	plan *graph.Target
	p    ids.PartitionID
	frag *dataflow.Fragment
	data *store.Partition
}

func newNexmarkRun(t testing.TB, q nexmarkQuery, parts int, rate int64, cfg Config, store *storage.Store) *nexmarkRun {
	t.Helper()
	catalog := newNexmarkCatalog(t)
	stmts, err := parser.Parse("CREATE MATERIALIZED VIEW v AS " + q.text)
	if err != nil {
		t.Fatalf("%s: %v", q.name, err)
	}
	p, _, err := compile.PlanView(stmts[0].(*syntax.CreateView), catalog)
	if err != nil {
		t.Fatalf("%s: %v", q.name, err)
	}
	raw, err := plan.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	r := &nexmarkRun{t: t, parts: parts, store: store, cfg: cfg, room: buffer.NewPool(memory.MinPooled, cfg.ScratchBytes/4), kinds: map[ids.StreamID]datagen.Kind{}, last: map[ids.StreamID][]int64{}}
	streams := map[ids.StreamID]*internalv1.StreamDef{}
	for name, o := range catalog {
		streams[ids.StreamID(o.ID)] = &internalv1.StreamDef{Stream: o.Stream, CreatedTick: 1}
		r.kinds[ids.StreamID(o.ID)], _ = datagen.ParseKind(name)
		r.last[ids.StreamID(o.ID)] = make([]int64, parts)
	}
	if r.v, err = graph.Compile(&internalv1.ViewDef{Id: 100, Name: "v", Plan: raw, CreatedTick: 1}, streams, nil, &internalv1.ClusterState{PartitionCount: uint32(parts)}); err != nil {
		t.Fatalf("%s: %v", q.name, err)
	}
	for _, s := range r.v.Sources {
		var list []*nexmarkSource
		for p := range parts {
			list = append(list, r.newSource(s, ids.PartitionID(p), rate))
		}
		r.sources = append(r.sources, list)
	}
	for _, tp := range r.v.Targets {
		var list []*nexmarkTarget
		for p := range parts {
			list = append(list, r.newTarget(tp, ids.PartitionID(p)))
		}
		r.targets = append(r.targets, list)
		var c *progress.Clock
		if tp.UsesMarks() {
			c = progress.NewClock(tp.Clock(tp.Inflows(0)))
		}
		r.clocks = append(r.clocks, c)
	}
	return r
}

func (r *nexmarkRun) newSource(s *graph.Source, p ids.PartitionID, rate int64) *nexmarkSource {
	out := &nexmarkSource{plan: s, split: shuffle.NewSplitter(s.Exchange, r.parts, &sync.Pool{}, &shuffle.Pools{}, nil)}
	var err error
	if s.Ops != nil {
		if out.frag, err = dataflow.New(s.Ops, operator.Env{Mode: dataflow.Live, Partition: p, AppendOnly: s.AppendOnly}); err != nil {
			r.t.Fatal(err)
		}
	}
	if s.Log == nil {
		return out
	}
	columns := []string{"dateTime"}
	for _, c := range s.Log.Columns {
		if !strings.HasPrefix(c, "_") && c != "dateTime" {
			columns = append(columns, c)
		}
	}
	if out.gen, err = datagen.NewNexmark(r.kinds[s.Log.ID], rate, columns); err != nil {
		r.t.Fatal(err)
	}
	out.made = record.NewDelta(out.gen.Schema(), 0)
	if !s.Log.TimesOnly {
		dec, err := formats.NewDecoder(s.Log.Stream, s.Log.Columns)
		if err != nil {
			r.t.Fatal(err)
		}
		out.in = record.NewDelta(dec.Schema(), 0)
	}
	return out
}

func (r *nexmarkRun) newTarget(tp *graph.Target, p ids.PartitionID) *nexmarkTarget {
	prefix := func(space byte) []byte {
		if tp.Last {
			return storage.StateKey(r.v.ID, p, space, nil)
		}
		return storage.StagePrefix(r.v.ID, p, byte(tp.Index), space)
	}
	t := &nexmarkTarget{plan: tp, p: p, data: store.New(store.Options{Store: r.store, Partition: p, Codec: tp.Codec, Last: tp.Last, Prefix: prefix})}
	t.data.SetLimit(int(r.cfg.CacheBytes))
	t.data.Empty()
	var err error
	if t.frag, err = dataflow.New(tp.Ops, operator.Env{Mode: dataflow.Live, State: t.data.State(), Partition: p, AppendOnly: tp.AppendOnly, Room: r.room}); err != nil {
		r.t.Fatal(err)
	}
	return t
}

func threadTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(1, &u) // RUSAGE_THREAD
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// read fills a source's in with events from <= number < to.
func (r *nexmarkRun) read(s *nexmarkSource, p int, from, to uint64, tick ids.Tick) {
	began := threadTime()
	s.made.Reset()
	s.gen.Generate(from, to, s.made)
	r.making += threadTime() - began
	log, n := s.plan.Log, s.made.N
	last := r.last[log.ID]
	times := s.made.Cols[0].Ints
	if s.in != nil {
		s.in.Reset()
		next := 1
		for i, name := range log.Columns {
			c := &s.in.Cols[i]
			switch name {
			case "dateTime":
				*c = s.made.Cols[0]
			case plan.ColPartition:
				for range n {
					c.AppendInt(int64(p))
				}
			case plan.ColOffset:
				for j := range n {
					c.AppendInt(s.next + int64(j))
				}
			case plan.ColTick:
				for range n {
					c.AppendInt(int64(tick))
				}
			case plan.ColWatermark:
				before := last[p]
				for _, at := range times {
					if before == 0 {
						c.AppendNull()
					} else {
						c.AppendInt(before - log.Stream.WatermarkDelayUs)
					}
					before = max(before, at)
				}
			default:
				*c = s.made.Cols[next]
				next++
			}
		}
		s.in.N = n
	}
	s.next += int64(n)
	if n > 0 {
		last[p] = max(last[p], times[n-1])
	}
}

// send runs a source's operators over what it has read in a tick, and delivers what they give.
func (r *nexmarkRun) send(source, p int, in *record.Delta, tick ids.Tick, want []bool) {
	s := r.sources[source][p]
	if s.frag == nil {
		r.deliver(source, p, in, want)
		return
	}
	if err := s.frag.Push(s.plan.Leaf, in); err != nil {
		r.t.Fatal(err)
	}
	out, err := s.frag.EndTick(tick, operator.NoMarks)
	if err != nil {
		r.t.Fatal(err)
	}
	r.deliver(source, p, out, want)
}

// deliver gives a source's rows to those that read it.
func (r *nexmarkRun) deliver(source, p int, d *record.Delta, want []bool) {
	s := r.sources[source][p]
	for _, part := range s.split.Split(ids.Slot(p), d, want) {
		rows := part.Rows(&record.Delta{})
		for t, tp := range r.v.Targets {
			for _, in := range tp.Inputs {
				if in.Source != s.plan || in.Leaf < 0 {
					continue
				}
				if r.record != nil {
					r.record(t, in.Leaf, rows)
				}
				if err := r.targets[t][part.Target].frag.Push(in.Leaf, rows); err != nil {
					r.t.Fatal(err)
				}
			}
		}
	}
}

// tick runs the events of one tick.
func (r *nexmarkRun) tick(from, to uint64, tick ids.Tick) {
	all := slices.Repeat([]bool{true}, r.parts)
	before := map[ids.StreamID][]int64{}
	for id, l := range r.last {
		before[id] = slices.Clone(l)
	}
	for i, list := range r.sources {
		if r.v.Sources[i].Log == nil {
			continue
		}
		r.last[r.v.Sources[i].Log.ID] = slices.Clone(before[r.v.Sources[i].Log.ID]) // another source may have read the same events
		for p, s := range list {
			n := to - from
			r.read(s, p, from+n*uint64(p)/uint64(r.parts), from+n*uint64(p+1)/uint64(r.parts), tick)
			if s.in != nil {
				r.send(i, p, s.in, tick, all)
			}
		}
	}
	for i, list := range r.targets {
		marks := r.marks(i, tick)
		for p, t := range list {
			out, err := t.frag.EndTick(tick, marks)
			if err != nil {
				r.t.Fatal(err)
			}
			if out.N > 0 {
				own := t.data.Keeps(out)
				if own {
					out = t.frag.Detach()
				}
				if err = t.data.Apply(tick, out, own); err != nil {
					r.t.Fatal(err)
				}
			}
			for s, sp := range r.v.Sources {
				if sp.Log == nil && sp.InputStage == t.plan.Index && out.N > 0 {
					r.send(s, p, out, tick, all)
				}
			}
			t.frag.Release()
		}
	}
	for _, list := range r.targets {
		for _, t := range list {
			if err := t.data.Release(); err != nil {
				r.t.Fatal(err)
			}
		}
	}
	r.settle(tick, false)
}

// marks steps a stage's clock.
func (r *nexmarkRun) marks(target int, tick ids.Tick) operator.Marks {
	c := r.clocks[target]
	if c == nil {
		return operator.NoMarks
	}
	tp := r.v.Targets[target]
	for i, in := range tp.Inflows(0) {
		if l := tp.Inputs[in.Input].Source.Log; l != nil {
			at := r.last[l.ID][in.Partition]
			c.Observe(i, progress.Position{LastTick: tick, HasEvent: at != 0, MaxEvent: at})
		}
	}
	c.Step(tick, nil)
	return c.Current
}

// settle stores what is dirty as the runtime does.
func (r *nexmarkRun) settle(tick ids.Tick, all bool) {
	total, warm, memory := 0, 0, 0
	for _, list := range r.targets {
		for _, t := range list {
			total += t.data.DirtyBytes()
			memory += t.data.Memory()
			if t.data.Memory() > store.ArenaChunk {
				warm++
			}
		}
	}
	r.highWater = max(r.highWater, memory)
	for _, list := range r.targets {
		for _, t := range list {
			t.data.SetLimit(int(r.cfg.CacheBytes/int64(max(1, warm))) / 2)
			dirty := t.data.DirtyBytes()
			if all || int64(dirty) > r.cfg.DirtyBytes/2 || int64(total) > r.cfg.DirtyBytes && dirty > store.ArenaChunk || t.data.Overfull() {
				r.flush(t, tick)
			}
			t.data.ForgetDeltas(int(r.cfg.RecentBytes) / r.parts)
		}
	}
}

func (r *nexmarkRun) flush(t *nexmarkTarget, tick ids.Tick) {
	low, retain := maxTick, r.cfg.RetainTicks
	if !t.plan.Last {
		low, retain = tick, 0
	}
	b := r.store.NewBatchOf(t.data.BatchBytes(low))
	defer b.Close()
	t.data.Write(b)
	t.data.Trim(b, tick, retain, r.cfg.RetainBytes/int64(r.parts), low)
	if err := r.store.Commit(b, false); err != nil {
		r.t.Fatal(err)
	}
	t.data.Written(false)
}

// count returns how many rows the view has.
func (r *nexmarkRun) count() (n int64) {
	for _, t := range r.targets[len(r.targets)-1] {
		n += int64(t.data.Figures().Rows)
	}
	return n
}

func (r *nexmarkRun) run(events, perTick uint64) {
	tick := ids.Tick(1_000_000)
	for from := uint64(0); from < events; from += perTick {
		tick += 20_000
		r.tick(from, min(events, from+perTick), tick)
	}
	r.settle(tick, true)
}

// TestNexmark compares the number of rows that each query has with what another system counted.
func TestNexmark(t *testing.T) {
	if testing.Short() {
		t.Skip("two million events")
	}
	t.Parallel()
	for _, q := range nexmarkQueries(t) {
		t.Run(q.name, func(t *testing.T) {
			t.Parallel()
			cfg := DefaultConfig()
			cfg.CacheBytes, cfg.DirtyBytes = 1<<20, 1<<20
			r := newNexmarkRun(t, q, 4, 3000, cfg, memStore(t))
			r.run(100_000, 7_000)
			if got := r.count(); q.rows >= 0 && got != q.rows {
				t.Errorf("%d rows, want %d", got, q.rows)
			}
		})
	}
}

// BenchmarkNexmark runs each query over NEXMARK_EVENTS (1,000,000) events of ten seconds of event time, in ticks of
// NEXMARK_TICK (20,000). The metrics are events for each second of CPU time of the process, with and without that of
// the generator.
func BenchmarkNexmark(b *testing.B) {
	number := func(name string, otherwise uint64) uint64 {
		n, err := strconv.ParseUint(os.Getenv(name), 10, 64)
		if err != nil {
			return otherwise
		}
		return n
	}
	events, perTick := number("NEXMARK_EVENTS", 1_000_000), number("NEXMARK_TICK", 20_000)
	for _, q := range nexmarkQueries(b) {
		b.Run(q.name, func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			for range b.N {
				b.StopTimer()
				o := storage.DefaultOptions()
				o.Logger = quiet()
				store, err := storage.OpenState(b.TempDir(), o)
				if err != nil {
					b.Fatal(err)
				}
				r := newNexmarkRun(b, q, benchPartitions, int64(events/10), DefaultConfig(), store)
				cpu, driver := cpuTime(), threadTime()
				b.StartTimer()
				r.run(events, perTick)
				b.StopTimer()
				used, own := cpuTime()-cpu, threadTime()-driver
				b.ReportMetric(float64(events)/used.Seconds(), "events/cpu-s")
				b.ReportMetric(float64(events)/(used-r.making).Seconds(), "net-events/cpu-s")
				b.ReportMetric(float64(events)/(own-r.making).Seconds(), "net-events/thread-s")
				b.ReportMetric(float64(r.highWater)/(1<<20), "state-MiB")
				b.ReportMetric(float64(r.count()), "rows")
				if err := store.Close(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
