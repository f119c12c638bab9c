package postgres

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connect"
)

// A commit of 100,000 rows of five columns, first new ones and then updates.
func BenchmarkSink(b *testing.B) {
	given, c := server(b)
	schema := newSchema(b, c)
	ask(b, c, "CREATE TABLE "+schema+".t (id bigint PRIMARY KEY, name text, n int, amount numeric(10,2), at timestamptz)")
	s := columns(b, "id bigint, name text, n bigint, amount numeric, at timestamptz")
	x := newTarget(b, given, schema+".t", s, 0)
	changes := make([]connect.Change, 100_000)
	for i := range changes {
		changes[i] = changeOf(b, s, fmt.Sprint(i), fmt.Sprintf("customer %d", i), "7", "12.50", "2026-01-01 00:00:00+00")
	}
	for b.Loop() {
		x.write(false, changes...)
	}
	b.ReportMetric(float64(len(changes)*b.N)/b.Elapsed().Seconds(), "rows/s")
}
