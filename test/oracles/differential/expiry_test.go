package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/systems"
	"github.com/millrace/millrace/views"
)

// The views in this file depend on time. Each is compared with a model that computes its rows from all records so far, and
// knows nothing of ticks, pieces or stored state. Times are in seconds: step i arrives at second i.

// event is a record of stream s or r.
type event struct {
	id, k, v int
	ts, at   int // event time and arrival
	wm       int // its partition's watermark before it
}

// past is what a model knows.
type past struct {
	s, r    []event
	now     int
	created int      // the last step of the view's backfill
	marks   [][2]int // by step: the watermarks of s and r
}

const noMark = math.MinInt32

// closedAt returns the step in which the view saw the watermark of s reach a time, or a step in the far future.
func (p *past) closedAt(time int) int {
	if at := slices.IndexFunc(p.marks, func(m [2]int) bool { return m[0] >= time }); at >= 0 {
		return max(at, p.created)
	}
	return math.MaxInt32
}

const (
	modelTTL       = 3
	modelRetention = 4
)

// lifetimes splits each key's events where modelTTL passes without one.
func lifetimes(events []event, key func(event) int) (out [][]event) {
	current := map[int]int{}
	for _, e := range slices.SortedStableFunc(slices.Values(events), func(a, b event) int { return a.at - b.at }) {
		i, ok := current[key(e)]
		if !ok || e.at-out[i][len(out[i])-1].at >= modelTTL {
			i, out = len(out), append(out, nil)
		}
		current[key(e)], out[i] = i, append(out[i], e)
	}
	return out
}

func byK(e event) int { return e.k }

// alive returns the lifetimes that have not ended.
func (p *past) alive(events []event, key func(event) int) [][]event {
	return slices.DeleteFunc(lifetimes(events, key), func(l []event) bool { return p.now-l[len(l)-1].at >= modelTTL })
}

// firsts returns the first event of each lifetime; events of a step are in the order of their ids.
func firsts(events []event) (out []event) {
	for _, l := range lifetimes(events, byK) {
		out = append(out, l[0])
	}
	return out
}

// pairs joins s and r; a pair arrives with the later one of its events.
func (p *past) pairs() (out []event) {
	for _, a := range p.s {
		for _, b := range p.r {
			if a.k == b.k && max(a.at-b.at, b.at-a.at) < modelTTL {
				out = append(out, event{id: a.id, k: a.k, v: b.id, at: max(a.at, b.at)})
			}
		}
	}
	return out
}

// leftJoined adds the events of s without a partner to the pairs. Their v is -1.
func (p *past) leftJoined() []event {
	out := p.pairs()
	for _, a := range p.s {
		if !slices.ContainsFunc(out, func(e event) bool { return e.id == a.id }) {
			out = append(out, event{id: a.id, v: -1, at: a.at})
		}
	}
	return out
}

// recent drops the events that arrived at least so many seconds ago.
func (p *past) recent(events []event, seconds int) []event {
	return slices.DeleteFunc(slices.Clone(events), func(e event) bool { return p.now-e.at >= seconds })
}

func rowOf(values ...any) string {
	return strings.ReplaceAll(strings.TrimSpace(fmt.Sprintln(values...)), " ", cellSeparator)
}

func idsAndValues(events []event) zset {
	z := zset{}
	for _, e := range events {
		z[rowOf(e.id, e.v)]++
	}
	return z
}

func counted(lifetimes [][]event) zset {
	z := zset{}
	for _, l := range lifetimes {
		z[rowOf(l[0].k, len(l))]++
	}
	return z
}

// windowCounts counts the events of each key in windows of a size that end at multiples of slide.
func (p *past) windowCounts(size, slide int, time func(event) (at, wm int), shown func(end int) bool) zset {
	counts := map[[2]int]int{}
	for _, e := range p.s {
		at, wm := time(e)
		for end := at - (at%slide+slide)%slide + slide; end-size <= at; end += slide {
			if end > wm && shown(end) {
				counts[[2]int{e.k, end}]++
			}
		}
	}
	z := zset{}
	for key, n := range counts {
		z[rowOf(key[0], key[1], n)]++
	}
	return z
}

func eventTime(e event) (int, int) { return e.ts, e.wm }

// arrivalTime is the second since the epoch at which an event arrived: see tickAfter.
func arrivalTime(e event) (int, int) { return e.at + 2, noMark }

func (p *past) kept(end int) bool { return p.now-p.closedAt(end) < modelRetention }

// inOrder returns each key's events that were not late, by event time.
func (p *past) inOrder() map[int][]event {
	out := map[int][]event{}
	for _, e := range slices.SortedFunc(slices.Values(p.s), func(a, b event) int { return cmp.Or(a.ts-b.ts, a.id-b.id) }) {
		if e.ts > e.wm && p.closedAt(e.ts) <= p.now {
			out[e.k] = append(out[e.k], e)
		}
	}
	return out
}

// versioned joins each event of s with the version in r at its event time, as known when the watermarks released it.
func (p *past) versioned() zset {
	z := zset{}
	for _, a := range p.s {
		until := max(a.ts, a.wm)
		step := slices.IndexFunc(p.marks, func(m [2]int) bool { return min(m[0], m[1]) >= until })
		if step < 0 {
			continue
		}
		valid := event{id: -1, ts: noMark}
		for _, b := range p.r {
			if b.k == a.k && b.ts <= until && b.at <= max(step, a.at, p.created) && b.ts >= valid.ts {
				valid = b
			}
		}
		if valid.ts <= a.ts {
			z[rowOf(a.id, valid.id)]++
		}
	}
	return z
}

// Stream q has the records of s. Its computed event time is that of s less quietShift, which brings it close to the ticks.
const (
	quietShift  = 98
	quietBehind = 3
	quietStream = `CREATE STREAM q (id BIGINT, at TIMESTAMPTZ GENERATED ALWAYS AS (ts::timestamptz - INTERVAL '98 seconds') STORED, k BIGINT, ts TEXT,
		WATERMARK FOR at AS at - INTERVAL '2 seconds') WITH (idle = '1 day', max_behind = '3 seconds')`
)

// quietWindows returns the final windows of q.
func (p *past) quietWindows() zset {
	shifted := func(e event) (int, int) { return e.ts - quietShift, max(e.wm-quietShift, e.at+2-quietBehind) }
	return p.windowCounts(2, 2, shifted, func(end int) bool { return end <= p.now+2-quietBehind || p.closedAt(end+quietShift) <= p.now })
}

const (
	withTTL       = "state_ttl = '3 seconds'"
	withRetention = "retention = '4 seconds'"
	withFinal     = "emit = 'final'"
	firstByTime   = "(SELECT *, row_number() OVER (PARTITION BY k ORDER BY _time, id) AS n FROM s) f WHERE n = 1"
	windowed      = "SELECT k, extract(epoch FROM window_end)::bigint AS e, count(*) AS n FROM %s GROUP BY k, window_start, window_end"
)

type timedView struct {
	name, options, query string
	model                func(p *past) zset
}

var timedViews = []timedView{
	{name: "groups", options: withTTL, query: "SELECT k, count(*) FROM s GROUP BY k",
		model: func(p *past) zset { return counted(p.alive(p.s, byK)) }},
	{name: "lists", options: withTTL, query: "SELECT k::numeric AS k, count(DISTINCT pad) AS n, length(string_agg(pad, '')) / 300 AS m FROM s GROUP BY 1",
		model: func(p *past) zset {
			z := zset{}
			for _, l := range p.alive(p.s, byK) {
				z[rowOf(l[0].k, len(l), len(l))]++
			}
			return z
		}},
	{name: "sizes", options: withTTL, query: "SELECT max(n) FROM (SELECT k, count(*) AS n FROM s GROUP BY k) g HAVING count(*) > 0",
		model: func(p *past) zset {
			if all := p.alive(p.s, byK); len(all) > 0 {
				return zset{rowOf(len(slices.MaxFunc(all, func(a, b []event) int { return len(a) - len(b) }))): 1}
			}
			return zset{}
		}},
	{name: "different", options: withTTL, query: "SELECT DISTINCT k, v % 2 AS odd FROM s",
		model: func(p *past) zset {
			z := zset{}
			for _, l := range p.alive(p.s, func(e event) int { return 2*e.k + e.v%2 }) {
				z[rowOf(l[0].k, l[0].v%2)]++
			}
			return z
		}},
	{name: "best", options: withTTL, query: "SELECT k, n, id FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY v DESC, id) AS n FROM s) t WHERE n <= 2",
		model: func(p *past) zset {
			z := zset{}
			for _, l := range p.alive(p.s, byK) {
				slices.SortFunc(l, func(a, b event) int { return cmp.Or(b.v-a.v, a.id-b.id) })
				for n, e := range l[:min(len(l), 2)] {
					z[rowOf(e.k, n+1, e.id)]++
				}
			}
			return z
		}},
	{name: "once", options: withTTL, query: "SELECT id, v FROM " + firstByTime,
		model: func(p *past) zset { return idsAndValues(firsts(p.s)) }},
	{name: "once_wide", options: withTTL + ", " + withRetention, query: "SELECT id, v + length(pad) - 300 AS v FROM (SELECT DISTINCT ON (k) * FROM s ORDER BY k, _time) f",
		model: func(p *past) zset { return idsAndValues(p.recent(firsts(p.s), modelRetention)) }},
	{name: "once_grouped", options: withTTL, query: "SELECT v % 3 AS k, count(*) FROM " + firstByTime + " GROUP BY 1",
		model: func(p *past) zset {
			events := firsts(p.s)
			for i := range events {
				events[i].k = events[i].v % 3
			}
			return counted(p.alive(events, byK))
		}},
	{name: "both_streams", options: withTTL, query: "WITH u AS (SELECT k FROM s UNION ALL SELECT k FROM r) SELECT k, count(*) FROM (SELECT * FROM u UNION ALL SELECT * FROM u) x GROUP BY k",
		model: func(p *past) zset { return counted(p.alive(slices.Concat(p.s, p.r, p.s, p.r), byK)) }},
	{name: "paired", options: withTTL + ", " + withRetention, query: "SELECT s.id, r.id AS v FROM s JOIN r USING (k)",
		model: func(p *past) zset { return idsAndValues(p.recent(p.pairs(), modelRetention)) }},
	{name: "paired_left", options: withTTL, query: "SELECT s.id, coalesce(r.id, -1) AS v FROM s LEFT JOIN r USING (k)",
		model: func(p *past) zset { return idsAndValues(p.leftJoined()) }},
	{name: "paired_left_kept", options: withTTL + ", " + withRetention, query: "SELECT s.id, coalesce(r.id, -1) AS v FROM s LEFT JOIN r USING (k)",
		model: func(p *past) zset { return idsAndValues(p.recent(p.leftJoined(), modelTTL+modelRetention)) }},
	{name: "paired_grouped", options: withTTL, query: "SELECT k, count(*) FROM s JOIN r USING (k) GROUP BY k",
		model: func(p *past) zset { return counted(p.alive(p.pairs(), byK)) }},
	{name: "latest", options: withRetention, query: "SELECT id, k, v FROM s",
		model: func(p *past) zset {
			z := zset{}
			for _, e := range p.recent(p.s, modelRetention) {
				z[rowOf(e.id, e.k, e.v)]++
			}
			return z
		}},
	{name: "over_latest", query: "SELECT id, v FROM latest",
		model: func(p *past) zset { return idsAndValues(p.recent(p.s, p.now-p.created+modelRetention)) }},
	{name: "groups_over_latest", options: withTTL, query: "SELECT k, count(*) FROM latest GROUP BY k",
		model: func(p *past) zset { return counted(p.alive(p.recent(p.s, p.now-p.created+modelRetention), byK)) }},
	{name: "tumbling", options: withRetention, query: fmt.Sprintf(windowed, "TUMBLE(s, ts, INTERVAL '4 seconds')"),
		model: func(p *past) zset { return p.windowCounts(4, 4, eventTime, p.kept) }},
	{name: "over_tumbling", query: "SELECT * FROM tumbling",
		model: func(p *past) zset {
			below := *p // the view that it reads exists from the start
			below.created = -1
			return p.windowCounts(4, 4, eventTime, func(end int) bool { return p.created-below.closedAt(end) < modelRetention })
		}},
	{name: "hopping", options: withRetention + ", " + withFinal, query: fmt.Sprintf(windowed, "HOP(s, ts, INTERVAL '2 seconds', INTERVAL '6 seconds')"),
		model: func(p *past) zset {
			return p.windowCounts(6, 2, eventTime, func(end int) bool { return p.closedAt(end) <= p.now && p.kept(end) })
		}},
	{name: "arrived", options: withFinal, query: fmt.Sprintf(windowed, "HOP(s, _time, INTERVAL '2 seconds', INTERVAL '6 seconds')"),
		model: func(p *past) zset {
			return p.windowCounts(6, 2, arrivalTime, func(end int) bool { return end <= p.now+2 })
		}},
	{name: "arrived_kept", options: withFinal + ", " + withRetention, query: fmt.Sprintf(windowed, "TUMBLE(s, _time, INTERVAL '3 seconds')"),
		model: func(p *past) zset {
			return p.windowCounts(3, 3, arrivalTime, func(end int) bool { return end <= p.now+2 && p.now+2-end < modelRetention })
		}},
	{name: "previous", options: withFinal,
		query: "SELECT id, lag(v, 1, -1) OVER w AS a, sum(v) OVER w AS b, first_value(id) OVER w AS c, lead(id) OVER w AS d FROM s WINDOW w AS (PARTITION BY k ORDER BY ts, id)",
		model: func(p *past) zset {
			z := zset{}
			for _, l := range p.inOrder() {
				before, sum := -1, 0
				for i, e := range l[:len(l)-1] {
					sum += e.v
					z[rowOf(e.id, before, sum, l[0].id, l[i+1].id)]++
					before = e.v
				}
			}
			return z
		}},
	{name: "around", options: withFinal,
		query: "SELECT id, count(*) OVER (PARTITION BY k ORDER BY ts RANGE BETWEEN INTERVAL '3 seconds' PRECEDING AND INTERVAL '2 seconds' FOLLOWING) AS n FROM s",
		model: func(p *past) zset {
			z := zset{}
			for _, l := range p.inOrder() {
				for _, e := range l {
					if p.closedAt(e.ts+2) <= p.now {
						z[rowOf(e.id, len(slices.DeleteFunc(slices.Clone(l), func(o event) bool { return o.ts < e.ts-3 || o.ts > e.ts+2 })))]++
					}
				}
			}
			return z
		}},
	{name: "numbered", options: withFinal, query: "SELECT id, row_number() OVER (PARTITION BY k ORDER BY _time, id) AS n FROM s",
		model: func(p *past) zset {
			z, seen := zset{}, map[int]int{}
			for _, e := range p.s {
				seen[e.k]++
				z[rowOf(e.id, seen[e.k])]++
			}
			return z
		}},
	{name: "listed", query: "SELECT k, length(string_agg(pad, '')) / 300 AS n FROM (SELECT * FROM s UNION ALL SELECT * FROM r) u GROUP BY k",
		model: func(p *past) zset {
			z, counts := zset{}, map[int]int{}
			for _, e := range slices.Concat(p.s, p.r) {
				counts[e.k]++
			}
			for k, n := range counts {
				z[rowOf(k, n)]++
			}
			return z
		}},
	{name: "listed_retracted", query: "SELECT coalesce(cardinality(array_agg(repeat('x', 200 + n::int))), 0) AS n FROM (SELECT k, count(*) AS n FROM s GROUP BY k) g",
		model: func(p *past) zset {
			keys := map[int]bool{}
			for _, e := range p.s {
				keys[e.k] = true
			}
			return zset{rowOf(len(keys)): 1}
		}},
	{name: "listed_final", options: withFinal,
		query: "SELECT k, extract(epoch FROM window_end)::bigint AS e, cardinality(array_agg(pad)) AS n FROM TUMBLE(s, ts, INTERVAL '4 seconds') GROUP BY k, window_end",
		model: func(p *past) zset {
			return p.windowCounts(4, 4, eventTime, func(end int) bool { return p.closedAt(end) <= p.now })
		}},
	{name: "quiet", options: withFinal, query: fmt.Sprintf(windowed, "TUMBLE(q, at, INTERVAL '2 seconds')"), model: (*past).quietWindows},
	{name: "quiet_hopping", options: withFinal, query: fmt.Sprintf(windowed, "HOP(q, at, INTERVAL '2 seconds', INTERVAL '2 seconds')"), model: (*past).quietWindows},
	{name: "gapless", query: `SELECT i, coalesce(n, 0) AS n
		FROM generate_series(TIMESTAMPTZ '1970-01-01 00:00:00+00', now(), INTERVAL '3 seconds') WITH ORDINALITY g (t, i)
		LEFT JOIN (SELECT window_start, count(*) AS n FROM TUMBLE(s, _time, INTERVAL '3 seconds') GROUP BY window_start) w ON window_start = t`,
		model: func(p *past) zset {
			z := zset{}
			for i := range (p.now+2)/3 + 1 {
				z[rowOf(i+1, len(slices.DeleteFunc(slices.Clone(p.s), func(e event) bool { return (e.at+2)/3 != i })))]++
			}
			return z
		}},
	{name: "dense", query: "SELECT count(*) FROM generate_series(TIMESTAMPTZ '1969-12-31 23:59:00+00', now(), INTERVAL '2 milliseconds')",
		model: func(p *past) zset { return zset{rowOf((60+p.now+2)*500 + 1): 1} }},
	{name: "versioned", query: "SELECT s.id, coalesce(r.id, -1) AS v FROM s LEFT JOIN r FOR SYSTEM_TIME AS OF s.ts ON r.k = s.k",
		model: (*past).versioned},
}

// timedCase draws a case. Keys are quiet for a while now and then, and so are both streams.
func timedCase(seed uint64, steps int) (*Case, map[string]event) {
	rng := rand.New(rand.NewPCG(seed, 1))
	c, events := &Case{Seed: seed, Partitions: 1 + rng.IntN(3), Nodes: 1 + rng.IntN(2)}, map[string]event{}
	for _, name := range []string{"s", "r"} {
		c.Objects = append(c.Objects, Object{Name: name, Watermark: true, DelayUs: 2e6,
			SQL: "CREATE STREAM " + name + " (id BIGINT, k BIGINT, v BIGINT, pad TEXT, ts TIMESTAMPTZ, WATERMARK FOR ts AS ts - INTERVAL '2 seconds') WITH (idle = '1 day')"})
	}
	c.Objects = append(c.Objects, Object{Name: "q", SQL: quietStream})
	for at := range steps {
		step := Step{Crash: rng.IntN(12) == 0}
		for n := rng.IntN(16); n > 0 && at%17 < 13; n-- {
			e := event{id: len(events), k: rng.IntN(1 + rng.IntN(12)), v: rng.IntN(10), ts: 100 + at - rng.IntN(1+rng.IntN(7)), at: at}
			text := fmt.Sprintf(`{"id":%d,"k":%d,"v":%d,"pad":"%0300d","ts":%q}`, e.id, e.k, e.v, e.id, time.Unix(int64(e.ts), 0).UTC().Format(time.RFC3339))
			step.Records, events[text] = append(step.Records, Record{Object: []string{"s", "s", "r"}[rng.IntN(3)], Partition: rng.IntN(3), JSON: text}), e
			if copied := step.Records[len(step.Records)-1]; copied.Object == "s" {
				copied.Object = "q"
				step.Records = append(step.Records, copied)
			}
		}
		c.Steps = append(c.Steps, step)
	}
	return c, events
}

func seconds(micros *int64) int {
	if micros == nil {
		return noMark
	}
	return int(*micros / 1e6)
}

// TestExpiry runs each timed view twice, from the start and from a later step, with crashes and with backfills in many pieces.
func TestExpiry(t *testing.T) {
	first := systems.Seed(t)
	for n := range uint64(systems.Steps(t, testsize.Pick(1, 3))) {
		t.Run(fmt.Sprint(first+n), func(t *testing.T) { runTimed(t, first+n) })
	}
}

// timedRun is a run of the timed views.
type timedRun struct {
	t       *testing.T
	m       *memory
	past    past
	created map[string]int // of the views so far, by name: the last step of the backfill
	earlier []func()       // repeat a comparison at its own tick
}

func runTimed(t *testing.T, seed uint64) {
	const steps = 40
	c, events := timedCase(seed, steps)
	c.tune = func(cfg *views.Config) { cfg.ChunkBytes, cfg.DirtyBytes = 2<<10, 8<<10 }
	m, err := openMemory(c, newCoverage())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := m.close(); err != nil {
			t.Error(err)
		}
	}()
	r, rng := &timedRun{t: t, m: m, created: map[string]int{}}, rand.New(rand.NewPCG(seed, 2))
	late := 8 + rng.IntN(steps-16)
	for step := range steps {
		switch step {
		case 0:
			r.create("", step)
		case late:
			r.create("_late", step)
		}
		r.apply(step, events)
		if c.Steps[step].Crash && step+1 < steps {
			if err := m.crash(rng); err != nil {
				t.Fatal(err)
			}
		} else if r.compare(); t.Failed() {
			return
		}
	}
	for range 40 {
		r.earlier[rng.IntN(len(r.earlier))]()
	}
}

// create creates all timed views. Those over another view read the one from the start.
func (r *timedRun) create(suffix string, step int) {
	for _, v := range timedViews {
		text := "CREATE MATERIALIZED VIEW " + v.name + suffix
		if v.options != "" {
			text += " WITH (" + v.options + ")"
		}
		if _, err := r.m.createView(&View{Name: v.name + suffix, SQL: text + " AS " + v.query}, step); err != nil {
			r.t.Fatalf("%s: %v", v.name, err)
		}
		r.created[v.name+suffix] = step - 1
	}
}

func (r *timedRun) apply(step int, events map[string]event) {
	ticks, err := r.m.apply(step)
	if err != nil {
		r.t.Fatal(err)
	}
	p := &r.past
	for _, rec := range ticks[0] {
		e := events[rec.JSON]
		if e.wm = seconds(rec.watermark); rec.Object == "s" {
			p.s = append(p.s, e)
		} else if rec.Object == "r" {
			p.r = append(p.r, e)
		}
	}
	p.now, p.marks = step, append(p.marks, [2]int{seconds(r.m.watermark(r.m.objects["s"])), seconds(r.m.watermark(r.m.objects["r"]))})
}

func (r *timedRun) compare() {
	for _, v := range timedViews {
		for _, name := range []string{v.name, v.name + "_late"} {
			p, exists := r.past, false
			if p.created, exists = r.created[name]; !exists {
				continue
			}
			want := v.model(&p)
			check := func() {
				rows, err := r.m.readAt(&View{Name: name}, tickAfter(p.now))
				got := zset{}
				for _, row := range rows {
					got.put(row, 1)
				}
				if err != nil || !maps.Equal(got, want) {
					r.t.Errorf("%s, created after step %d, at step %d: error %v, unexpected %q, missing %q", name, r.created[name], p.now, err,
						slices.Sorted(maps.Keys(missing(got, want))), slices.Sorted(maps.Keys(missing(want, got))))
				}
			}
			check()
			r.earlier = append(r.earlier, check)
		}
	}
}
