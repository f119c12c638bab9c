package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
)

// latency measures the time from a record's Send to its change arriving at a subscriber of a view: at 10,000 records/s, on one node also
// beside nine more views or heavy work, and at half of what the nodes take. The producer lingers as it does by default, and once for a millisecond.
func (b *bench) latency() error {
	for _, replicas := range []int{1, 3} {
		if b.quick && replicas > 1 {
			continue
		}
		c, err := b.cluster(replicas, partitionsFor(replicas))
		if err != nil {
			return err
		}
		if err = b.awaitDisk(); err == nil {
			err = b.latencyAt(c, latencyLoad{replicas: replicas, rate: 10_000, views: 1}) // before the disk has anything else to do
		}
		if replicas == 1 && !b.quick {
			for _, load := range []latencyLoad{
				{views: 10}, {views: 10, linger: time.Millisecond}, {views: 10, unwatched: true}, {views: 1, beside: "query"}, {views: 1, beside: "history"},
			} {
				if load.replicas, load.rate = 1, 10_000; err == nil {
					err = b.latencyAt(c, load)
				}
			}
		}
		if err == nil {
			var run appendRun
			if run, err = b.appendFigures(c, replicas, 100, "json", client.NoCompression); err == nil {
				err = b.latencyAt(c, latencyLoad{replicas: replicas, rate: int(run.records / 2), views: 1})
			}
		}
		if err != nil {
			c.stop()
			return err
		}
		c.stop()
	}
	return nil
}

// sampleEvery is how many records there are for each whose latency is measured.
const sampleEvery = 100

// leastSamples is how many a run has at least, unless it is to be quick: of fewer, p99.9 would be the second highest, and a run too short to meet a flush
// of the stores or a snapshot of Raft.
const leastSamples = 5000

// latencyLoad is what the nodes are given to do.
type latencyLoad struct {
	replicas, rate, views int
	linger                time.Duration // 0: the client's default
	unwatched             bool          // nobody subscribes, so there is only the processors' time to tell
	beside                string        // a kind of heavyWork, or nothing
}

func (b *bench) latencyAt(c *nodes, load latencyLoad) (err error) {
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel()
	// A sample is a key of its own, so that its row appears when its record is counted.
	_, err = c.client.Exec(ctx, "CREATE STREAM ticks (sample BIGINT, host TEXT, ms BIGINT, msg TEXT) WITH (format = 'json')")
	if err != nil {
		return err
	}
	if _, err := c.client.Exec(ctx, "CREATE MATERIALIZED VIEW samples AS SELECT sample, count(*) AS n FROM ticks GROUP BY sample"); err != nil {
		return err
	}
	for i := range load.views - 1 {
		_, err := c.client.Exec(ctx, fmt.Sprintf("CREATE MATERIALIZED VIEW small_%d AS SELECT ms, count(*) AS n, sum(sample + %[1]d) AS total FROM ticks GROUP BY ms", i))
		if err != nil {
			return err
		}
	}
	n := load.rate * int(b.length()/time.Second)
	if !b.quick && !load.unwatched && load.beside == "" {
		n = max(n, leastSamples*sampleEvery)
	}
	sent := make([]time.Time, n/sampleEvery+2)
	var mu sync.Mutex
	var took []time.Duration
	done := make(chan error, 1)
	go func() {
		if load.unwatched {
			done <- nil
			return
		}
		done <- b.followSamples(ctx, c, func(sample int, at time.Time) bool {
			mu.Lock()
			defer mu.Unlock()
			if sample > 0 && sample < len(sent) && !sent[sample].IsZero() {
				took = append(took, at.Sub(sent[sample]))
			}
			return len(took) >= n/sampleEvery
		})
	}()
	at := map[string]any{"rate": load.rate, "replicas": load.replicas, "views": load.views, "record_bytes": 100}
	options := []client.ProducerOption{client.WithCompression(client.NoCompression)}
	if load.linger > 0 {
		options, at["linger_ms"] = append(options, client.WithLinger(load.linger)), load.linger.Milliseconds()
	}
	if load.beside != "" {
		var end func() error
		if end, err = b.beginHeavy(c, load.beside); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, end()) }()
		at["beside"] = load.beside
	}
	p, err := c.client.Producer(ctx, "ticks", options...)
	if err != nil {
		return err
	}
	begin, cpu, stolen := time.Now(), c.cpu(), watchSteal()
	buf := make([]byte, 0, 128)
	for i := range n {
		if ahead := time.Duration(float64(i)/float64(load.rate)*1e9) - time.Since(begin); ahead > time.Millisecond {
			time.Sleep(ahead)
		}
		sample := 0
		if i%sampleEvery == 0 {
			sample = i/sampleEvery + 1
			mu.Lock()
			sent[sample] = time.Now()
			mu.Unlock()
		}
		buf = append(buf[:0], `{"sample":`...)
		buf = strconv.AppendInt(buf, int64(sample), 10)
		buf = append(buf, `,"host":"web-07","ms":`...)
		buf = strconv.AppendInt(buf, int64(1230+i%10), 10)
		buf = append(buf, `,"msg":"GET /api/v1/items served from cache ok, no more"}`...)
		if err := p.SendTagged(ctx, nil, buf, uint64(i)); err != nil {
			return err
		}
	}
	if err := p.Close(ctx); err != nil {
		return err
	}
	select {
	case err := <-done:
		if err != nil {
			return err
		}
	case <-time.After(30 * time.Second):
		return errors.New("not all samples arrived within 30 s")
	}
	cancel()
	steal, used := stolen(), (c.cpu()-cpu)/time.Since(begin).Seconds()*100
	if _, err := c.client.Exec(b.ctx, "DROP STREAM ticks CASCADE"); err != nil {
		return err
	}
	if load.unwatched {
		return b.report("unwatched_views_cpu", used, "% of core", at)
	}
	slices.Sort(took)
	at["samples"] = len(took)
	for _, q := range []struct {
		name  string
		share float64
	}{{"p50", .5}, {"p99", .99}, {"p999", .999}} {
		v := took[int(float64(len(took)-1)*q.share)]
		if err := b.report("record_to_view_"+q.name, float64(v.Microseconds())/1000, "ms", at); err != nil {
			return err
		}
	}
	return errors.Join(b.report("record_to_view_cpu", used, "% of core", at), b.report("record_to_view_steal", steal, "% of CPU", at))
}

// followSamples calls seen for each sample's first row until it says that it has all.
func (b *bench) followSamples(ctx context.Context, c *nodes, seen func(sample int, at time.Time) bool) error {
	for change, err := range c.client.Subscribe(ctx, "samples") {
		if err != nil {
			return err
		}
		now := time.Now()
		for _, r := range change.Rows {
			if r.Weight > 0 && r.Values[1].Int == 1 && seen(int(r.Values[0].Int), now) {
				return nil
			}
		}
	}
	return fmt.Errorf("the subscription ended: %w", ctx.Err())
}
