package simulation

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/test/faults/simulation/machine"
)

// world is one run: the cluster, its clients, the external systems and the model. One goroutine, the driver, runs the steps and owns the model.
type world struct {
	*model
	settings Step
	dir      string // for data directories and backups
	began    time.Time
	trace    io.Writer
	ended    chan<- Outcome

	network  *machine.Network
	clients  *machine.Process
	members  []*member // the first machines, to which clients connect
	added    []*member // the machines that have joined since
	external *external

	lastID  atomic.Int64 // ids are never reused, not even after a restore
	minTick atomic.Int64 // includes every write that the model contains

	step        Step
	position    atomic.Int64 // the number of steps that were started
	jobCanceled bool         // the fault may have canceled a job
	earlierJobs []string     // the IDs of the jobs that existed when the fault was scheduled
	disturbed   bool         // the step's fault was scheduled

	verified    Verifications // set by the last check
	costs       []Cost        // see measureScale
	subscribers map[string]*subscriber
	kafka       kafkaClient
	backups     map[string]*snapshot
	lost        [][2]int64 // the ranges of ids that restores have discarded: after the first, up to the second
}

// Outcome is the result of a run.
type Outcome struct {
	Check     string // the name of the check that failed; empty: none did
	Detail    string
	Steps     int // that were started
	Simulated time.Duration
	Verified  Verifications
	Costs     []Cost
}

// Run runs a workload and writes its trace. It must be called in a testing/synctest bubble. The nodes are still running when it returns, and
// libraries keep channels of the bubble in global pools, so the process must exit then. Files are created in dir.
func Run(workload Workload, dir string, trace io.Writer) Outcome {
	ended := make(chan Outcome, 1)
	w := &world{
		model: &model{partitions: max(workload.Cluster.number("partitions"), 1)}, settings: workload.Cluster, dir: dir, began: time.Now(), trace: trace, ended: ended,
		network:     machine.NewNetwork(uint64(workload.Cluster.number("seed")), workload.Cluster.duration("latency")),
		subscribers: map[string]*subscriber{}, backups: map[string]*snapshot{},
	}
	w.clients, w.external, w.kafka.w = w.network.Start(clientIP), newExternal(), w
	go func() {
		w.bootstrap()
		if views := w.settings.number("views"); views > 0 {
			w.measureScale(views)
			w.end("", "")
		}
		for _, s := range workload.Steps {
			w.logf("step %d: %v", w.position.Add(1), s)
			w.perform(s)
		}
		w.logf("final checks")
		w.step = Step{}
		w.settle()
		w.finishUpgrade()
		w.checkAll()
		w.checkHealth()
		w.awaitRedundancy()
		w.verifyAll()
		w.end("", "")
	}()
	return <-ended
}

// skipped is the panic with which world.skip abandons a step.
type skipped struct{}

func (w *world) perform(s Step) {
	w.step, w.disturbed, w.jobCanceled = s, false, false
	finishWriter := w.startWriter(s)
	defer func() {
		if r := recover(); r == (skipped{}) {
			w.logf("  skipped")
		} else if r != nil {
			panic(r)
		}
		finishWriter()
		w.syncSubscribers()
	}()
	findOperation(s.Op).run(w, s)
}

// skipIf abandons the current step if it does not apply.
func (w *world) skipIf(condition bool) {
	if condition {
		panic(skipped{})
	}
}

// arg returns the object that an argument of the step names, and skips the step if it does not exist.
func (w *world) arg(name string) *object {
	o := w.find(w.step.text(name))
	w.skipIf(o == nil)
	return o
}

// fresh returns the object that the step creates. The caller adds it to the model once it exists.
func (w *world) fresh(uses ...*object) *object {
	handle := w.step.text("new")
	o := &object{handle: handle, kind: kindOf(handle), name: handle, how: w.step.text("how")}
	for _, u := range uses {
		o.uses = append(o.uses, u.handle)
	}
	return o
}

// newRows returns rows with unused ids for a table or stream.
func (w *world) newRows(o *object, n int) (rows []row) {
	for range max(n, 1) {
		id := w.lastID.Add(1)
		rng := rand.New(rand.NewPCG(uint64(id), 1))
		r := row{id, rng.Int64N(int64(cmp.Or(w.settings.number("keys"), 4))), rng.Int64N(100)}
		if o.widened {
			r.v += 5_000_000_000
		}
		rows = append(rows, r)
	}
	return rows
}

// logf adds a line to the trace.
func (w *world) logf(format string, args ...any) {
	fmt.Fprintf(w.trace, "%9.4f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

// fail ends the run because a check has failed. Any goroutine may call it, and it does not return.
func (w *world) fail(check, format string, args ...any) {
	detail := fmt.Sprintf(format, args...)
	w.logf("FAILED %s: %s", check, detail)
	if check == "availability" { // the stacks show what the cluster is waiting for
		DumpGoroutines(w.trace)
	}
	w.end(check, detail)
}

func (w *world) end(check, detail string) {
	w.ended <- Outcome{Check: check, Detail: detail, Steps: int(w.position.Load()), Simulated: time.Since(w.began), Verified: w.verified, Costs: w.costs}
	select {}
}

// must fails the run for an error of the simulation itself.
func (w *world) must(err error) {
	if err != nil {
		w.fail("simulation", "%v", err)
	}
}

// patience is how long the cluster may take for anything. Faults heal much earlier.
const patience = 3 * time.Minute

// eventually repeats a check until it returns no complaint.
func (w *world) eventually(check string, complaint func() string) {
	for end, pause := time.Now().Add(patience), 20*time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		text := complaint()
		if text == "" {
			return
		}
		if time.Now().After(end) {
			w.fail(check, "after %v: %s", patience, text)
		}
		time.Sleep(pause)
	}
}

// DumpGoroutines writes the stacks of all goroutines.
func DumpGoroutines(to io.Writer) {
	stacks := make([]byte, 64<<20)
	if _, err := to.Write(stacks[:runtime.Stack(stacks, true)]); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}
