package soak

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// series is the measurements of one quantity after the warm-up.
type series struct {
	at     []time.Duration
	values []float64
}

// slope returns the least-squares slope, per hour.
func (s *series) slope() float64 {
	var n, x, y, xx, xy float64
	for i, v := range s.values {
		h := s.at[i].Hours()
		n, x, y, xx, xy = n+1, x+h, y+v, xx+h*h, xy+h*v
	}
	if n < 2 {
		return 0
	}
	return (n*xy - x*y) / (n*xx - x*x)
}

// growth returns by how much the series has certainly grown. Retention, compaction and garbage collection make most series a
// sawtooth, whose fitted slope is rarely zero. A series has grown only if its whole last third is above its whole first third.
func (s *series) growth() float64 {
	third := len(s.values) / 3
	if third == 0 {
		return 0
	}
	return max(slices.Min(s.values[len(s.values)-third:])-slices.Max(s.values[:third]), 0)
}

// tolerances are the amounts by which series may grow, by the beginning of their names. They do not depend on the duration, so a
// longer run detects a slower leak.
var tolerances = []struct {
	prefix string
	amount float64
}{
	{"keys: ", 10},
	{"bytes: ", 4 << 10},
	{"goroutines", 5},
	{"open files", 5},
	{"metric series", 20}, // counters by reason appear with the first error of each kind
	{"memory: heap", 2 << 20},
	{"memory: resident", 32 << 20}, // the stores' caches and memtables fill slowly at this load
	{"disk: ", 16 << 20},           // the stores reclaim space when they flush a memtable
}

func tolerance(name string) float64 {
	for _, t := range tolerances {
		if strings.HasPrefix(name, t.prefix) {
			return t.amount
		}
	}
	return 0
}

func TestGrowth(t *testing.T) {
	for _, c := range []struct {
		name  string
		value func(i int) int
		grows bool
	}{
		{"constant", func(int) int { return 7 }, false},
		{"sawtooth", func(i int) int { return i % 17 }, false},
		{"line", func(i int) int { return i }, true},
		{"rising sawtooth", func(i int) int { return i%17 + i }, true},
	} {
		var s series
		for i := range 60 {
			s.at, s.values = append(s.at, time.Duration(i)*time.Minute), append(s.values, float64(c.value(i)))
		}
		if (s.growth() > 0) != c.grows || c.grows && (s.slope() < 50 || s.slope() > 70) {
			t.Errorf("%s: growth %v, slope %v", c.name, s.growth(), s.slope())
		}
	}
}
