package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
)

// ownPipeline is Millrace in the pipeline benchmark.
type ownPipeline struct {
	name      string
	nodes     *nodes
	sealAfter string
}

func (s *ownPipeline) servers() *pipelineServers {
	return &pipelineServers{name: s.name, bootstrap: s.nodes.procs[0].kafka, procs: s.nodes.procs}
}

func (s *ownPipeline) start(ctx context.Context, w *workload) (pipelineJob, error) {
	setup := w.setup
	if s.sealAfter != "" {
		for _, in := range w.inputs {
			setup += fmt.Sprintf("ALTER STREAM %s SET (seal_after = '%s');", in.name, s.sealAfter)
		}
	}
	_, err := s.nodes.client.Exec(ctx, setup+"CREATE MATERIALIZED VIEW "+resultTopic+" AS "+w.query)
	return &ownJob{s.nodes, w}, err
}

// ownJob is a materialized view with its streams.
type ownJob struct {
	*nodes
	w *workload
}

func (j *ownJob) topic(name string) string { return name }

func (j *ownJob) await(ctx context.Context, _ int) error {
	// Ticks are microseconds of this machine's clock, so all acknowledged records have lower ones.
	return j.poll(ctx, "SHOW VIEWS", resultTopic, "tick", time.Now().UnixMicro())
}

func (j *ownJob) finish(ctx context.Context) error { return j.awaitBackground(ctx) }

// sealingBegins is how long after the last append a node has begun to seal the ends of its logs.
const sealingBegins = 7500 * time.Millisecond

// A node is at rest when it uses at most restCPU seconds in restInterval.
const (
	restInterval = 250 * time.Millisecond
	restCPU      = 0.025
)

// awaitRest returns when the nodes have no more background work.
func (c *nodes) awaitRest(ctx context.Context) error {
	for {
		before := c.cpu()
		// The node counts dead letters slowly in the background, and at full speed for this statement.
		if _, err := c.client.Exec(ctx, "SHOW STREAMS"); err != nil {
			return err
		}
		if err := retry.Pause(ctx, restInterval); err != nil || c.cpu()-before <= restCPU {
			return err
		}
	}
}

func (j *ownJob) digest(ctx context.Context) (digest, error) {
	rows, err := j.client.Query(ctx, "SELECT * FROM "+resultTopic+" LIMIT 1")
	if err != nil {
		return digest{}, err
	}
	for rows.Next() {
	}
	sums := []string{"count(*)"}
	var names []string
	for _, c := range rows.Columns() {
		switch c.Type {
		case record.BigInt, record.Numeric:
			names, sums = append(names, c.Name), append(sums, fmt.Sprintf("sum(%q)::float8", c.Name))
		case record.Text:
			names, sums = append(names, c.Name), append(sums, fmt.Sprintf("sum(length(%q))::float8", c.Name))
		}
	}
	if rows.Close(); rows.Err() != nil {
		return digest{}, rows.Err()
	}
	if rows, err = j.client.Query(ctx, "SELECT "+strings.Join(sums, ", ")+" FROM "+resultTopic); err != nil {
		return digest{}, err
	}
	defer rows.Close()
	d := digest{sums: map[string]float64{}}
	for rows.Next() {
		d.rows = rows.Values()[0].Int
		for i, name := range names {
			d.sums[name] = rows.Values()[i+1].Float
		}
	}
	return d, rows.Err()
}

func (j *ownJob) drop(ctx context.Context) error {
	statements := "DROP TABLE IF EXISTS side_input CASCADE"
	for _, in := range j.w.inputs {
		statements += "; DROP STREAM " + in.name + " CASCADE"
	}
	_, err := j.client.Exec(ctx, statements)
	return err
}
