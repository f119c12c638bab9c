package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
)

// costVariant is one side of a paired measurement.
type costVariant struct {
	binary string
	flags  []string
	scrub  bool
}

// costLoad sends a fixed amount of work, in requests that each wait for their acknowledgment.
type costLoad struct {
	name              string
	requests, records int    // records in each request
	view              string // the query of a view, if any
}

// The log store keeps small batches in its tables, medium ones in blob files, and large ones in files of their own.
var costLoads = []costLoad{
	{name: "single", requests: 3000, records: 1},
	{name: "batches", requests: 2000, records: 100},
	{name: "grouping", requests: 100, records: 10_000, view: "SELECT ts, count(*), sum(ms) FROM load_grouping GROUP BY ts"},
	{name: "bulk", requests: 200, records: 20_000},
}

// costs pairs this binary with an earlier one, and a node that scrubs with one that does not.
func (b *bench) costs(compare comparison, only string) error {
	for _, count := range []int{1, 3} {
		if name := fmt.Sprint("nodes=", count); compare.baseline != "" && wanted(only, name) {
			if err := b.pair(name+", against the baseline", count, compare.runs, costVariant{binary: compare.baseline}, costVariant{binary: b.binary}); err != nil {
				return err
			}
		}
	}
	if !wanted(only, "scrub") {
		return nil
	}
	// A background scrub begins only after ten minutes, so a requested one with the same rate stands in for it.
	return b.pair("scrubbing", 1, compare.runs, costVariant{binary: b.binary}, costVariant{b.binary, []string{"--scrub-rate=2MiB"}, true})
}

// pair runs two variants in alternating order, and prints the geometric mean of the ratios with its standard error.
func (b *bench) pair(title string, count, runs int, variants ...costVariant) error {
	records := payloads("json", 100, 500_000)
	base, ratios := map[string]float64{}, map[string][]float64{}
	for run := range runs {
		var figures [2]map[string]float64
		for _, side := range []int{run % 2, 1 - run%2} {
			var err error
			if figures[side], err = b.costRun(variants[side], count, records); err != nil {
				return err
			}
		}
		for name, value := range figures[0] {
			base[name] += value / float64(runs)
			ratios[name] = append(ratios[name], math.Log(figures[1][name]/value))
		}
	}
	fmt.Printf("%s: %d pairs\n", title, runs)
	for _, name := range slices.Sorted(maps.Keys(ratios)) {
		var mean, squares float64
		for _, r := range ratios[name] {
			mean += r / float64(runs)
		}
		for _, r := range ratios[name] {
			squares += (r - mean) * (r - mean)
		}
		fmt.Printf("  %-26s %10s x %.3f ± %.3f\n", name, number(base[name]), math.Exp(mean), math.Sqrt(squares/float64(runs*(runs-1))))
	}
	return nil
}

// costRun measures all loads on a new cluster.
func (b *bench) costRun(v costVariant, count int, records [][]byte) (_ map[string]float64, err error) {
	own := *b
	own.binary, own.extra = v.binary, slices.Concat(v.flags, b.extra)
	if own.dir, err = os.MkdirTemp(b.dir, "cost-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(own.dir)
	c, err := own.cluster(count, 8)
	if err != nil {
		return nil, err
	}
	defer c.stop()
	// The warm-up also stores the data that a scrub reads.
	if err := b.costOf(c, costLoad{name: "warmup", requests: 50, records: 10_000}, records, map[string]float64{}); err != nil {
		return nil, err
	}
	figures := map[string]float64{}
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel()
	scrubbed := make(chan error, 1)
	if v.scrub {
		go func() {
			_, err := c.client.Cluster().Scrub(ctx, "", nil)
			scrubbed <- err
		}()
	}
	for _, load := range costLoads {
		if err := b.costOf(c, load, records, figures); err != nil {
			return nil, err
		}
	}
	if len(scrubbed) > 0 {
		return nil, cmp.Or(<-scrubbed, errors.New("the scrub ended before the loads"))
	}
	return figures, nil
}

// costOf runs a load until its view has caught up, and adds its figures.
func (b *bench) costOf(c *nodes, load costLoad, records [][]byte, figures map[string]float64) error {
	stream := "load_" + load.name
	before, after := []string{"CREATE STREAM " + stream + " " + streamColumns}, []string(nil)
	if load.view != "" {
		before = append(before, "CREATE MATERIALIZED VIEW view_"+load.name+" AS "+load.view)
		after = append(after, "SELECT count(*) FROM view_"+load.name)
	}
	if err := b.execAll(c, before); err != nil {
		return err
	}
	p, err := c.client.Producer(b.ctx, stream, client.WithCompression(client.NoCompression))
	if err != nil {
		return err
	}
	cpu, begin, waits := c.cpu(), time.Now(), make([]time.Duration, load.requests)
	for request := range waits {
		sent := time.Now()
		for i := range load.records {
			if err := p.Send(b.ctx, nil, records[(request*load.records+i)%len(records)], nil); err != nil {
				return err
			}
		}
		if err := p.Flush(b.ctx); err != nil {
			return err
		}
		waits[request] = time.Since(sent)
	}
	if err := b.execAll(c, after); err != nil {
		return err
	}
	slices.Sort(waits)
	total := float64(load.requests * load.records)
	figures[load.name+" records/s"] = total / time.Since(begin).Seconds()
	figures[load.name+" CPU µs/record"] = (c.cpu() - cpu) / total * 1e6
	figures[load.name+" p99 ms"] = waits[(len(waits)-1)*99/100].Seconds() * 1e3
	return p.Close(b.ctx)
}
