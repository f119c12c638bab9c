package main

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"iter"
	"net"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/examples"
	"github.com/millrace/millrace/internal/retry"
)

const (
	examplePartitions = 4
	exampleBatch      = 2000            // about the most records in one append, while an example loads its history or catches up
	examplePrinting   = 5 * time.Second // between results, if the output is not a terminal
)

// runExample runs an example application on one node.
func (d *demo) runExample(e *examples.Example) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	site := "http://" + listener.Addr().String()
	server := &http.Server{Handler: http.HandlerFunc(serveExampleFile), ReadHeaderTimeout: demoPatience}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	defer func() {
		server.Close()
		<-served
	}()

	node, err := d.addNode(d.ctx, "--partitions", fmt.Sprint(examplePartitions), "--http-origin", site, "--pg", "127.0.0.1:0", "--kafka", "127.0.0.1:0")
	if err != nil {
		return err
	}
	if d.client, err = client.Dial(d.ctx, []string{node.grpc}); err != nil {
		return err
	}
	for _, file := range []string{"schema.sql", "dashboard.sql"} {
		if err := d.runFile(examples.Files, e.Name+"/"+file); err != nil {
			return err
		}
	}
	now := time.Now().Truncate(time.Second)
	start := now.Add(-e.History)
	next, stop := iter.Pull2(e.Generate(d.options.seed, start))
	defer stop()
	data := &exampleData{client: d.client, next: next}
	// The addresses appear after the history, which includes the tables that the pages read when they open.
	if err := data.sendUntil(d.ctx, now); err != nil {
		return err
	}
	d.introduce(e, node, site)
	if err := d.runLive(e, data, now); err != nil {
		return err
	}
	d.screen.line("sent %d records with seed %d, from %s to %s", data.sent, d.options.seed, start.UTC().Format(time.RFC3339), data.through.UTC().Format(time.RFC3339Nano))
	return d.keep()
}

// serveExampleFile serves the examples' pages, and their SQL and Python programs as text.
func serveExampleFile(w http.ResponseWriter, r *http.Request) {
	if ext := path.Ext(r.URL.Path); ext == ".sql" || ext == ".py" {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	http.FileServerFS(examples.Files).ServeHTTP(w, r)
}

// runFile runs the statements of a file.
func (d *demo) runFile(files fs.FS, name string) error {
	text, err := fs.ReadFile(files, name)
	if err != nil {
		return err
	}
	for _, s := range client.SplitAll(string(text)) {
		if _, err := d.client.Exec(d.ctx, s.Text); err != nil {
			return fmt.Errorf("%s:%d: %w", name, s.Line, err)
		}
	}
	return nil
}

// introduce prints the ways to look at a running example.
func (d *demo) introduce(e *examples.Example, node *childNode, site string) {
	console := "http://" + node.http
	d.screen.line("%s\n", e.Summary)
	d.screen.line("  dashboard:  %s/dashboards/%s", console, e.Name)
	if e.HasPage() {
		d.screen.line("  web page:   %s/%s/?node=%s", site, e.Name, console)
	}
	d.screen.line("  its SQL:    %s/%s/schema.sql", site, e.Name)
	d.screen.line("  type SQL:   %s sql --addr %s", os.Args[0], node.grpc)
	postgres := "postgresql://admin@" + node.pg + "/millrace"
	d.screen.line("  or in psql: psql %s", postgres)
	if e.Consumer != "" {
		url := console
		if e.Postgres {
			url = postgres
		}
		d.screen.line("  Python:     curl -s %s/%s/%s | python3 - %s", site, e.Name, e.Consumer, url)
	}
	d.screen.line("\nPress Ctrl-C to stop. The result of this query follows:\n%s", e.Watch)
}

// runLive sends the example's data in real time and displays its query, until --duration has passed since begin.
func (d *demo) runLive(e *examples.Example, data *exampleData, begin time.Time) error {
	defer d.screen.close()
	terminal, redraws := d.screen.(*terminalScreen)
	interval := examplePrinting
	if redraws {
		interval = terminal.interval()
	}
	for last := false; !last; {
		until := time.Now().Add(interval)
		if end := begin.Add(d.options.duration); d.options.duration > 0 && !until.Before(end) {
			until, last = end, true
		}
		if err := data.sendUntil(d.ctx, until); err != nil {
			return err
		}
		table, err := d.formatResult(e.Watch)
		if err != nil {
			return err
		}
		if redraws {
			terminal.draw(strings.Split("\n"+table, "\n"))
		} else {
			d.screen.line("\n%s", table)
		}
	}
	return nil
}

// formatResult returns the result of a query as millrace sql prints it.
func (d *demo) formatResult(query string) (string, error) {
	rows, err := d.client.Query(d.ctx, query)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	var text strings.Builder
	table, err := newResultWriter("table", &text)
	if err == nil {
		err = table.begin(rows.Columns())
	}
	for err == nil && rows.Next() {
		err = table.row(rows.Values())
	}
	if err = cmp.Or(err, rows.Err()); err != nil {
		return "", err
	}
	err = table.end()
	return strings.TrimRight(text.String(), "\n"), err
}

// exampleData sends the records of an example's generator.
type exampleData struct {
	client  *client.Client
	next    func() (time.Time, []examples.Record, bool)
	through time.Time // the last step that was taken from next
	sent    int

	batch   []client.StreamRecords
	batched int // records in batch
}

// sendUntil sends each step when its time has come, up to the first step at or after end.
func (x *exampleData) sendUntil(ctx context.Context, end time.Time) error {
	for x.through.Before(end) {
		var records []examples.Record
		x.through, records, _ = x.next() // the data is endless
		if time.Until(x.through) > 0 || x.batched >= exampleBatch {
			if err := x.flush(ctx); err != nil {
				return err
			}
			if retry.Pause(ctx, time.Until(x.through)) != nil {
				return ctx.Err()
			}
		}
		for _, r := range records {
			x.add(r)
		}
	}
	return x.flush(ctx)
}

func (x *exampleData) add(r examples.Record) {
	i := slices.IndexFunc(x.batch, func(part client.StreamRecords) bool { return part.Stream == r.Relation })
	if i < 0 {
		i, x.batch = len(x.batch), append(x.batch, client.StreamRecords{Stream: r.Relation})
	}
	x.batch[i].Records = append(x.batch[i].Records, client.KeyValue{Value: r.Value})
	x.batched++
}

// flush appends the batch at one tick, so that no partition's watermark runs ahead of records that are still on their way.
func (x *exampleData) flush(ctx context.Context) error {
	if x.batched == 0 {
		return nil
	}
	if _, err := x.client.AppendTogether(ctx, x.batch...); err != nil {
		return err
	}
	x.sent, x.batch, x.batched = x.sent+x.batched, nil, 0
	return nil
}
