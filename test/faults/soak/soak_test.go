package soak

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

var (
	duration = flag.Duration("duration", 0, "how long to run, including the warm-up; 0: only check that the test works")
	warmUp   = flag.Duration("warmup", 0, "how long growth is ignored; 0: a third of the duration")
	kill     = flag.Duration("kill", 0, "kill the second or third node this often; 0: never")
	rate     = flag.Int("rate", 5, "batches of 20 records per second")
)

// samples is how often each series is measured after the warm-up.
const samples = 60

// ceilings are for series that fill a fixed allowance too slowly for this load. They fail above the ceiling instead of by growth.
var ceilings = map[string]float64{
	// A snapshot is due after 2,048 entries, and keeps 1,024.
	"keys: log/raft": 4096, "bytes: log/raft": 4096 << 10,
	// Raft's first snapshot, whose size is that of the catalog, appears late.
	"bytes: log/other": 1 << 20,
	// The state cache evicts after a flush, so it can briefly exceed its budget.
	cachePrefix + "state": 110, cachePrefix + "decoded": 100, cachePrefix + "backlog": 100,
}

// retained reports whether a series has a fixed retention that is longer than any run, and returns it.
func retained(name string) (retention string, ok bool) {
	return "30 days", strings.HasSuffix(name, "/_alert_history")
}

// perKill returns how much a series may grow with each kill. A log keeps the start of each term, and that index entry, for as long as
// it has an older batch. The writers of a restarted node are new producers, which are remembered for 7 days with their last index entries.
func perKill(name string) float64 {
	unit, prefix, _ := strings.Cut(name, ": ")
	keys := 0.0
	switch {
	case prefix == "log/epochs", strings.HasPrefix(prefix, "log/producers/"):
		keys = 10
	case name == "metric series": // failed statements have a histogram for each error code
		keys = 20
	case strings.HasPrefix(prefix, "log/index"):
		keys = 50
	}
	if unit == "bytes" {
		return 200 * keys
	}
	return keys
}

// soak is one run.
type soak struct {
	t      *testing.T
	nodes  []*process.Node
	began  time.Time
	series []map[string]*series // by node
	times  [][]time.Duration    // of each node's samples
	kills  int
}

func TestSoak(t *testing.T) {
	if *duration == 0 {
		testsize.Slow(t)
	}
	s := &soak{t: t, nodes: startCluster(t)}
	for range s.nodes {
		s.series, s.times = append(s.series, map[string]*series{}), append(s.times, nil)
	}
	l := newLoad(t, s.nodes[0])
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { l.run(ctx) })
	defer running.Wait()
	defer stop()
	process.Eventually(t, l.works)
	s.began = time.Now()
	if *duration == 0 {
		s.sample()
		if len(s.series[0]["keys: log/batches/events"].values) != 1 {
			t.Error("the batches of a stream were not counted")
		}
		return
	}
	s.observe()
	stop()
	for _, a := range l.activities {
		fmt.Printf("%s: %d steps, %d failed %v\n", a.name, a.done.Load(), a.failed.Load(), describeError(a.lastError.Load()))
		// A flat line means nothing if the load has stopped.
		if a.done.Load() < 2*a.failed.Load() || a.done.Load() < int64(*duration/a.every/10) {
			t.Errorf("too few steps of %q succeeded", a.name)
		}
	}
	s.report()
}

func describeError(lastError any) string {
	if lastError == nil {
		return ""
	}
	return fmt.Sprintf("(last: %.200s)", lastError)
}

// works returns an error until each part of the load has had an effect.
func (l *load) works() error {
	for _, a := range l.activities {
		if a.done.Load() == 0 {
			return fmt.Errorf("no step of %q has succeeded: %v", a.name, a.lastError.Load())
		}
	}
	if l.notified.Load() == 0 || l.sunk.Load() == 0 {
		return fmt.Errorf("the webhook has received %d notifications and %d changes", l.notified.Load(), l.sunk.Load())
	}
	return nil
}

// observe takes the samples, and kills nodes between them.
func (s *soak) observe() {
	warm := *warmUp
	if warm == 0 {
		warm = *duration / 3
	}
	ticker := time.NewTicker((*duration - warm) / samples)
	defer ticker.Stop()
	for range ticker.C {
		elapsed := time.Since(s.began)
		if elapsed > *duration {
			return
		}
		if elapsed >= warm {
			s.sample()
		}
		if *kill > 0 && elapsed >= time.Duration(s.kills+1)**kill {
			n := s.nodes[1+s.kills%2]
			n.Kill()
			time.Sleep(5 * time.Second) // long enough for a failover
			n.Restart()
			s.kills++
		}
	}
}

func (s *soak) sample() {
	for i, n := range s.nodes {
		var values map[string]float64
		process.Eventually(s.t, func() (err error) {
			values, err = measure(s.t.Context(), n)
			return err
		})
		for name := range values {
			if s.series[i][name] == nil { // a prefix without keys is not reported
				s.series[i][name] = &series{values: make([]float64, len(s.times[i]))}
			}
		}
		s.times[i] = append(s.times[i], time.Since(s.began))
		for name, series := range s.series[i] {
			series.at, series.values = s.times[i], append(series.values, values[name])
		}
	}
}

// report prints each series for the node on which it has grown most, and fails the test for those that are not flat.
func (s *soak) report() {
	worst := map[string]int{}
	for i, all := range s.series {
		for name, series := range all {
			restarted := i > 0 && s.kills > 0 && !strings.Contains(name, ": log") && !strings.Contains(name, ": state")
			if before, ok := worst[name]; !restarted && (!ok || series.growth() > s.series[before][name].growth()) {
				worst[name] = i
			}
		}
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "series\tnode\tfirst\tlast\tmax\tslope per hour\tgrowth\tafter %d kills\n", s.kills)
	var failed []string
	for _, name := range slices.Sorted(maps.Keys(worst)) {
		series, verdict := s.series[worst[name]][name], "flat"
		highest, allowed := slices.Max(series.values), tolerance(name)+perKill(name)*float64(s.kills)
		retention, isRetained := retained(name)
		switch ceiling, bounded := ceilings[name]; {
		case isRetained:
			verdict = "kept for " + retention
		case bounded && highest <= ceiling:
			verdict = fmt.Sprintf("below its ceiling of %.0f", ceiling)
		case bounded || series.growth() > allowed:
			verdict, failed = "GROWS", append(failed, name)
		case series.growth() > tolerance(name):
			verdict = "grows only with each kill"
		}
		fmt.Fprintf(w, "%s\tn%d\t%.0f\t%.0f\t%.0f\t%+.0f\t%.0f\t%s\n", name, worst[name]+1,
			series.values[0], series.values[len(series.values)-1], highest, series.slope(), series.growth(), verdict)
	}
	w.Flush()
	if len(failed) > 0 {
		s.t.Errorf("these grow after the warm-up: %s", strings.Join(failed, "; "))
	}
}
