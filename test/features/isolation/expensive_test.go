package isolation

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

var (
	duration = flag.Duration("duration", 0, "how long TestExpensiveWorkloads generates workloads; 0: only a few")
	seed     = flag.Uint64("seed", 1, "the seed of its first workload; the following ones count up")
	memory   = flag.Int64("memory", 256, "the --memory of its node, in MiB")
)

// workloadPatience is how long a generated workload may run before it is dropped or canceled.
const workloadPatience = 3 * time.Second

// TestExpensiveWorkloads runs generated views and queries, which may fail in any way but one: the node must stay within its memory.
func TestExpensiveWorkloads(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	n := process.Start(t, "--memory", fmt.Sprint(*memory, "MiB"), "--pprof")
	n.SQL("%s", functions)
	var highest int64
	count, outcomes := uint64(0), map[string]int{}
	for began := time.Now(); count == 0 || *duration == 0 && count < 3 || time.Since(began) < *duration; count++ {
		w := generate(*seed + count)
		watch := watchMemory(t, n, sampling)
		for _, outcome := range w.run(t, n) {
			outcomes[outcome]++
		}
		peak := watch.end(*memory<<20, fmt.Sprintf("the workload of -seed %d:\n%v", *seed+count, w))
		if peak > highest {
			highest = peak
			t.Logf("seed %d: %d MiB", w.seed, peak>>20)
		}
		if peak > *memory<<20+margin {
			n.Restart() // so that the next workload is not blamed
		}
	}
	t.Logf("%d workloads from seed %d with --memory %d MiB: %v; the highest peak was %d MiB", count, *seed, *memory, outcomes, highest>>20)
}

// workload is some statements that run at the same time over the same rows.
type workload struct {
	seed              uint64
	rows, width, keys int
	backfill          bool // the views are created after the rows have been inserted
	recipes           []recipe
	inputs            []string
}

func generate(seed uint64) *workload {
	r := rand.New(rand.NewPCG(seed, 55))
	pick := func(values ...int) int { return values[r.IntN(len(values))] }
	w := &workload{seed: seed, width: pick(1, 2, 30, 1000, 30_000), backfill: r.IntN(2) == 0}
	w.rows = min(pick(100, 3000, 30_000, 100_000), 600_000/w.width)
	w.keys = pick(1, 8, 1000, w.rows)
	for range pick(1, 1, 2, 4) {
		from := recipes
		if r.IntN(2) == 0 {
			from = explosive
		}
		one := from[r.IntN(len(from))]
		one.adHoc = one.adHoc || !one.alert && one.options == "" && r.IntN(3) == 0
		input := "ev"
		if fan, repeat := pick(1, 1, 30, 1000), pick(1, 1, 20, 500); fan > 1 || repeat > 1 {
			input = fmt.Sprintf("(SELECT id * %[1]d + g AS id, k, g || repeat(pad, %[2]d) AS pad, at FROM ev, generate_series(1, %[1]d) g)", fan, min(repeat, 400_000/w.width))
		}
		w.recipes, w.inputs = append(w.recipes, one), append(w.inputs, input)
	}
	return w
}

func (w *workload) String() string {
	lines := []string{fmt.Sprintf("%d rows of %d bytes with %d keys, backfill %v", w.rows, 32*w.width, w.keys, w.backfill)}
	for i := range w.recipes {
		lines = append(lines, w.statement(i))
	}
	return strings.Join(lines, "\n")
}

func (w *workload) statement(i int) string {
	return w.recipes[i].statement(fmt.Sprint("v", i), w.inputs[i])
}

// run returns how each statement has ended.
func (w *workload) run(t *testing.T, n *process.Node) (outcomes []string) {
	n.SQL("%s", tables)
	create := func() {
		for i, r := range w.recipes {
			if !r.adHoc {
				n.SQL("%s", w.statement(i))
			}
		}
	}
	if !w.backfill {
		create()
	}
	rows := fmt.Sprintf("g, g %% %d, repeat(md5(g::text), %d)", w.keys, w.width)
	n.SQL("INSERT INTO dim SELECT %s FROM generate_series(1, %d) g", rows, min(w.rows, 1+20_000/w.width))
	for from, step := 1, max(1, 4<<20/(32*w.width+100)); from <= w.rows; from += step {
		// It may be the largest consumer, or be rejected while the queries of the previous workload end.
		_, _ = n.Try(fmt.Sprintf("INSERT INTO ev SELECT %s, now() + g * INTERVAL '1 ms' FROM generate_series(%d, %d) g", rows, from, min(w.rows, from+step-1)))
	}
	if w.backfill {
		create()
	}
	n.SQL("INSERT INTO ev SELECT 0, g, '', now() + INTERVAL '1 hour' FROM generate_series(1, 64) g") // closes the windows
	var ended []<-chan error
	for i, r := range w.recipes {
		query := fmt.Sprint("SELECT count(*) FROM v", i)
		if r.adHoc {
			query = w.statement(i)
		}
		c := connect(t, n.URL())
		defer c.Conn().Close()
		ended = append(ended, c.start(fmt.Sprintf("SET statement_timeout = %d; %s", workloadPatience.Milliseconds(), query)))
	}
	for i, e := range ended {
		outcomes = append(outcomes, outcomeOf(t, <-e, fmt.Sprintf("statement %d of -seed %d:\n%v", i, w.seed, w)))
	}
	for i, r := range slices.Backward(w.recipes) {
		if !r.adHoc {
			n.SQL("DROP %s v%d", r.keyword(), i)
		}
	}
	n.SQL("DROP STREAM ev; DROP TABLE dim")
	return outcomes
}

func outcomeOf(t *testing.T, err error, statement string) string {
	if err == nil {
		return "finished"
	}
	for text, outcome := range map[string]string{"is paused": "paused", "53200": "rejected", "54000": "rejected", "57014": "timed out", "0A000": "unsupported",
		"max_staleness": "lagging", "is still backfilling": "lagging"} {
		if strings.Contains(err.Error(), text) && (text == "is paused" || !strings.Contains(err.Error(), "is paused")) {
			return outcome
		}
	}
	t.Errorf("%s: %v", statement, err)
	return "failed"
}
