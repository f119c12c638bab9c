package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
)

// latency measures the time from a record's Send to its change arriving at a subscriber of a view: at 10,000 records/s, also beside other views
// or heavy work, and at half of what the nodes take. The producer lingers as it does by default, and once for a millisecond.
func (b *bench) latency() error {
	if b.quick {
		return b.latencyOf(1, latencyLoad{views: 1})
	}
	err := b.latencyOf(1, latencyLoad{views: 1}, latencyLoad{views: 10}, latencyLoad{views: 10, linger: time.Millisecond}, latencyLoad{views: 10, unwatched: true},
		latencyLoad{views: 1, beside: "rest"}, latencyLoad{views: 1, beside: "query"}, latencyLoad{views: 1, beside: "history"})
	if err != nil {
		return err
	}
	return b.latencyOf(3, latencyLoad{views: 1}, latencyLoad{views: 1, beside: "rest"})
}

// latencyOf gives a cluster the loads at 10,000 records/s, before the disk has anything else to do, and then half of what it takes.
// Last, it repeats the plain load while the disk frees those gigabytes.
func (b *bench) latencyOf(replicas int, loads ...latencyLoad) error {
	if !b.like(fmt.Sprintf("nodes=%d", replicas)) {
		return nil
	}
	c, err := b.cluster(replicas, partitionsFor(replicas))
	if err != nil {
		return err
	}
	defer c.stop()
	if err := b.awaitDisk(); err != nil {
		return err
	}
	for _, load := range loads {
		if !b.like(load.kind()) {
			continue
		}
		load.replicas, load.rate = replicas, 10_000
		if err := b.latencyAt(c, load); err != nil {
			return err
		}
	}
	if !b.like("half") && !b.like("deletion") {
		return nil
	}
	rate := b.halfRate
	if rate == 0 {
		run, err := b.appendFigures(c, replicas, 100, "json", client.NoCompression)
		if err != nil {
			return err
		}
		rate = int(run.records / 2)
	}
	err = b.latencyAt(c, latencyLoad{replicas: replicas, rate: rate, views: 1})
	if err != nil || b.quick || replicas > 1 || !b.like("deletion") {
		return err
	}
	return b.latencyAt(c, latencyLoad{replicas: replicas, rate: 10_000, views: 1, deletion: true})
}

// latencyKinds are the names by which the flag -like selects loads.
var latencyKinds = []string{"plain", "views", "rest", "query", "history", "half", "deletion"}

func (l latencyLoad) kind() string {
	if l.views > 1 {
		return "views"
	}
	return cmp.Or(l.beside, "plain")
}

// sampleEvery is how many records there are for each whose latency is measured.
const sampleEvery = 100

// latencyLoad is what the nodes are given to do.
type latencyLoad struct {
	replicas, rate, views int
	linger                time.Duration // 0: the client's default
	unwatched             bool          // nobody subscribes, so there is only the processors' time to tell
	beside                string        // see beginBeside; may be empty
	deletion              bool          // large streams have just been dropped
}

// settings names the load in the figures.
func (l latencyLoad) settings() map[string]any {
	at := map[string]any{"rate": l.rate, "replicas": l.replicas, "views": l.views, "record_bytes": 100}
	if l.linger > 0 {
		at["linger_ms"] = l.linger.Milliseconds()
	}
	if l.beside != "" {
		at["beside"] = l.beside
	}
	if l.deletion {
		at["beside"] = "deletion"
	}
	return at
}

// statements make the stream and its views. A sample is a key of its own, so that its row appears when its record is counted.
func (l latencyLoad) statements() []string {
	all := []string{
		"CREATE STREAM ticks (sample BIGINT, host TEXT, ms BIGINT, msg TEXT) WITH (format = 'json')",
		"CREATE MATERIALIZED VIEW samples AS SELECT sample, count(*) AS n FROM ticks GROUP BY sample",
	}
	for i := range l.views - 1 {
		all = append(all, fmt.Sprintf("CREATE MATERIALIZED VIEW small_%d AS SELECT ms, count(*) AS n, sum(sample + %[1]d) AS total FROM ticks GROUP BY ms", i))
	}
	return all
}

func (b *bench) latencyAt(c *nodes, load latencyLoad) (err error) {
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel()
	if err := b.execAll(c, load.statements()); err != nil {
		return err
	}
	records := load.rate * int(b.length()/time.Second)
	if !b.quick && !load.unwatched && (load.beside == "" || load.beside == "rest") { // in a short run, one stall decides the p99
		records = int(float64(load.rate) * b.latencyTime.Seconds())
	}
	// The first second is a warm-up, in which the clients connect and new views finish their backfills.
	s := &samples{warmUp: load.rate / sampleEvery, wanted: records / sampleEvery}
	records += load.rate
	s.sent = make([]time.Time, records/sampleEvery+2)
	arrived := make(chan error, 1)
	if load.unwatched {
		arrived <- nil
	} else {
		go func() { arrived <- s.follow(ctx, c.client) }()
	}
	if load.beside != "" {
		var end func() error
		if end, err = b.beginBeside(c, load.beside); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, end()) }()
	}

	begin, cpu, stolen := time.Now(), c.cpu(), watchSteal()
	if err := s.send(ctx, c.client, load, records); err != nil {
		return err
	}
	select {
	case err := <-arrived:
		if err != nil {
			return err
		}
	case <-time.After(30 * time.Second):
		return errors.New("not all samples arrived within 30 s")
	}
	steal, used := stolen(), (c.cpu()-cpu)/time.Since(begin).Seconds()*100

	if _, err := c.client.Exec(ctx, "DROP STREAM ticks CASCADE"); err != nil {
		return err
	}
	if load.unwatched {
		return b.report("unwatched_views_cpu", used, "% of core", load.settings())
	}
	return b.reportLatency(s.took, used, steal, load.settings())
}

func (b *bench) reportLatency(took []time.Duration, used, steal float64, at map[string]any) error {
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

// samples are the records whose latency is measured, numbered from 1.
type samples struct {
	warmUp int // the first ones, which do not count
	wanted int
	mu     sync.Mutex
	sent   []time.Time
	took   []time.Duration
}

// send sends so many records at the load's rate.
func (s *samples) send(ctx context.Context, c *client.Client, load latencyLoad, records int) error {
	options := []client.ProducerOption{client.WithCompression(client.NoCompression)}
	if load.linger > 0 {
		options = append(options, client.WithLinger(load.linger))
	}
	p, err := c.Producer(ctx, "ticks", options...)
	if err != nil {
		return err
	}
	begin, buf := time.Now(), make([]byte, 0, 128)
	for i, check := 0, 0; i < records; i++ {
		if i == check { // every 50 µs, because reading the clock for each record would take a tenth of a core from the nodes
			check += max(load.rate/20_000, 1)
			if ahead := time.Duration(float64(i)/float64(load.rate)*1e9) - time.Since(begin); ahead > time.Millisecond {
				time.Sleep(ahead)
			}
		}
		sample := 0
		if i%sampleEvery == 0 {
			sample = i/sampleEvery + 1
			s.mu.Lock()
			s.sent[sample] = time.Now()
			s.mu.Unlock()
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
	return p.Close(ctx)
}

// follow notes when each sample's first row comes, until all have.
func (s *samples) follow(ctx context.Context, c *client.Client) error {
	for change, err := range c.Subscribe(ctx, "samples") {
		if err != nil {
			return err
		}
		now := time.Now()
		for _, r := range change.Rows {
			if r.Weight > 0 && r.Values[1].Int == 1 && s.arrived(int(r.Values[0].Int), now) {
				return nil
			}
		}
	}
	return fmt.Errorf("the subscription ended: %w", ctx.Err())
}

func (s *samples) arrived(sample int, at time.Time) (all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sample > s.warmUp && sample < len(s.sent) && !s.sent[sample].IsZero() {
		s.took = append(s.took, at.Sub(s.sent[sample]))
	}
	return len(s.took) >= s.wanted
}
