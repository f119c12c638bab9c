package queries

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// addMonths adds months as PostgreSQL does, which keeps the result within the target month.
func addMonths(t time.Time, months int) time.Time {
	shifted := t.AddDate(0, months, 0)
	if shifted.Day() != t.Day() {
		return shifted.AddDate(0, 0, -shifted.Day())
	}
	return shifted
}

// frameSizes returns the number of rows in each frame, whose bounds are in months. PostgreSQL never moves a bound backward.
func frameSizes(times []time.Time, start, end int) string {
	var sizes []string
	lo, hi := 0, 0
	for _, t := range times {
		for lo < len(times) && times[lo].Before(addMonths(t, start)) {
			lo++
		}
		for hi < len(times) && !times[hi].After(addMonths(t, end)) {
			hi++
		}
		sizes = append(sizes, fmt.Sprint(max(hi-lo, 0)))
	}
	return strings.Join(sizes, "; ")
}

// monthEnds changes rows on days that an offset in months maps to the same day.
func monthEnds(s *session) {
	const unbounded = -12
	frames := map[string][2]int{
		"'1 month' PRECEDING AND CURRENT ROW": {-1, 0}, "CURRENT ROW AND '1 month' FOLLOWING": {0, 1},
		"'2 months' PRECEDING AND '1 month' PRECEDING": {-2, -1}, "UNBOUNDED PRECEDING AND '1 month' FOLLOWING": {unbounded, 1},
	}
	first := time.Date(2023, 1, 1, 0, 0, 0, 0, time.UTC)
	var times []time.Time
	for hour := 0; hour < 100*24; hour += 2 {
		times = append(times, first.Add(time.Duration(hour)*time.Hour))
	}
	s.run(`CREATE TABLE moments AS SELECT TIMESTAMPTZ '2023-01-01Z' + g * INTERVAL '2 hours' AS at FROM generate_series(0, 1199) g;
		CREATE STREAM instants (at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (partitions = 1)`)
	queries := map[string][2]int{}
	for frame, months := range frames {
		name, query := fmt.Sprint("monthly", len(queries)), "SELECT at, count(*) OVER (ORDER BY at RANGE BETWEEN "+frame+") AS n FROM "
		s.run("CREATE MATERIALIZED VIEW " + name + " AS " + query + "moments")
		queries[name], queries["("+query+"moments) q"] = months, months
		if months[1] >= 0 {
			s.run("CREATE MATERIALIZED VIEW final_" + name + " WITH (emit = 'final') AS " + query + "instants")
			queries["final_"+name] = months
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 30 {
		t := first.AddDate(0, 1+2*random.IntN(2), 0).Add(-time.Duration(random.IntN(4*24)) * time.Hour)
		if at, found := slices.BinarySearchFunc(times, t, time.Time.Compare); found {
			s.run("DELETE FROM moments WHERE at = '" + t.Format(time.RFC3339) + "'")
			times = slices.Delete(times, at, at+1)
		} else {
			s.run("INSERT INTO moments VALUES ('" + t.Format(time.RFC3339) + "')")
			times = slices.Insert(times, at, t)
		}
	}
	for from := first; from.Before(first.AddDate(0, 4, 0)); from = from.Add(41 * time.Hour) {
		s.run(fmt.Sprintf("INSERT INTO instants SELECT at FROM moments WHERE at >= '%[1]s' AND at < TIMESTAMPTZ '%[1]s' + INTERVAL '41 hours' ORDER BY at", from.Format(time.RFC3339)))
	}
	s.run("INSERT INTO instants VALUES ('2024-01-01Z')")
	for relation, months := range queries {
		s.await("SELECT count(*) FROM "+relation+" WHERE at < '2024-01-01Z'", fmt.Sprint(len(times)))
		s.expect("SELECT n FROM "+relation+" WHERE at < '2024-01-01Z' ORDER BY at", frameSizes(times, months[0], months[1]))
	}
}
