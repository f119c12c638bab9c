package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/record/autoschema"
)

// Agent collects and sends.
type Agent struct {
	cfg    Config
	log    *slog.Logger
	queues map[string]*queue
	create map[string]string // the statement that makes a stream; empty: its records are JSON already
	mixed  map[string]bool   // the streams whose inputs produce records of different shapes

	mu     sync.Mutex
	client *client.Client
}

// Run collects until ctx ends. What isn't sent by then is on disk, and sent by the next one with the same folder. cfg has passed Validate.
func Run(ctx context.Context, cfg Config, log *slog.Logger) error {
	if err := os.MkdirAll(cfg.Data, 0o700); err != nil {
		return err
	}
	lock, err := vfs.Default.Lock(filepath.Join(cfg.Data, "lock"))
	if err != nil {
		return fmt.Errorf("the directory %s is used by another agent: %w", cfg.Data, err)
	}
	defer lock.Close()
	a := &Agent{cfg: cfg, log: log, queues: map[string]*queue{}, create: map[string]string{}, mixed: map[string]bool{}}
	defer a.disconnect()
	inputs, err := a.inputs()
	if err != nil {
		return errors.Join(err, a.close())
	}
	var collecting, sending sync.WaitGroup
	stored, stop := context.WithCancel(context.WithoutCancel(ctx)) // ends after the inputs have
	defer stop()
	for stream, q := range a.queues {
		s := &sender{q: q, connect: a.connect, create: a.create[stream], mixed: a.mixed[stream], log: log.With("stream", stream)}
		sending.Go(func() { s.run(ctx) })
		sending.Go(func() {
			q.keep(stored, func(err error) { log.Error("cannot write to the buffer", "stream", stream, "error", err) })
		})
	}
	failed := make(chan error, len(inputs))
	working, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, run := range inputs {
		collecting.Go(func() {
			if err := run(working); err != nil {
				failed <- err
				cancel()
			}
		})
	}
	collecting.Wait()
	stop()
	if ctx.Err() == nil { // an input can't work, such as one whose port is taken
		err = <-failed
		return errors.Join(err, a.close())
	}
	sending.Wait()
	return a.close()
}

func (a *Agent) close() error {
	var errs []error
	for _, q := range a.queues {
		errs = append(errs, q.close())
	}
	return errors.Join(errs...)
}

// inputs returns what runs, with a queue for each stream.
func (a *Agent) inputs() ([]func(context.Context) error, error) {
	var out []func(context.Context) error
	var errs []error
	queueOf := func(stream, create string) *queue {
		if q := a.queues[stream]; q != nil {
			a.mixed[stream] = a.mixed[stream] || a.create[stream] != create
			return q
		}
		q, err := openQueue(filepath.Join(a.cfg.Data, url.PathEscape(stream)), stream, int64(a.cfg.Buffer))
		if err != nil {
			errs = append(errs, err)
			return nil
		}
		if cut := q.journal.cut; cut > 0 {
			a.log.Warn("the end of the buffer was incomplete; files are read again from that point", "stream", stream, "bytes", cut)
		}
		a.queues[stream], a.create[stream] = q, create
		return q
	}
	texts := func(stream, format string) *queue {
		if format == formatJSON {
			return queueOf(stream, "")
		}
		return queueOf(stream, autoschema.CreateLogs(stream))
	}
	earlier := map[string][]FileInput{} // by stream
	for _, f := range a.cfg.File {
		if q := texts(f.Stream, f.Format); q != nil {
			out = append(out, newFiles(f, earlier[f.Stream], a.cfg.Host, q, a.log.With("input", "file")).run)
		}
		earlier[f.Stream] = append(earlier[f.Stream], f)
	}
	for _, c := range a.cfg.Command {
		in := &command{CommandInput: c, agent: &a.cfg, out: a.output(texts(c.Stream, c.Format), "command")}
		out = append(out, in.run)
	}
	for _, j := range a.cfg.Journal {
		in := &journald{JournaldInput: j, program: "journalctl", agent: &a.cfg, out: a.output(texts(j.Stream, j.Format), "journal")}
		out = append(out, in.run)
	}
	for _, s := range a.cfg.Syslog {
		in := &syslogServer{SyslogInput: s, agent: &a.cfg, out: a.output(texts(s.Stream, formatText), "syslog")}
		out = append(out, in.run)
	}
	for _, f := range a.cfg.Fluentd {
		in := &fluentdServer{FluentdInput: f, agent: &a.cfg, out: a.output(texts(f.Stream, f.Format), "fluentd")}
		out = append(out, in.run)
	}
	for _, g := range a.cfg.GELF {
		in := &gelfServer{GELFInput: g, agent: &a.cfg, out: a.output(texts(g.Stream, g.Format), "gelf")}
		out = append(out, in.run)
	}
	for _, s := range a.cfg.Socket {
		in := &socketServer{SocketInput: s, agent: &a.cfg, out: a.output(texts(s.Stream, s.Format), "socket")}
		out = append(out, in.run)
	}
	for _, s := range a.cfg.StatsD {
		in := newStatsD(s, a.cfg.Host, a.output(queueOf(s.Stream, autoschema.CreateMetrics(s.Stream)), "statsd"))
		out = append(out, in.run)
	}
	for _, m := range a.cfg.MQTT {
		in := &subscriber{MQTTInput: m, agent: &a.cfg, out: a.output(texts(m.Stream, m.Format), "mqtt")}
		out = append(out, in.run)
	}
	for _, m := range a.cfg.Metrics {
		in := &meter{MetricsInput: m, agent: &a.cfg, out: a.output(queueOf(m.Stream, autoschema.CreateMetrics(m.Stream)), "metrics")}
		out = append(out, in.run)
	}
	for i, in := range a.cfg.Scrape {
		file := filepath.Join(a.cfg.Data, fmt.Sprint(url.PathEscape(in.Stream), ",series-", i)) // no escaped name has a comma
		to := a.output(queueOf(in.Stream, autoschema.CreateMetrics(in.Stream)), "scrape")
		out = append(out, func(ctx context.Context) error { return in.run(ctx, to, a.cfg.Host, file, a.cfg.Reloads) })
	}
	return out, errors.Join(errs...)
}

// connect returns the connection to the cluster, which all senders share.
func (a *Agent) connect(ctx context.Context) (*client.Client, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.client != nil {
		return a.client, nil
	}
	c, err := client.Dial(ctx, a.cfg.Addr, a.cfg.Client...)
	if err == nil {
		a.client = c
	}
	return c, err
}

func (a *Agent) disconnect() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.client != nil {
		a.client.Close()
	}
}

// output takes the records of an input that can't be read again. What has no room is dropped, and told.
type output struct {
	q       *queue
	log     *slog.Logger
	dropped atomic.Int64
	told    atomic.Int64 // when, seconds since 1970
}

// tellEvery is how often drops are told.
const tellEvery = time.Minute

func (a *Agent) output(q *queue, input string) *output {
	return &output{q: q, log: a.log.With("input", input)}
}

// put adds records; stored, which may be nil, is called once they are on disk.
func (o *output) put(ctx context.Context, records [][]byte, stored func()) {
	if err := o.q.put(ctx, records, nil, false, stored); err != nil && ctx.Err() == nil {
		o.lose(len(records), err)
	}
}

// lose counts records that are dropped, and tells of them now and then.
func (o *output) lose(records int, err error) {
	all := o.dropped.Add(int64(records))
	now := time.Now().Unix()
	if last := o.told.Load(); now-last >= int64(tellEvery/time.Second) && o.told.CompareAndSwap(last, now) {
		o.log.Error("records are dropped", "error", err, "stream", o.q.stream, "dropped", all)
	}
}
