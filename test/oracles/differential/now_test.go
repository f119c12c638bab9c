package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// nowConditions are what a view may ask of now(), over the columns of nowRows. Of those that are not steady now() may go back beyond
// a value again (a month before the 31st of March is before a month before the 29th): a view doesn't.
var nowConditions = []struct {
	text   string
	steady bool
}{
	{"ts > now() - INTERVAL '1 hour'", true},
	{"ts >= now() - INTERVAL '90 minutes'", true},
	{"ts < now()", true},
	{"ts <= now() + INTERVAL '2 days'", true},
	{"now() BETWEEN ts AND ts + INTERVAL '1 day 5 minutes'", true},
	{"now() - ts < INTERVAL '2 days'", true},
	{"now() - ts <= INTERVAL '1 month'", true},
	{"ts - now() > INTERVAL '-3 hours'", true},
	{"ts - INTERVAL '1 month' <= now()", true},
	{"ts = now()", true},
	{"ts <> now()", true},
	{"ts IS NOT NULL AND (ts > now() OR n > 500) AND NOT (ts > now() + INTERVAL '1 day')", true},
	{"CASE WHEN ts > now() THEN n > 100 ELSE n < 900 END", true},
	{"lt > now()", true},
	{"lt < localtimestamp - INTERVAL '3 hours'", true},
	{"d = current_date", true},
	{"d > current_date - 7", true},
	{"current_date - d <= 3", true},
	{"d - current_date < 2", true},
	{"d >= now() - INTERVAL '1 day'", true},
	{"ts::date = current_date", true},
	{"ts >= current_date", true},
	{"ts < current_date - INTERVAL '1 day'", true},
	{"ts >= date_trunc('hour', now())", true},
	{"ts > date_trunc('day', now()) - INTERVAL '1 day'", true},
	{"ts < date_trunc('week', now())", true},
	{"date_trunc('month', ts) = date_trunc('month', now())", true},
	{"date_trunc('quarter', now()) <= ts", true},
	{"ts >= date_trunc('day', now(), 'Europe/Berlin')", true},
	{"ts >= date_trunc('year', now(), 'America/New_York')", true},
	{"extract(epoch from now() - ts) < 90 * 60", true},
	{"age(now(), ts) < INTERVAL '3 days 5 hours'", true},
	{"age(ts) >= INTERVAL '1 day'", true},
	{"extract(epoch from ts - now()) / 3600 >= 2", true},
	{"sec > extract(epoch from now()) - 3600", true},
	{"sec <= extract(epoch from now())::bigint", true},
	{"ms < extract(epoch from now()) * 1000", true},
	{"ms > (extract(epoch from now()) - 600) * 1000", true},
	{"ms / 1000.0 >= extract(epoch from now())", true},
	{"sec < floor(extract(epoch from now()) / 60) * 60", true},
	{"sec >= floor(extract(epoch from now()))", true},
	{"ts > now() - INTERVAL '1 month'", false},
	{"ts <= now() + INTERVAL '1 month 3 hours'", false},
	{"ts >= now() - INTERVAL '1 year'", false},
	{"(ts AT TIME ZONE 'Europe/Berlin')::date = (now() AT TIME ZONE 'Europe/Berlin')::date", true},
}

func nowCatalog() catalog {
	columns := record.Schema{{Name: "id", Type: record.BigInt}, {Name: "ts", Type: record.TimestampTZ}, {Name: "lt", Type: record.Timestamp},
		{Name: "d", Type: record.Date}, {Name: "sec", Type: record.BigInt}, {Name: "ms", Type: record.BigInt}, {Name: "n", Type: record.BigInt}}
	return catalog{"s": &sql.Object{Kind: syntax.ObjectStream, ID: 1, Name: "s", Columns: columns}}
}

// nowRows returns rows with times around a moment, some of them at bounds where conditions change.
func nowRows(rng *rand.Rand, around time.Time) [][]record.Value {
	var out [][]record.Value
	for id := range int64(60) {
		at := around.Add(time.Duration(rng.Int64N(int64(70*24*time.Hour))) - 35*24*time.Hour)
		switch rng.IntN(4) {
		case 0:
			at = at.Truncate(24 * time.Hour)
		case 1:
			at = around.Add(time.Duration(rng.Int64N(int64(8*time.Hour))) - 4*time.Hour).Truncate(time.Minute)
		}
		us := at.UnixMicro()
		day := us / (24 * 3600 * 1e6)
		row := []record.Value{{Type: record.BigInt, Int: id}, {Type: record.TimestampTZ, Int: us}, {Type: record.Timestamp, Int: us}, {Type: record.Date, Int: day},
			{Type: record.BigInt, Int: at.Unix()}, {Type: record.BigInt, Int: at.UnixMilli()}, {Type: record.BigInt, Int: rng.Int64N(1000)}}
		if rng.IntN(15) == 0 {
			row[1].Null = true
		}
		out = append(out, row)
	}
	return out
}

// staged runs a plan's stages, one after the other, in one partition.
type staged struct {
	t     *testing.T
	p     *plan.Plan
	frags []*dataflow.Fragment
	sum   zset
}

func stagesOf(t *testing.T, p *plan.Plan, env operator.Env) *staged {
	s := &staged{t: t, p: p, sum: zset{}}
	for i := range p.Stages {
		f, err := dataflow.New(p.Stages[i].Ops, env)
		if err != nil {
			t.Fatal(err)
		}
		s.frags = append(s.frags, f)
	}
	return s
}

// tick gives the scans rows and ends a tick.
func (s *staged) tick(at ids.Tick, rows [][]record.Value) {
	outs := make([]*record.Delta, len(s.frags))
	for i, f := range s.frags {
		for o := range s.p.Stages[i].Ops {
			op := &s.p.Stages[i].Ops[o]
			var in *record.Delta
			if op.Scan != nil {
				in = record.NewDelta(op.Schema, 0)
				for _, r := range rows {
					for c, name := range op.Scan.Columns {
						in.Cols[c].AppendValue(r[nowCatalog()["s"].Columns.Index(name)])
					}
					in.N++
				}
			} else if op.Input != nil {
				in = outs[op.Input.Stage]
			}
			if in != nil && in.N > 0 {
				if err := f.Push(o, in); err != nil {
					s.t.Fatal(err)
				}
			}
		}
		out, err := f.EndTick(at, operator.NoMarks)
		if err != nil {
			s.t.Fatal(err)
		}
		outs[i] = out
	}
	s.sum.add(outs[len(outs)-1])
}

// next is the next tick in which the time alone may change something.
func (s *staged) next() (next ids.Tick, ok bool) {
	for _, f := range s.frags {
		if t, has := f.NextTick(); has && (!ok || t < next) {
			next, ok = t, true
		}
	}
	return next, ok
}

// advance ends the ticks up to at in which something may change.
func (s *staged) advance(at ids.Tick) {
	for {
		next, ok := s.next()
		if !ok || next > at {
			next = at
		}
		s.tick(next, nil)
		if next == at {
			return
		}
	}
}

var nowSeed = flag.Uint64("now.seed", 1, "seed of TestNow; 0: a new one")

// TestNow holds views whose conditions look at now() against ad-hoc queries at the same ticks, where now() is a constant.
func TestNow(t *testing.T) {
	seed := *nowSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("again with -now.seed=%d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	begins := []time.Time{time.Date(2024, 2, 27, 20, 0, 0, 0, time.UTC), time.Date(2023, 3, 25, 22, 0, 0, 0, time.UTC), time.Date(2025, 12, 30, 1, 2, 3, 0, time.UTC)}
	for _, c := range nowConditions {
		t.Run(c.text, func(t *testing.T) {
			compareNow(t, rng, c.text, c.steady, begins[rng.IntN(len(begins))])
		})
	}
}

func compareNow(t *testing.T, rng *rand.Rand, condition string, steady bool, begin time.Time) {
	query := fmt.Sprintf("SELECT id, (%s) AS r FROM s", condition)
	live, adHoc := planOf(t, "CREATE MATERIALIZED VIEW v AS "+query), planOf(t, query)
	rows := nowRows(rng, begin)
	view := stagesOf(t, live, operator.Env{Mode: dataflow.Live})
	at := ids.Tick(begin.UnixMicro())
	var seen []zset // of the last days
	for step := range 300 {
		if step == 0 {
			view.tick(at, rows)
		} else {
			at += ids.Tick(rng.Int64N(int64(3 * time.Hour / time.Microsecond)))
			if next, ok := view.next(); ok && rng.IntN(2) == 0 { // or when something changes, or right before
				at = next - ids.Tick(rng.IntN(2))
			}
			view.advance(at)
		}
		now := stagesOf(t, adHoc, operator.Env{Mode: dataflow.AdHoc, NowTick: ids.Tick(plan.NowAt(int64(at)))})
		now.tick(at, rows)
		if seen = append(seen, now.sum); len(seen) > 100 {
			seen = seen[1:]
		}
		if maps.Equal(view.sum, now.sum) {
			continue
		}
		if steady {
			t.Fatalf("at %v: the view has\n%v\nand the query\n%v", time.UnixMicro(int64(at)).UTC(), missing(view.sum, now.sum), missing(now.sum, view.sum))
		}
		for row := range missing(view.sum, now.sum) { // so it was not long ago
			was := false
			for _, s := range seen {
				was = was || s[row] > 0
			}
			if !was {
				t.Fatalf("at %v: the view has %q, which hasn't been true lately", time.UnixMicro(int64(at)).UTC(), row)
			}
		}
	}
}

// missing is what is in a and not in b.
func missing(a, b zset) zset {
	out := zset{}
	for row, n := range a {
		if b[row] != n {
			out[row] = n
		}
	}
	return out
}

func planOf(t *testing.T, text string) *plan.Plan {
	statements, err := parser.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	var p *plan.Plan
	switch st := statements[0].(type) {
	case *syntax.CreateView:
		p, _, err = compile.PlanView(st, folding{nowCatalog(), newCoverage()})
	case *syntax.Select:
		p, err = compile.PlanSelect(st, nowCatalog())
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}
