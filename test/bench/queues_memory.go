package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/retry"
)

// queueMemory compares backlogs. It restarts the node after loading, so that the buffers of the load do not count, and lets a worker finish some jobs.
func (b *bench) queueMemory() error {
	printHeader("backlog", "delayed", "live heap, MB", "resident, MB")
	for _, size := range [][2]int{{100_000, 0}, {10_000_000, 1_000_000}} {
		if err := b.backlogMemory(size[0], size[1]); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) backlogMemory(ready, delayed int) error {
	ctx, cancel := context.WithTimeout(b.ctx, pipelineTimeout)
	defer cancel()
	c, err := b.cluster(1, 1)
	if err != nil {
		return err
	}
	defer c.stop()
	if err := loadBacklog(ctx, c, ready, delayed); err != nil {
		return err
	}
	c.stop()
	p, err := b.spawn(c.procs[0].Cmd.Args[1:])
	if err != nil {
		return err
	}
	restarted := &nodes{procs: []*proc{p}}
	defer restarted.stop()

	var done atomic.Int64
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		stop(sqlQueue{shareQueue{name: "jobs"}, "postgres://admin@" + p.pg + "/millrace"}.work(working, 100, &done))
	}()
	for done.Load() < 50_000 {
		if retry.Pause(working, time.Millisecond) != nil {
			return context.Cause(working)
		}
	}
	stop(nil)
	rss := restarted.rss()
	heap, err := liveHeap(p)
	if err != nil {
		return err
	}
	printRow(fmt.Sprint(ready), fmt.Sprint(delayed), number(heap), number(rss))
	return b.write(row{"queue_heap", heap, "MB", map[string]any{"backlog": ready, "delayed": delayed, "rss_mb": rss}})
}

// loadBacklog spreads the delayed jobs evenly among the others, and their times over three months.
func loadBacklog(ctx context.Context, c *nodes, ready, delayed int) error {
	const ddl = "CREATE STREAM jobs (id BIGINT, at TIMESTAMPTZ) WITH (seal_after = 'never'); CREATE QUEUE jobs_queue ON jobs WITH (deliver_at = 'at')"
	if _, err := c.client.Exec(ctx, ddl); err != nil {
		return err
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.procs[0].kafka), kgo.DefaultProduceTopic("jobs"))
	if err != nil {
		return err
	}
	defer producer.Close()
	total, tomorrow := ready+delayed, time.Now().AddDate(0, 0, 1)
	var jobs [][]byte
	for id := range total {
		at := "null"
		if id*delayed%total < delayed {
			at = tomorrow.Add(rand.N(90 * 24 * time.Hour)).Format(`"` + time.RFC3339 + `"`)
		}
		if jobs = append(jobs, fmt.Appendf(nil, `{"id":%d,"at":%s}`, id, at)); len(jobs) == 5*sendWindow || id == total-1 {
			if err := (shareQueue{producer: producer}).send(ctx, jobs); err != nil {
				return err
			}
			jobs = jobs[:0]
		}
	}
	return cmp.Or(c.poll(ctx, "SHOW QUEUES", "jobs_queue", "backlog", int64(total)), c.poll(ctx, "SHOW QUEUES", "jobs_queue", "delayed", int64(delayed)), c.awaitRest(ctx))
}

// liveHeap returns the size of a node's Go heap after a garbage collection, in MB.
func liveHeap(p *proc) (float64, error) {
	resp, err := http.Get("http://" + p.http + "/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	_, rest, _ := strings.Cut(string(text), "# HeapAlloc = ")
	var size float64
	_, invalid := fmt.Sscan(rest, &size)
	return size / 1e6, cmp.Or(err, invalid)
}
