package main

// These cases of the serving benchmark measure the CPU time of loading and scanning a table of web logs, with all background work.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/retry"
)

// tableCase is one row of the table of CPU times.
type tableCase struct {
	name, title string
	own, peer   tableRun // peer is nil if PostgreSQL does the same
}

// tableRun returns the CPU seconds of one run on a new server.
type tableRun func(b *bench, s serving, server *sqlServer, rows *logRows) (float64, error)

var tableCases = []tableCase{
	{name: "load", title: "`COPY` of log rows, beside PostgreSQL", own: (*bench).copyLogRows},
	{name: "upserts", title: "The same rows from a Kafka producer, beside a stream with a view", own: (*bench).upsertLogRows, peer: (*bench).streamLogRows},
	{name: "snapshot", title: "The same rows as a CDC snapshot, beside that stream", own: (*bench).snapshotLogRows, peer: (*bench).streamLogRows},
	{name: "capture", title: "The same rows as CDC changes, beside that stream", own: (*bench).captureLogRows, peer: (*bench).streamLogRows},
	{name: "analytics", title: "Eight queries while 20 rows change each second, beside PostgreSQL", own: (*bench).queryLogRows},
}

const (
	changeInterval = time.Second / 20
	queryRounds    = 3 // after one that is not measured
)

// logRows are the records of webLogs with the IDs from 1 as their primary key.
type logRows struct {
	columns string // as in CREATE TABLE, after the ID
	json    [][]byte
	csv     []byte
	answers map[string]string // of the first server that ran each query
}

func newLogRows(n int) (*logRows, error) {
	rows := &logRows{answers: map[string]string{}}
	for _, c := range datasets[0].Columns {
		rows.columns += ", " + c[0] + " " + c[1]
	}
	var text bytes.Buffer
	out := csv.NewWriter(&text)
	for i, event := range logEvents(n) {
		rows.json = append(rows.json, fmt.Appendf(nil, `{"id":%d,%s`, i+1, event[1:]))
		var fields map[string]json.RawMessage
		if err := json.Unmarshal(event, &fields); err != nil {
			return nil, err
		}
		line := []string{strconv.Itoa(i + 1)}
		for _, c := range datasets[0].Columns {
			line = append(line, string(bytes.Trim(fields[c[0]], `"`))) // no generated text has an escape
		}
		out.Write(line) // Error returns the error
	}
	out.Flush()
	rows.csv = text.Bytes()
	return rows, out.Error()
}

func (r *logRows) createTable() string {
	return "CREATE TABLE logs (id BIGINT PRIMARY KEY" + r.columns + ")"
}

// tableCosts prints the cases that only names.
func (b *bench) tableCosts(s serving, only string) error {
	cases := slices.DeleteFunc(slices.Clone(tableCases), func(c tableCase) bool { return !wanted(only, c.name) })
	if len(cases) == 0 {
		return nil
	}
	rows, err := newLogRows(s.copyRows)
	if err != nil {
		return err
	}
	header := []string{fmt.Sprintf("CPU seconds with %d rows", s.copyRows), "Millrace", "Peer", "Ratio"}
	if s.before != "" {
		header = append(header, "Millrace before", "Ratio before")
	}
	printHeader(header...)
	for _, c := range cases {
		if err := b.tableCost(s, c, rows); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// tableCost alternates between the servers. Each run has a new one, so that it pays for no earlier background work.
func (b *bench) tableCost(s serving, c tableCase, rows *logRows) error {
	type side struct {
		name, binary string // binary is empty for PostgreSQL
		run          tableRun
		cpu          runs
	}
	sides := []*side{{name: "Millrace", binary: b.binary, run: c.own}, {name: postgresName, run: c.own}}
	if c.peer != nil {
		sides[1] = &side{name: "peer", binary: b.binary, run: c.peer}
	}
	if s.before != "" {
		sides = append(sides, &side{name: "Millrace before", binary: s.before, run: c.own})
	}
	for range s.runs {
		for _, side := range sides {
			err := b.with(b.binary, func(own *bench) (err error) {
				var server *sqlServer
				if side.binary == "" {
					server, err = own.startPostgres(s.tools, false)
				} else {
					server, err = own.startMillrace(side.name, side.binary, false)
				}
				if err != nil {
					return err
				}
				defer server.stop()
				cpu, err := side.run(own, s, server, rows)
				side.cpu = append(side.cpu, cpu)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", side.name, err)
			}
		}
	}
	cells := []string{c.title, sides[0].cpu.String()}
	for i, side := range sides {
		if err := b.write(row{"serving " + c.name, side.cpu.median(), "CPU s", map[string]any{"server": side.name, "runs": side.cpu}}); err != nil {
			return err
		}
		switch i {
		case 1:
			cells = append(cells, side.cpu.String(), fmt.Sprintf("%.2f", sides[0].cpu.median()/side.cpu.median()))
		case 2:
			cells = append(cells, side.cpu.String(), fmt.Sprintf("%.2f", side.cpu.median()/sides[1].cpu.median()))
		}
	}
	printRow(cells...)
	return nil
}

// loadCost returns the CPU seconds from the start of a load until the server is at rest. It then checks the result with a query.
func (b *bench) loadCost(s serving, server *sqlServer, create []string, load func() error, check string) (float64, error) {
	for _, statement := range create {
		if _, err := b.psql(s, server, nil, "-c", statement); err != nil {
			return 0, err
		}
	}
	begin := server.cpu()
	if err := load(); err != nil {
		return 0, err
	}
	if err := awaitRest(b.ctx, server.cpu, 1); err != nil {
		return 0, err
	}
	return server.cpu() - begin, b.expectTrue(s, server, check)
}

func (r *logRows) countCheck() string {
	return fmt.Sprintf("SELECT count(*) = %d FROM logs", len(r.json))
}

func (b *bench) copyLogRows(s serving, server *sqlServer, rows *logRows) (float64, error) {
	return b.loadCost(s, server, []string{rows.createTable()}, func() error { return b.sendCSV(s, server, rows) }, rows.countCheck())
}

func (b *bench) sendCSV(s serving, server *sqlServer, rows *logRows) error {
	_, err := b.psql(s, server, bytes.NewReader(rows.csv), "-c", "COPY logs FROM STDIN CSV")
	return err
}

func (b *bench) upsertLogRows(s serving, server *sqlServer, rows *logRows) (float64, error) {
	return b.loadCost(s, server, []string{rows.createTable()}, func() error { return b.produceLogRows(server, rows) }, rows.countCheck())
}

func (b *bench) streamLogRows(s serving, server *sqlServer, rows *logRows) (float64, error) {
	return b.loadCost(s, server, []string{"CREATE STREAM logs (id BIGINT" + rows.columns + ")", logsView},
		func() error { return b.produceLogRows(server, rows) }, fmt.Sprintf("SELECT sum(n) = %d FROM v", len(rows.json)))
}

// produceLogRows sends each row with its ID as the record's key.
func (b *bench) produceLogRows(server *sqlServer, rows *logRows) error {
	return b.produce(server.kafka, logsTopic, "none", len(rows.json), func(i int) *kgo.Record {
		return &kgo.Record{Key: strconv.AppendInt(nil, int64(i+1), 10), Value: rows.json[i]}
	})
}

// queryLogRows returns the CPU seconds of one round of the everyday queries. That includes the concurrent updates and all background work.
func (b *bench) queryLogRows(s serving, server *sqlServer, rows *logRows) (cpu float64, err error) {
	conn, err := pgconn.Connect(b.ctx, postgresURL(server.address))
	if err != nil {
		return 0, err
	}
	defer conn.Close(b.ctx)
	if _, err := conn.Exec(b.ctx, rows.createTable()).ReadAll(); err != nil {
		return 0, err
	}
	if _, err := conn.CopyFrom(b.ctx, bytes.NewReader(rows.csv), "COPY logs FROM STDIN CSV"); err != nil {
		return 0, err
	}
	if server.name == postgresName {
		if _, err := conn.Exec(b.ctx, "VACUUM ANALYZE").ReadAll(); err != nil {
			return 0, err
		}
	}
	if err := awaitRest(b.ctx, server.cpu, 1); err != nil {
		return 0, err
	}
	ctx, stop := context.WithCancel(b.ctx)
	changed := make(chan error, 1)
	go func() { changed <- changeLogRows(ctx, server, len(rows.json)) }()
	defer func() {
		stop()
		err = errors.Join(err, <-changed)
	}()
	if err := rows.runQueries(ctx, conn); err != nil {
		return 0, err
	}
	if err := retry.Pause(ctx, s.length); err != nil { // the work that the first scans have caused is part of the warm-up
		return 0, err
	}
	begin := server.cpu()
	for range queryRounds {
		if err := rows.runQueries(ctx, conn); err != nil {
			return 0, err
		}
	}
	return (server.cpu() - begin) / queryRounds, nil
}

// runQueries runs the everyday queries, and compares their answers with those of all earlier runs on any server.
func (r *logRows) runQueries(ctx context.Context, conn *pgconn.PgConn) error {
	for _, q := range datasets[0].Queries {
		if q.group != everyday {
			continue
		}
		results, err := conn.Exec(ctx, q.Text).ReadAll()
		if err != nil {
			return fmt.Errorf("%s: %w", q.Name, err)
		}
		answer := fmt.Sprintf("%s", results[0].Rows)
		if r.answers[q.Name] = cmp.Or(r.answers[q.Name], answer); r.answers[q.Name] != answer {
			return fmt.Errorf("%s returned %s, but earlier %s", q.Name, answer, r.answers[q.Name])
		}
	}
	return nil
}

// changeLogRows updates random rows until ctx ends. No query reads the changed column, so the servers' answers stay comparable.
func changeLogRows(ctx context.Context, server *sqlServer, n int) error {
	conn, err := pgconn.Connect(ctx, postgresURL(server.address))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	rng, ticker := rand.New(rand.NewPCG(5, 6)), time.NewTicker(changeInterval)
	defer ticker.Stop()
	for {
		<-ticker.C
		_, err := conn.Exec(ctx, fmt.Sprint("UPDATE logs SET agent = agent || '+' WHERE id = ", 1+rng.IntN(n))).ReadAll()
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
}
