package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
)

// besideCase is a kind of appends that both we and Kafka are measured with.
type besideCase struct {
	size          int
	ours          client.Compression
	theirs, label string
}

var besideCases = []besideCase{
	{100, client.NoCompression, "none", "none"}, {1024, client.NoCompression, "none", "none"},
	{100, client.S2, "lz4", "s2 and lz4"}, {1024, client.S2, "lz4", "s2 and lz4"},
}

// besideKafka measures appends, ours by the Go client and Kafka's by its own tool, in turn.
func (b *bench) besideKafka() error {
	t, err := b.newKafkaTools()
	if err != nil {
		return err
	}
	fmt.Printf("%-6s %-6s %-12s %-18s %32s %14s %10s\n", "nodes", "bytes", "compression", "server", "records/s (least to most)", "CPU s/million", "Millrace")
	for _, n := range []int{1, 3} {
		if !b.like(fmt.Sprintf("nodes=%d", n)) {
			continue
		}
		for i, flush := range kafkaFlushes {
			cases := besideCases
			if i > 0 {
				cases = cases[:2] // what fsync costs is seen without compression
			}
			if err := b.appendsBeside(t, n, flush.name, flush.property, cases); err != nil {
				return err
			}
		}
	}
	return nil
}

// appendsBeside has a cluster of n nodes of each system, and runs each case on one after the other.
func (b *bench) appendsBeside(t *kafkaTools, n int, flush, property string, cases []besideCase) error {
	ours, err := b.cluster(n, partitionsFor(n))
	if err != nil {
		return err
	}
	defer ours.stop()
	kafka, err := t.start(n, flush, property)
	if err != nil {
		return err
	}
	defer kafka.stop()
	for _, c := range cases {
		if !b.like(strconv.Itoa(c.size), compressionName(c.ours)) {
			continue
		}
		var rates, cpu [2]runs // ours, Kafka's
		for run := range besideRuns {
			own, err := b.appendWarm(ours, c)
			if err != nil {
				return err
			}
			topic := fmt.Sprintf("beside-%d-%s-%d", c.size, c.theirs, run)
			if err := t.create(kafka, topic); err != nil {
				return err
			}
			theirs, _, err := t.produce(kafka, topic, c.size, c.theirs)
			if err != nil {
				return err
			}
			if err := t.drop(kafka, topic); err != nil {
				return err
			}
			for i, p := range []perf{own, theirs} {
				rates[i], cpu[i] = append(rates[i], p.records), append(cpu[i], p.cpu)
			}
		}
		ratio := rates[0].median() / rates[1].median()
		for i, name := range []string{"Millrace", kafka.name} {
			times := ""
			if i > 0 {
				times = fmt.Sprintf("%.2f times", ratio)
			}
			fmt.Printf("%-6d %-6d %-12s %-18s %32s %14.2f %10s\n", n, c.size, c.label, name, rates[i], cpu[i].median(), times)
		}
		err := b.write(row{"append_vs_kafka", ratio, "ratio", map[string]any{
			"record_bytes": c.size, "replicas": n, "compression": c.label, "flush": flush, "millrace": rates[0], "kafka": rates[1],
			"millrace_cpu_s_per_million": cpu[0], "kafka_cpu_s_per_million": cpu[1],
		}})
		if err != nil {
			return err
		}
	}
	return nil
}

// appendWarm sends records as fast as it goes until the rate of acknowledged ones has stopped rising.
func (b *bench) appendWarm(c *nodes, of besideCase) (run perf, err error) {
	const stream = "beside"
	if _, err := c.client.Exec(b.ctx, "CREATE STREAM "+stream+" "+streamColumns+" WITH (format = 'json')"); err != nil {
		return run, err
	}
	records := payloads("json", of.size, 10_000)
	var acked atomic.Int64
	var failed atomic.Value
	p, err := c.client.Producer(b.ctx, stream, client.WithCompression(of.ours), client.OnBatch(func(r client.BatchResult) {
		if r.Err != nil {
			failed.Store(r.Err)
			return
		}
		acked.Add(int64(r.Count))
	}))
	if err != nil {
		return run, err
	}
	var w warmup
	var cpu float64
	var before int64 // acknowledged, when what counts began
	sent := 0
	for done := false; !done; {
		begin, had := time.Now(), acked.Load()
		for time.Since(begin) < b.interval() {
			for range 500 {
				if err := p.SendTagged(b.ctx, nil, records[sent%len(records)], uint64(sent)); err != nil {
					return run, err
				}
				sent++
			}
		}
		done = w.add(float64(acked.Load()-had) / time.Since(begin).Seconds())
		if len(w.warm) == 0 {
			cpu, before = c.cpu(), acked.Load()
		}
	}
	run = perf{records: w.rate(), cpu: (c.cpu() - cpu) / float64(acked.Load()-before) * 1e6}
	if err := p.Close(b.ctx); err != nil {
		return run, err
	}
	if err, ok := failed.Load().(error); ok {
		return run, err
	}
	if acked.Load() != int64(sent) {
		return run, fmt.Errorf("%d of %d records acknowledged", acked.Load(), sent)
	}
	_, err = c.client.Exec(b.ctx, "DROP STREAM "+stream)
	return run, err
}

// peerRows reads the CSV that the peers' scripts print.
func peerRows(in io.Reader, each func(row map[string]string) error) error {
	r := csv.NewReader(in)
	header, err := r.Read()
	if err != nil {
		return err
	}
	for {
		line, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		row := map[string]string{}
		for i, name := range header {
			row[name] = line[i]
		}
		if err := each(row); err != nil {
			return err
		}
	}
}
