package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

// scaling is the settings of the benchmarks that vary the size of the cluster.
type scaling struct {
	nodes      string
	partitions int
	records    int
	keys       int
	profiles   string // directory for a CPU profile of each node; empty: none
}

func (s *scaling) declare(flags *flag.FlagSet) {
	flags.StringVar(&s.nodes, "nodes", "1,3,6,12", "with growth -only nodes: comma-separated sizes of the cluster")
	flags.IntVar(&s.partitions, "partitions", 0, "with growth -only nodes (default 64) or -only idle: partitions of the cluster")
	flags.IntVar(&s.records, "records", 10_000_000, "with growth -only nodes: records that are measured, after a warm-up with a tenth as many")
	flags.IntVar(&s.keys, "keys", 1000, "with growth -only nodes: groups of the view")
}

// growingCluster sends the same records into one view on more and more nodes. The nodes share this machine, so the result is
// their CPU time, not the rate.
func (b *bench) growingCluster(s scaling) error {
	s.partitions = cmp.Or(s.partitions, 64)
	sizes := strings.Split(s.nodes, ",")
	if b.quick {
		s.records, sizes = s.records/10, sizes[:min(2, len(sizes))]
	}
	totals := map[int]float64{}
	for _, text := range sizes {
		size, err := strconv.Atoi(text)
		if err != nil || size < 1 {
			return fmt.Errorf("-nodes: %q is not a number of nodes", text)
		}
		if totals[size], err = b.intoCluster(size, s); err != nil {
			return fmt.Errorf("%d nodes: %w", size, err)
		}
	}
	// Three nodes are the fewest that store each record three times.
	if totals[3] == 0 || totals[12] == 0 {
		return nil
	}
	return b.report("12_nodes_over_3_cpu", totals[12]/totals[3], "times", map[string]any{"partitions": s.partitions})
}

// intoCluster returns the CPU seconds of all nodes for a million records.
//
// Some of the work follows the view at a limited share of each node's time, such as summaries and counts of dead letters. A larger cluster
// finishes more of it while the records arrive, so the result includes it to its end. What idle nodes use meanwhile is not counted.
func (b *bench) intoCluster(size int, s scaling) (float64, error) {
	c, err := b.cluster(size, s.partitions)
	if err != nil {
		return 0, err
	}
	defer c.stop()
	if err := b.createEvents(c); err != nil {
		return 0, err
	}
	if _, err := c.client.Exec(b.ctx, "CREATE MATERIALIZED VIEW v AS SELECT key, count(*) AS n, sum(ms) AS total FROM events GROUP BY key"); err != nil {
		return 0, err
	}
	// Each process pays once for its connections, for compiling the view and for the first use of its memory.
	warmUp := s.records / 10
	if err := b.appendCounted(c, s.keys, warmUp, warmUp); err != nil {
		return 0, err
	}
	if _, err := b.awaitIdle(c); err != nil {
		return 0, err
	}
	profiled := c.profile(b.ctx, s.profiles)
	before, begin := c.cpuByNode(), time.Now()
	err = b.appendCounted(c, s.keys, s.records, warmUp+s.records)
	counted, took := c.cpu(), time.Since(begin)
	if err := errors.Join(err, profiled()); err != nil {
		return 0, err
	}
	idle, err := b.awaitIdle(c)
	if err != nil {
		return 0, err
	}
	waited, millions := time.Since(begin)-took, float64(s.records)/1e6
	total, busiest := 0.0, 0.0
	for i, now := range c.cpuByNode() {
		used := (now - before[i] - idle[i]*waited.Seconds()) / millions
		total, busiest, counted = total+used, max(busiest, used), counted-before[i]
	}
	at := map[string]any{"nodes": size, "partitions": s.partitions, "keys": s.keys, "records": s.records, "replicas": min(size, 3)}
	return total, errors.Join(
		b.report(fmt.Sprintf("on_%d_nodes_cpu", size), total, "s/M", at),
		b.report(fmt.Sprintf("on_%d_nodes_busiest_cpu", size), busiest, "s/M", at),
		b.report(fmt.Sprintf("on_%d_nodes_until_counted_cpu", size), counted/millions, "s/M", at),
		b.report(fmt.Sprintf("on_%d_nodes_rate", size), float64(s.records)/took.Seconds(), "records/s", at),
		b.report(fmt.Sprintf("on_%d_nodes_rss", size), c.peakRSS()/1e6, "MB", at),
	)
}

// awaitIdle waits until no node has background work, and returns the share of a core that each then uses.
func (b *bench) awaitIdle(c *nodes) ([]float64, error) {
	const window, idleShare = 3 * time.Second, 0.025
	for {
		shares := c.cpuByNode()
		if err := retry.Pause(b.ctx, window); err != nil {
			return nil, err
		}
		for i, now := range c.cpuByNode() {
			shares[i] = (now - shares[i]) / window.Seconds()
		}
		if slices.Max(shares) < idleShare {
			return shares, nil
		}
	}
}

// appendCounted appends n records, and checks that the view v then has counted the given total.
func (b *bench) appendCounted(c *nodes, keys, n, total int) error {
	if err := b.appendEvents(c, keys, n); err != nil {
		return err
	}
	got, err := one(b.ctx, c, "SELECT sum(n)::BIGINT AS c FROM v")
	if err == nil && got != int64(total) {
		return fmt.Errorf("the view has counted %d of %d records", got, total)
	}
	return err
}

// profile starts a CPU profile of each node, unless dir is empty, and returns a function that waits for the files.
func (c *nodes) profile(ctx context.Context, dir string) (wait func() error) {
	var wg sync.WaitGroup
	errs := make([]error, len(c.procs))
	for i, p := range c.procs {
		if dir != "" {
			wg.Go(func() {
				errs[i] = p.profile(ctx, filepath.Join(dir, fmt.Sprintf("%d-nodes-n%d.pprof", len(c.procs), i+1)))
			})
		}
	}
	return func() error {
		wg.Wait()
		return errors.Join(errs...)
	}
}

// profile writes a CPU profile of the node's next seconds to a file.
func (p *proc) profile(ctx context.Context, file string) error {
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", p.http, profileSeconds)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	return os.WriteFile(file, body, 0o644)
}
