package spatial

import (
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

var (
	points   = flag.Int("points", 100_000, "moving points of BenchmarkGeofence")
	polygons = flag.Int("polygons", 10_000, "polygons of BenchmarkGeofence")
)

// BenchmarkGeofence moves every point once in each iteration, and waits until the view has the new zones of all points. The zones are 16-sided polygons
// that cover about half of an area of 10 by 10 degrees. With mixed sizes, their radii differ by a factor of up to 64.
func BenchmarkGeofence(b *testing.B) {
	const join = "SELECT t.id, z.id AS zone FROM trucks t %s zones %s z ON ST_Contains(z.area, ST_Point(t.lon, t.lat))"
	for _, c := range []struct {
		name, trucks, view string
		mixed              bool
	}{
		{"table", "TABLE trucks (id bigint PRIMARY KEY", fmt.Sprintf(join, "JOIN", ""), false},
		{"mixed_sizes", "TABLE trucks (id bigint PRIMARY KEY", fmt.Sprintf(join, "JOIN", ""), true},
		{"left", "TABLE trucks (id bigint PRIMARY KEY", fmt.Sprintf(join, "LEFT JOIN", ""), false},
		{"stream", "STREAM trucks (id bigint", fmt.Sprintf(join, "JOIN", "FOR SYSTEM_TIME AS OF t._time AS"), false},
	} {
		b.Run(c.name, func(b *testing.B) {
			r := rand.New(rand.NewPCG(1, 4))
			node := process.Start(b)
			db := connect(b, node.URL())
			db.rows("CREATE TABLE zones (id bigint PRIMARY KEY, area geometry); CREATE " + c.trucks + ", lon float8, lat float8)")
			db.rows("CREATE MATERIALIZED VIEW inside AS " + c.view)
			gRPC, err := client.Dial(b.Context(), []string{node.GRPC})
			if err != nil {
				b.Fatal(err)
			}
			defer gRPC.Close()
			send(b, gRPC, "zones", *polygons, func(dst []byte, id int) []byte { return appendZone(dst, r, id, c.mixed) })
			move := func() {
				send(b, gRPC, "trucks", *points, func(dst []byte, id int) []byte {
					return fmt.Appendf(dst, `{"id":%d,"lon":%.6f,"lat":%.6f}`, id, 10*r.Float64(), 40+10*r.Float64())
				})
				// The client reads its own writes, so this waits for the view.
				if _, err := gRPC.Exec(b.Context(), "SELECT id FROM inside LIMIT 1"); err != nil {
					b.Fatal(err)
				}
			}
			move()
			cpu := cpuSeconds(b, node)
			for b.Loop() {
				move()
			}
			moved := float64(b.N * *points)
			b.ReportMetric(moved/b.Elapsed().Seconds(), "points/s")
			b.ReportMetric(moved/(cpuSeconds(b, node)-cpu), "points/cpu-s")
			// Had the view lagged behind, it would differ from the tables now.
			const count = "SELECT count(zone) FROM "
			if strings.HasPrefix(c.trucks, "TABLE") {
				db.expect(count+"inside", db.answer(count+"("+c.view+") joined"))
			}
		})
	}
}

// appendZone appends the record of a polygon.
func appendZone(dst []byte, r *rand.Rand, id int, mixed bool) []byte {
	x, y, radius := 10*r.Float64(), 40+10*r.Float64(), 4/math.Sqrt(float64(*polygons))
	if mixed {
		radius *= []float64{1.0 / 16, 1.0 / 4, 1, 4}[min(id%31/10, 3)]
	}
	var ring []string
	for i := range 17 {
		sin, cos := math.Sincos(float64(i%16) * math.Pi / 8)
		ring = append(ring, fmt.Sprintf("%.6f %.6f", x+radius*cos, y+radius*sin))
	}
	return fmt.Appendf(dst, `{"id":%d,"area":"POLYGON((%s))"}`, id, strings.Join(ring, ","))
}

// send appends n records and waits until they are acknowledged.
func send(b *testing.B, c *client.Client, relation string, n int, record func(dst []byte, id int) []byte) {
	producer, err := c.Producer(b.Context(), relation)
	if err != nil {
		b.Fatal(err)
	}
	for id := range n {
		if err := producer.Send(b.Context(), nil, record(nil, id), nil); err != nil {
			b.Fatal(err)
		}
	}
	if err := producer.Close(b.Context()); err != nil {
		b.Fatal(err)
	}
}

// cpuSeconds returns the CPU time that the node has used.
func cpuSeconds(b *testing.B, node *process.Node) (seconds float64) {
	response, err := http.Get("http://" + node.HTTP + "/metrics")
	if err != nil {
		b.Fatal(err)
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	if err != nil {
		b.Fatal(err)
	}
	_, value, _ := strings.Cut(string(metrics), "\nprocess_cpu_seconds_total ")
	if _, err := fmt.Sscan(value, &seconds); err != nil {
		b.Fatal(err)
	}
	return seconds
}
