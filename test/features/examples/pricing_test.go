package examples

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/examples"
)

type zone struct {
	name    string
	cents   int
	corners [][2]float64 // counterclockwise and closed
}

// contains relies on the zones being convex.
func (z zone) contains(lon, lat float64) bool {
	for i, b := range z.corners[1:] {
		if a := z.corners[i]; (b[0]-a[0])*(lat-a[1]) <= (b[1]-a[1])*(lon-a[0]) {
			return false
		}
	}
	return true
}

func readZones(t *testing.T) (zones []zone) {
	schema, err := examples.Files.ReadFile("pricing/schema.sql")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`\('([\w ]+)', +(\d+)\.(\d\d), .*POLYGON\(\((.*?)\)\)`).FindAllStringSubmatch(string(schema), -1) {
		z := zone{name: m[1]}
		z.cents, _ = strconv.Atoi(m[2] + m[3]) // the pattern admits only digits
		for text := range strings.SplitSeq(m[4], ",") {
			var corner [2]float64
			if _, err := fmt.Sscan(text, &corner[0], &corner[1]); err != nil {
				t.Fatal(err)
			}
			z.corners = append(z.corners, corner)
		}
		zones = append(zones, z)
	}
	return zones
}

func TestPricing(t *testing.T) {
	t.Parallel()
	r := start(t, "pricing", "1s")
	type place struct {
		Driver   string
		Lon, Lat float64
		Free     bool
		At       time.Time
	}
	zones, requests := readZones(t), decode[place](r, "ride_requests")
	var free []place
	for _, positions := range groupBy(decode[place](r, "driver_positions"), func(p place) string { return p.Driver }) {
		if last := positions[len(positions)-1]; last.Free {
			free = append(free, last)
		}
	}
	r.expectAt(func(now time.Time) (prices []row) {
		for _, z := range zones {
			demand := len(filter(requests, func(p place) bool { return now.Sub(p.At) < 2*time.Minute && z.contains(p.Lon, p.Lat) }))
			supply := len(filter(free, func(p place) bool { return z.contains(p.Lon, p.Lat) }))
			tenths := min(30, max(10, (10*demand+2*max(supply, 1))/(4*max(supply, 1))))
			prices = append(prices, row{z.name, demand, supply, float64(tenths) / 10, float64(z.cents*tenths) / 1000})
		}
		return prices
	}, "SELECT * FROM prices")
	r.query(readmeStatement(t, "pricing"))
	r.expect([]row{{20}}, "SELECT fare / surge FROM prices WHERE zone = 'Airport'")
	r.expectHealthy()
}

func TestSystemPricingConsumer(t *testing.T) {
	r := startConsumerExample(t, "pricing")
	// A new zone has no drivers, so six requests are 1.5 times the four that need no surge.
	r.query("INSERT INTO zones VALUES ('Island', 5, ST_GeomFromText('POLYGON((11 50, 12 50, 12 51, 11 50))'))")
	r.query("INSERT INTO ride_requests SELECT i, 11.9, 50.1, now() FROM generate_series(1, 6) i")
	r.expect([]row{{6}}, "SELECT requests FROM prices WHERE zone = 'Island'")
	for point, want := range map[string]string{"11.5 50.2": "Island: 7.50 (multiplier 1.5)", "11.5 50.8": "11.5 50.8 is outside all zones"} {
		if got := r.consume(strings.Fields(point)...)(); got != want {
			t.Errorf("quote.py %s printed %q, want %q", point, got, want)
		}
	}
}
