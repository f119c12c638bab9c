package aggregate_test

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/flowtest"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/internal/psql"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// FuzzGroupDecode decodes what might be a group's stored entry.
func FuzzGroupDecode(f *testing.F) {
	schema := record.Schema{{Type: record.BigInt}, {Type: record.Numeric}, {Type: record.Double}, {Type: record.IntervalT}, {Type: record.Text}}
	a := &plan.Aggregate{Phase: plan.AggSingle, AppendOnly: true, Aggs: []plan.Agg{
		flowtest.NewAgg(plan.AggCountStar, -1, record.Unknown), flowtest.NewAgg(plan.AggCount, 0, record.BigInt), flowtest.NewAgg(plan.AggSum, 0, record.BigInt),
		flowtest.NewAgg(plan.AggAvg, 1, record.Numeric), flowtest.NewAgg(plan.AggSum, 2, record.Double), flowtest.NewAgg(plan.AggAvg, 3, record.IntervalT),
		flowtest.NewAgg(plan.AggMin, 4, record.Text), flowtest.NewAgg(plan.AggMax, 1, record.Numeric), flowtest.NewAgg(plan.AggMax, 2, record.Double),
	}}
	ops := []plan.Op{flowtest.ScanOp(schema), flowtest.AggOp(0, schema, a)}
	stored := func(in *record.Delta) []byte {
		state := &opstate.MemState{}
		fr, err := dataflow.New(ops, operator.Env{State: state})
		if err != nil {
			f.Fatal(err)
		}
		if in != nil {
			if err := fr.Push(0, in); err != nil {
				f.Fatal(err)
			}
		}
		if _, err := fr.EndTick(1, operator.NoMarks); err != nil {
			f.Fatal(err)
		}
		v, _, _ := state.Get([]byte{1})
		return bytes.Clone(v)
	}
	f.Add(stored(nil))
	d := record.NewDelta(schema, 1)
	for i, text := range []string{"5", "123456789012345678901234567890.25", "0.1", "1 mon 2 days", "hello"} {
		v, err := record.ParseText(schema[i].Type, text)
		if err != nil {
			f.Fatal(err)
		}
		d.Cols[i].AppendValue(v)
	}
	d.N = 1
	f.Add(stored(d))
	f.Fuzz(func(t *testing.T, entry []byte) {
		state := &opstate.MemState{}
		state.Set([]byte{1}, entry)
		fr, err := dataflow.New(ops, operator.Env{State: state})
		if err != nil {
			t.Fatal(err)
		}
		if err := fr.Push(0, d); err != nil {
			t.Fatal(err)
		}
		if _, err := fr.EndTick(1, operator.NoMarks); err != nil {
			return
		}
		// What decoded must be written so that it decodes.
		fr = flowtest.New(t, ops, operator.Env{State: state})
		flowtest.Push(t, fr, 0, d)
		flowtest.EndTick(t, fr, 2, operator.NoWatermark)
	})
}

const aggregatesFile = "testdata/aggregates.txt"

var server = flag.String("postgres", "", "connection of a PostgreSQL server that rewrites "+aggregatesFile)

// TestPostgresAggregates checks sum, avg, min, max and count against what PostgreSQL says of lists of values. To make the file
// anew from a server:
//
//	go test ./dataflow/aggregate -run TestPostgres -postgres 'host=127.0.0.1 user=postgres dbname=test'
//
// The database must be in UTF8 with lc_ctype C.UTF-8, and its server's time zone UTC.
func TestPostgresAggregates(t *testing.T) {
	aggs := []plan.AggFunc{plan.AggCount, plan.AggSum, plan.AggAvg, plan.AggMin, plan.AggMax}
	if *server != "" {
		rewriteAggregates(t, aggs)
	}
	file, err := os.Open(aggregatesFile)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		parts := strings.Split(lines.Text(), "\t")
		typ, _ := record.ParseType(parts[0])
		schema := record.Schema{{Name: "x", Type: typ}}
		a := &plan.Aggregate{Phase: plan.AggSingle}
		for _, f := range aggs {
			a.Aggs = append(a.Aggs, flowtest.NewAgg(f, 0, typ))
		}
		var rows []rowtest.Row
		for _, text := range strings.Split(parts[1], ", ") {
			rows = append(rows, rowtest.Row{Values: []record.Value{rowtest.Value(t, typ, text)}, Weight: 1})
		}
		for _, appendOnly := range []bool{false, true} {
			a.AppendOnly = appendOnly
			f := flowtest.New(t, []plan.Op{flowtest.ScanOp(schema), flowtest.AggOp(0, schema, a)}, operator.Env{Mode: kernel.AdHoc})
			flowtest.Push(t, f, 0, rowtest.Delta(schema, rows))
			out, err := f.EndTick(1, operator.NoMarks)
			if err != nil {
				if !strings.Contains(lines.Text(), "ERR") {
					t.Errorf("%s: %v", lines.Text(), err)
				}
				continue
			}
			if got, want := rowtest.RowText(out, 0), strings.Join(parts[3:], "|"); got != want {
				t.Errorf("%s of %s: %s, PostgreSQL says %s", parts[0], parts[1], got, want)
			}
		}
	}
}

func rewriteAggregates(t *testing.T, aggs []plan.AggFunc) {
	rng := rand.New(rand.NewPCG(5, 6))
	listPools := map[record.Type][]string{
		record.BigInt:    {"1", "2", "3", "-7", "1000", "9223372036854775807", "-9223372036854775808", "0", "99999", "NULL"},
		record.Numeric:   {"1.0", "2.50", "-3.125", "0.001", "100000", "12345678901234567890.5", "7", "NULL", "0.00000000000000000001", "-0.5"},
		record.IntervalT: {"1 day", "1 mon", "-2 mons 3 days", "00:00:00.000001", "36:00:00", "1 year 2 mons 3 days 04:05:06.789", "NULL", "10 days -01:00:00"},
	}
	var lines, exprs []string
	for _, typ := range []record.Type{record.BigInt, record.Numeric, record.IntervalT} {
		pool := listPools[typ]
		for range 150 {
			var list, literals []string
			for range 1 + rng.IntN(6) {
				v := pool[rng.IntN(len(pool))]
				list = append(list, v)
				if v == "NULL" {
					literals = append(literals, "(NULL::"+typ.String()+")")
				} else {
					literals = append(literals, "("+psql.Quote(v)+"::"+typ.String()+")")
				}
			}
			lines = append(lines, typ.String()+"\t"+strings.Join(list, ", ")+"\t=>")
			for _, f := range aggs {
				exprs = append(exprs, fmt.Sprintf("SELECT %s(x) FROM (VALUES %s) v(x)", f, strings.Join(literals, ", ")))
			}
		}
	}
	results := psql.Values(t, *server, exprs)
	var out bytes.Buffer
	for i, line := range lines {
		for _, r := range results[i*len(aggs) : (i+1)*len(aggs)] {
			if r == `\N` {
				r = "NULL"
			}
			line += "\t" + r
		}
		fmt.Fprintln(&out, line)
	}
	if err := os.WriteFile(aggregatesFile, out.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
