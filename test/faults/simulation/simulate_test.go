package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
)

var (
	duration     = flag.Duration("duration", 0, "how long TestSimulate starts new workloads")
	firstSeed    = flag.Uint64("seed", 0, "the first seed; 0: a random one")
	workloadFile = flag.String("workload", "", "a file with a workload to repeat instead of generated ones")
	workers      = flag.Int("workers", runtime.NumCPU(), "how many workloads run at once")
	shrinkFor    = flag.Duration("shrink", 5*time.Minute, "how long a failing workload is shrunk")
	keepGoing    = flag.Bool("keep-going", false, "continue after a failure")
	keepIn       = flag.String("keep", filepath.Join(os.TempDir(), "millrace-simulation"), "the directory for the workloads and traces of failures")
)

// TestSimulate is make simulate.
func TestSimulate(t *testing.T) {
	if *duration == 0 {
		t.Skip("run it with make simulate")
	}
	seed, generate := *firstSeed, Generate
	if seed == 0 {
		seed = 1 + rand.Uint64N(1e9)
	}
	if *workloadFile != "" {
		w := readWorkload(t, *workloadFile)
		generate = func(uint64) Workload { return w }
	}
	fmt.Printf("simulating for %v on %d cores, from seed %d\n", *duration, *workers, seed)

	var (
		mu          sync.Mutex
		running     sync.WaitGroup
		failed      = map[uint64]run{}
		runs, steps int
		simulated   time.Duration
		verified    Verifications
	)
	began := time.Now()
	for range *workers {
		running.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for first := true; (first || time.Since(began) < *duration) && (len(failed) == 0 || *keepGoing); first = false {
				mine := seed
				seed++
				mu.Unlock()
				start := time.Now()
				r := runIn(t.Context(), os.Args[0], generate(mine))
				mu.Lock()
				runs, steps, simulated = runs+1, steps+r.Steps, simulated+r.Simulated
				verified.Rows, verified.Replicas = verified.Rows+r.Verified.Rows, verified.Replicas+r.Verified.Replicas
				fmt.Printf("seed %d: %d steps, %v simulated in %v\n", mine, r.Steps, r.Simulated.Round(time.Second), time.Since(start).Round(100*time.Millisecond))
				if r.Check != "" {
					failed[mine] = r
					t.Errorf("seed %d: %v\n%s", mine, r, keep(fmt.Sprint(mine), r))
				}
			}
		})
	}
	running.Wait()
	fmt.Printf("%d workloads with %d steps, %d failed; %.1f simulated minutes, %.1f per minute\n",
		runs, steps, len(failed), simulated.Minutes(), simulated.Minutes()/time.Since(began).Minutes())
	fmt.Printf("views were verified at least %d times against their queries, and %d times between replicas\n", verified.Rows, verified.Replicas)

	ctx, cancel := context.WithTimeout(t.Context(), *shrinkFor)
	defer cancel()
	for seed, r := range failed {
		if small := shrinkRun(ctx, r); len(small.workload.Steps) < len(r.workload.Steps) {
			t.Errorf("seed %d, shrunk: %v\n%v%s", seed, small, small.workload, keep(fmt.Sprint(seed, "-shrunk"), small))
		}
	}
}

// shrinkRun returns the smallest run that it finds to fail the same check before ctx ends.
func shrinkRun(ctx context.Context, r run) run {
	w := r.workload
	if r.Steps > 0 {
		w.Steps = w.Steps[:r.Steps]
	}
	Shrink(w, *workers, func(candidates []Workload) int {
		if ctx.Err() != nil {
			return -1
		}
		runs := make([]run, len(candidates))
		var running sync.WaitGroup
		for i, c := range candidates {
			running.Go(func() { runs[i] = runIn(ctx, os.Args[0], c) })
		}
		running.Wait()
		i := slices.IndexFunc(runs, func(c run) bool { return c.Check == r.Check })
		if i >= 0 {
			r = runs[i]
		}
		return i
	})
	return r
}

// keep saves the workload and the trace of a run, and describes where they are.
func keep(name string, r run) string {
	base := filepath.Join(*keepIn, name)
	err := errors.Join(os.MkdirAll(*keepIn, 0o755),
		os.WriteFile(base+".workload", fmt.Appendf(nil, "# %q\n%v", r.String(), r.workload), 0o644), os.WriteFile(base+".trace", r.trace, 0o644))
	if err != nil {
		return "could not keep the run: " + err.Error()
	}
	return fmt.Sprintf("see %s.trace, and repeat it with make simulate WORKLOAD=%[1]s.workload", base)
}
