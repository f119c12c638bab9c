package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime/metrics"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Each workload runs in a process of its own, which is this test binary. The process reads the workload from its standard input, and writes
// the trace and then the outcome to its standard output.

const (
	directoryVariable = "MILLRACE_SIMULATION_DIR"     // the directory for a run's files; set only in such a process
	profileVariable   = "MILLRACE_SIMULATION_PROFILE" // a file for the CPU profile of a run
	outcomeMark       = "\noutcome: "
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(directoryVariable); dir != "" {
		testing.Main(func(_, _ string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "Workload", F: func(t *testing.T) { runChild(t, dir) }}}, nil, nil)
	}
	m.Run()
}

func runChild(t *testing.T, dir string) {
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		t.Fatal(err)
	}
	workload, err := Parse(string(text))
	if err != nil {
		t.Fatal(err)
	}
	if name := os.Getenv(profileVariable); name != "" {
		file, err := os.Create(name)
		if err == nil {
			err = pprof.StartCPUProfile(file)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var seconds atomic.Int64
	ended := make(chan Outcome) // outside the bubble, so a goroutine that waits for it stops the clock
	go func() {
		outcome := watch(ended, &seconds, busyLimit*max(1, workload.Cluster.number("views")/50))
		pprof.StopCPUProfile()
		encoded, _ := json.Marshal(outcome) // has only strings and numbers
		fmt.Printf("%s%s\n", outcomeMark, encoded)
		os.Exit(0)
	}()
	synctest.Test(t, func(*testing.T) {
		go func() {
			for range time.Tick(time.Second) {
				seconds.Add(1)
			}
		}()
		ended <- Run(workload, dir, os.Stdout)
		<-ended
	})
}

// The simulated clock advances only while every goroutine waits for a channel or a timer. These are the real seconds for which it may stand
// still while goroutines run, and while none can run. The latter means that the holder of a mutex waits for the network or a timer.
const busyLimit, blockedLimit = 90, 3

// watch returns the outcome of the run, or reports a stall of its clock. A large cluster needs a higher busyLimit.
func watch(ended <-chan Outcome, seconds *atomic.Int64, busyLimit int) Outcome {
	active := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}, {Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/not-in-go:goroutines"}}
	for last, busy, blocked := int64(-1), 0, 0; ; last = seconds.Load() {
		select {
		case outcome := <-ended:
			return outcome
		case <-time.After(time.Second):
		}
		metrics.Read(active)
		switch others := active[0].Value.Uint64() + active[1].Value.Uint64() + active[2].Value.Uint64() - 1; {
		case last != seconds.Load():
			busy, blocked = 0, 0
		case others > 0:
			busy, blocked = busy+1, 0
		default:
			blocked++
		}
		if busy == busyLimit || blocked == blockedLimit {
			var stacks strings.Builder
			DumpGoroutines(io.MultiWriter(os.Stdout, &stacks))
			return Outcome{Check: "stall", Detail: fmt.Sprintf("the simulated clock stands still at %d s, and %v wait for a mutex; the trace ends with the goroutines",
				last, mutexWaiters(stacks.String()))}
		}
	}
}

// mutexWaiters returns, for each goroutine of a dump that waits for a mutex, its innermost function outside the standard library.
func mutexWaiters(stacks string) (functions []string) {
	for _, match := range regexp.MustCompile(`\[sync\.(?:RW)?Mutex.*\n(?:.+\n)*?\w+\.[\w.]+/(\S+)\(`).FindAllStringSubmatch(stacks, 10) {
		functions = append(functions, match[1])
	}
	return functions
}

// run is a finished run of a workload.
type run struct {
	Outcome
	workload Workload
	trace    []byte
}

func (r run) String() string {
	return fmt.Sprintf("check %q failed at step %d: %s", r.Check, r.Steps, r.Detail)
}

// runIn runs a workload in a new process of a test binary. A run that ctx ends has no failed check.
func runIn(ctx context.Context, binary string, w Workload, env ...string) run {
	r := run{workload: w}
	dir, err := os.MkdirTemp("", "millrace-simulation-")
	if err != nil {
		r.Check, r.Detail = "simulation", err.Error()
		return r
	}
	defer os.RemoveAll(dir)
	cmd := exec.CommandContext(ctx, binary)
	// One thread is the fastest, because the goroutines of a cluster mostly wake each other. Other cores run other workloads.
	cmd.Env = append(append([]string{"GOMAXPROCS=1", "GOGC=400", directoryVariable + "=" + dir}, os.Environ()...), env...)
	cmd.Stdin = strings.NewReader(w.String())
	r.trace, err = cmd.CombinedOutput()
	if _, encoded, found := bytes.Cut(r.trace, []byte(outcomeMark)); found {
		err = json.NewDecoder(bytes.NewReader(encoded)).Decode(&r.Outcome)
	}
	if err != nil && ctx.Err() == nil {
		r.Check, r.Detail, r.Steps = "crash", err.Error(), len(w.Steps)
		for line := range strings.Lines(string(r.trace)) {
			if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
				r.Detail = strings.TrimSpace(line)
				break
			}
		}
	}
	return r
}

func readWorkload(t *testing.T, file string) Workload {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	w, err := Parse(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return w
}
