package main

// The state benchmark changes random rows of a result that is ten times as large as the memory for it: Millrace's --memory, and
// Flink's managed memory, from which RocksDB takes its caches. Neither limit includes the page cache. Each system loads the state
// once, and then they take turns with rounds of changes. A round ends when its result is visible, which in Flink needs a checkpoint.
// Its CPU time also includes the compactions that follow.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/record"
)

const (
	stateRows    = 10 * memoryBudget / memoryText
	stateChanges = 200_000 // in each round
	stateTimeout = 30 * time.Minute
)

// stateWorkload returns events without values, which would need gigabytes of memory. stateLoad.send generates them.
func stateWorkload(rounds int) *workload {
	const query = "SELECT id, count(*) AS n, max(txt) AS txt FROM texts GROUP BY id"
	w := &workload{name: "state", warm: stateRows, setup: "CREATE STREAM texts (id BIGINT, txt TEXT);", query: query, flinkQuery: query}
	w.key, w.inputs = "id", []pipelineInput{{"texts", record.Schema{{Name: "id", Type: record.BigInt}, {Name: "txt", Type: record.Text}}}}
	for i := range uint64(stateRows + rounds*stateChanges) {
		id := i
		if i >= stateRows {
			id = mixed(i) % stateRows
		}
		w.events = append(w.events, newEvent(0, strconv.AppendUint(nil, id, 10), nil))
	}
	return w
}

// stateLoad is one system with the state workload.
type stateLoad struct {
	pipelineRuns
	w        *workload
	servers  *pipelineServers
	job      pipelineJob
	producer *eventProducer
}

// send produces a range of events, and waits for their result and for the work that follows. It returns the time until the result.
func (l *stateLoad) send(ctx context.Context, from, to int) (time.Duration, error) {
	begin := time.Now()
	var text []byte
	for i, e := range l.w.events[from:to] {
		text = memoryTextOf(text, leftSide, int64(from+i))
		e.value = slices.Concat([]byte(`{"id":`), e.key, []byte(`,"txt":"`), text, []byte(`"}`))
		l.producer.produce(ctx, e)
	}
	if err := l.producer.flush(ctx); err != nil {
		return 0, err
	}
	if err := l.job.await(ctx, to); err != nil {
		return 0, err
	}
	took := time.Since(begin)
	fmt.Fprintf(os.Stderr, "%d events on %s: %.1f s\n", to-from, l.servers.name, took.Seconds())
	return took, l.job.finish(ctx)
}

func (p *pipeline) stateTable() error {
	p.extra, p.managedMemory = []string{"--memory", fmt.Sprint(memoryBudget)}, memoryBudget
	stop, err := p.startSystems()
	defer stop()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(p.ctx, stateTimeout)
	defer cancel()
	w, loads := stateWorkload(p.runs), make([]*stateLoad, len(p.systems))
	for i, s := range p.systems {
		l := &stateLoad{w: w, servers: s.servers()}
		if l.job, err = s.start(ctx, w); err != nil {
			return err
		}
		if l.producer, err = newEventProducer(l.servers.bootstrap, p.codec, l.job, w, kgo.ProducerLinger(5*time.Millisecond)); err != nil {
			return err
		}
		defer l.producer.Close()
		if _, err := l.send(ctx, 0, w.warm); err != nil {
			return err
		}
		loads[i] = l
	}
	// All systems have loaded their state, so the rounds can alternate.
	profiled := p.x.profile(ctx, p.systems[0].(*ownPipeline).nodes, w.name)
	for from := w.warm; from < len(w.events); from += stateChanges {
		for _, l := range loads {
			cpu := l.servers.cpu()
			took, err := l.send(ctx, from, from+stateChanges)
			if err != nil {
				return errors.Join(err, profiled())
			}
			l.perSecond, l.perCPUSecond = append(l.perSecond, stateChanges/took.Seconds()), append(l.perCPUSecond, stateChanges/(l.servers.cpu()-cpu))
		}
	}
	return errors.Join(profiled(), p.reportState(ctx, loads))
}

// reportState checks each system's result and prints its measurements.
func (p *pipeline) reportState(ctx context.Context, loads []*stateLoad) error {
	want := digest{rows: stateRows, sums: map[string]float64{"n": float64(len(loads[0].w.events)), "txt": stateRows * memoryText}}
	printHeader("state of ten times the memory", "changes/s", "changes per CPU second", "peak MB")
	for _, l := range loads {
		printRow(l.servers.name, l.perSecond.String(), l.perCPUSecond.String(), number(l.servers.peakMB()))
		got, err := l.job.digest(ctx)
		if err != nil {
			return err
		}
		if err := want.equal(got, nil); err != nil {
			return fmt.Errorf("the result of %s is wrong: %w", l.servers.name, err)
		}
		at := map[string]any{"system": l.servers.name, "keys": stateRows, "per_s": l.perSecond, "per_cpu_s": l.perCPUSecond}
		if err := p.write(row{"pipeline_state_changes", l.perSecond.median(), "records/s", at}); err != nil {
			return err
		}
	}
	return nil
}
