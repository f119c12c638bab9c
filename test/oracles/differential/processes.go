package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
	"github.com/millrace/millrace/test/kit/fakes3"
	"github.com/millrace/millrace/test/kit/faulty"
)

const (
	processPartitions = 3
	processReplicas   = 3
)

// processes is a cluster of nodes, each a process, in which cases run one after the other.
type processes struct {
	*cluster.Cluster
	dir     string
	clients map[*cluster.Node]*client.Client
	any     *client.Client // goes on elsewhere when a node is lost
	archive *fakes3.Server // nil: no tiered storage
	traces  bool           // each case ends with a check of TRACE
	growth  *growth        // nil: all objects have processPartitions
}

func startProcesses(ctx context.Context, binary string, nodes int, archive bool) (*processes, error) {
	dir, err := os.MkdirTemp("", "millrace-differential-")
	if err != nil {
		return nil, err
	}
	p := &processes{dir: dir, clients: map[*cluster.Node]*client.Client{}}
	if archive {
		binary = filepath.Join(dir, "millrace")
		if err := faulty.Build(".", binary); err != nil {
			return nil, errors.Join(err, os.RemoveAll(dir))
		}
	}
	p.Cluster, err = cluster.New(cluster.Config{
		Env: fakes3.Env(), Binary: binary, Dir: dir, Args: []string{"--partitions", fmt.Sprint(processPartitions), "--replicas", fmt.Sprint(processReplicas)},
		Died: func(n *cluster.Node, evidence string) { fmt.Fprintf(os.Stderr, "%s: %s\n", n.Name, evidence) },
	})
	if err != nil {
		return nil, err
	}
	var addrs []string
	for range nodes {
		n, err := p.Add(false)
		if err == nil {
			err = n.Launch()
		}
		if err == nil {
			err = n.Await()
		}
		if err != nil {
			return nil, errors.Join(err, p.stop())
		}
		addrs = append(addrs, n.Addr())
	}
	if why := p.AwaitHealthy(ctx, min(nodes, processReplicas), patience); why != "" {
		return nil, errors.Join(errors.New(why), p.stop())
	}
	if p.any, err = client.Dial(ctx, addrs, client.WithPatience(patience)); err != nil {
		return nil, errors.Join(err, p.stop())
	}
	if archive {
		if p.archive, err = p.StartArchive(ctx); err != nil {
			return nil, errors.Join(err, p.stop())
		}
	}
	return p, nil
}

func (p *processes) stop() error {
	for _, c := range p.clients {
		c.Close()
	}
	if p.any != nil {
		p.any.Close()
	}
	p.Close()
	if p.growth != nil {
		p.growth.print()
	}
	if p.archive != nil {
		fmt.Printf("%d ranged reads from the archive\n", p.archive.RangedReads.Load())
		p.archive.Close()
	}
	return os.RemoveAll(p.dir)
}

// client returns one that asks a node.
func (p *processes) client(n *cluster.Node) (*client.Client, error) {
	if c := p.clients[n]; c != nil {
		return c, nil
	}
	if err := n.Await(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := client.Dial(ctx, []string{n.Addr()}, client.WithPatience(patience))
	if err == nil {
		p.clients[n] = c
	}
	return c, err
}

// deployed is a case in a cluster.
type deployed struct {
	*ledger
	p         *processes
	ctx       context.Context // of the subscriptions
	cancel    context.CancelFunc
	followers sync.WaitGroup
	producers map[string]*client.Producer
	views     map[string]*follower
	rng       *rand.Rand
	first     []ids.Tick // of each step's records; 0: it has none
	widths    []widened
}

// open makes a case's streams and tables.
func (p *processes) open(c *Case) (system, *ledger, error) {
	d := &deployed{
		ledger: newLedger(c, processPartitions), p: p, producers: map[string]*client.Producer{}, views: map[string]*follower{},
		rng: rand.New(rand.NewPCG(c.Seed, 78)), first: make([]ids.Tick, len(c.Steps)),
	}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	for i := range c.Objects {
		o := &c.Objects[i]
		kind := "STREAM"
		if o.Table {
			kind = "TABLE"
		}
		err := d.define(d.withWidth(kind, o.Name, o.SQL))
		if err == nil {
			d.producers[o.Name], err = p.any.Producer(d.ctx, o.Name)
		}
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("%s: %w", o.SQL, err), d.close())
		}
	}
	return d, d.ledger, nil
}

// define runs a CREATE, again where a node was lost over it.
func (d *deployed) define(text string) error {
	ctx, cancel := context.WithTimeout(d.ctx, patience)
	defer cancel()
	for _, kind := range []string{"STREAM ", "TABLE ", "VIEW "} {
		if before, rest, ok := strings.Cut(text, kind); ok && !strings.Contains(before, "(") {
			text = before + kind + "IF NOT EXISTS " + rest
			break
		}
	}
	for {
		_, err := d.p.any.Exec(ctx, text)
		if !fault.Retryable(err) || ctx.Err() != nil {
			return err
		}
	}
}

func (d *deployed) createView(v *View, _ int) (*shape, error) {
	if v.Timed {
		return nil, fault.SQL(fault.Unsupported, "0A000", "a view with state_ttl needs simulated ticks")
	}
	if err := d.define(d.withWidth("MATERIALIZED VIEW", v.Name, v.SQL)); err != nil {
		return nil, err
	}
	schema, _, err := ask(d.p.any, "SELECT * FROM "+v.Name+" LIMIT 0")
	if err != nil {
		return nil, err
	}
	f := &follower{more: make(chan struct{}, 1)}
	d.views[v.Name] = f
	d.followers.Go(func() { f.follow(d.ctx, d.p.any, v.Name) })
	return shapeOf(schema, v), nil
}

// apply sends the records, in several batches, and takes their places from the acknowledgements.
func (d *deployed) apply(step int) ([][]placed, error) {
	if err := d.widenSome(); err != nil {
		return nil, err
	}
	records, err := d.records(step)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(d.ctx, patience)
	defer cancel()
	for i := range records {
		r := &records[i]
		p := d.producers[r.Object]
		err := p.Send(ctx, nil, []byte(r.JSON), func(a client.Ack, err error) {
			r.partition, r.offset, r.tick = int(a.Partition), int64(a.Offset), ids.Tick(a.Tick)
		})
		if err == nil && d.rng.IntN(3) == 0 {
			err = p.Flush(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, p := range d.producers {
		if err := p.Flush(ctx); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(records, func(a, b placed) int {
		return cmp.Or(cmp.Compare(a.tick, b.tick), cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
	d.first[step] = records[0].tick
	if err := d.arrivals(records); err != nil {
		return nil, err
	}
	d.p.disturbArchive(d.rng)
	var ticks [][]placed
	for i := range records {
		if err := d.observe(&records[i]); err != nil {
			return nil, err
		}
		if i == 0 || records[i].tick != records[i-1].tick {
			ticks = append(ticks, nil)
		}
		ticks[len(ticks)-1] = append(ticks[len(ticks)-1], records[i])
	}
	return ticks, nil
}

// arrivals reads when the records of streams arrived, which their acknowledgements don't tell.
func (d *deployed) arrivals(records []placed) error {
	times := map[string]map[[2]int64]int64{} // by stream, partition and offset
	for i := range records {
		r := &records[i]
		if r.object.Table {
			continue
		}
		if times[r.Object] == nil {
			of := map[[2]int64]int64{}
			text := fmt.Sprintf("SELECT _partition, _offset, _time FROM %s WHERE _tick >= %d", r.Object, records[0].tick)
			err := each(d.p.any, text, func(row []record.Value) { of[[2]int64{row[0].Int, row[1].Int}] = row[2].Int })
			if err != nil {
				return err
			}
			times[r.Object] = of
		}
		at, ok := times[r.Object][[2]int64{int64(r.partition), r.offset}]
		if !ok {
			return fmt.Errorf("record %d of partition %d of %s was acknowledged and isn't in the log", r.offset, r.partition, r.Object)
		}
		r.time = at
	}
	return nil
}

func (d *deployed) crash(rng *rand.Rand) error {
	nodes := d.p.Nodes()
	n := nodes[rng.IntN(len(nodes))]
	if c := d.p.clients[n]; c != nil {
		c.Close()
		delete(d.p.clients, n)
	}
	n.Kill()
	return n.Launch()
}

// read asks each node for the view, and one of them for what the view's query gives without it.
func (d *deployed) read(v *View, step int) []answer {
	var out []answer
	nodes := d.p.Nodes()
	adHoc := d.rng.IntN(len(nodes))
	for i, n := range nodes {
		c, err := d.p.client(n)
		if err != nil {
			return append(out, answer{"read through " + n.Name, step, nil, err})
		}
		c.See(d.p.any.SeenTick())
		_, rows, err := ask(c, "SELECT * FROM "+v.Name)
		out = append(out, answer{"read through " + n.Name, step, rows, err})
		if i == adHoc {
			if _, err := verifyView(c, v.Name); err != nil && !isArchiveError(err) {
				out = append(out, answer{"VERIFY VIEW", step, nil, err})
			}
		}
		before, query, _ := strings.Cut(v.SQL, " AS ")
		if i != adHoc || v.Waits || strings.Contains(before, "WITH") {
			continue
		}
		if _, rows, err = ask(c, query); fault.KindOf(err) != fault.Unsupported && !isArchiveError(err) {
			out = append(out, answer{"asked ad hoc", step, rows, err})
		}
	}
	if d.rng.IntN(aloneEvery) == 0 {
		out = append(out, d.alone(v, step)...)
	}
	return out
}

// verifyView runs VERIFY VIEW, and returns its row. A difference is an error.
func verifyView(c *client.Client, view string) (report map[string]string, err error) {
	schema, rows, err := ask(c, "VERIFY VIEW "+view)
	if err != nil {
		return nil, err
	}
	report = map[string]string{}
	for i, f := range schema {
		report[f.Name] = rows[0][i]
	}
	if report["repair"] != null {
		return report, fmt.Errorf("VERIFY VIEW %s reports differences: %v", view, report)
	}
	return report, nil
}

// How many views are read until one is read from a node that is alone, which takes a second and more, and how long that may take.
const (
	aloneEvery = 40
	aloneTime  = 6 * time.Second
)

// alone asks one node for the view while the others stand still. It answers from its own copies, or says that it can't.
func (d *deployed) alone(v *View, step int) []answer {
	nodes := d.p.Nodes()
	n := nodes[d.rng.IntN(len(nodes))]
	c, err := d.p.client(n)
	if err != nil {
		return []answer{{"read through " + n.Name + " alone", step, nil, err}}
	}
	for _, o := range nodes {
		if o != n {
			o.Pause()
			defer o.Resume()
		}
	}
	ctx, cancel := context.WithTimeout(d.ctx, aloneTime)
	defer cancel()
	_, rows, err := askWithin(ctx, c, "SELECT * FROM "+v.Name)
	if fault.Retryable(err) || errors.Is(err, context.DeadlineExceeded) || fault.KindOf(err) == fault.Deadline {
		return nil // it lacks what this client has seen
	}
	return []answer{{"read through " + n.Name + " alone", step, rows, err}}
}

// until is the last tick before the records of the next step that has any, or the last that was seen.
func (d *deployed) until(step int) ids.Tick {
	for _, t := range d.first[step+1:] {
		if t != 0 {
			return t - 1
		}
	}
	return ids.Tick(d.p.any.SeenTick())
}

func (d *deployed) history(v *View, steps []int) []answer {
	f := d.views[v.Name]
	last := steps[len(steps)-1]
	if err := f.await(d.p.any.SeenTick()); err != nil {
		return []answer{{subscribed, last, nil, err}}
	}
	var out []answer
	for _, s := range steps {
		rows, err := f.sum(uint64(d.until(s)))
		out = append(out, answer{subscribed, s, rows, err})
	}
	if len(steps) > 1 {
		_, rows, err := ask(d.p.any, fmt.Sprintf("SELECT * FROM %s AS OF TICK %d", v.Name, d.until(steps[0])))
		out = append(out, answer{"read at an old tick", steps[0], rows, err})
	}
	return out
}

// close ends the case and drops what it made.
func (d *deployed) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, p := range d.producers {
		_ = p.Close(ctx) // all is acknowledged
	}
	d.cancel()
	d.followers.Wait()
	var objects []string
	for _, o := range d.c.Objects {
		kind := "STREAM "
		if o.Table {
			kind = "TABLE "
		}
		objects = append(objects, kind+"IF EXISTS "+o.Name)
	}
	for name := range d.views { // a view over VALUES depends on none of those
		objects = append(objects, "MATERIALIZED VIEW IF EXISTS "+name)
	}
	var errs []error
	for _, object := range objects {
		for {
			_, err := d.p.any.Exec(ctx, "DROP "+object+" CASCADE")
			if !fault.Retryable(err) || ctx.Err() != nil {
				errs = append(errs, err)
				break
			}
		}
	}
	return errors.Join(errs...)
}

// each calls fn with each row of an answer.
func each(c *client.Client, text string, fn func([]record.Value)) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	rows, err := c.Query(ctx, text)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		fn(rows.Values())
	}
	return rows.Err()
}

// ask returns an answer as text.
func ask(c *client.Client, text string) (record.Schema, [][]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return askWithin(ctx, c, text)
}

func askWithin(ctx context.Context, c *client.Client, text string) (record.Schema, [][]string, error) {
	rows, err := c.Query(ctx, text)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	schema := rows.Columns()
	var out [][]string
	for rows.Next() {
		out = append(out, cells(rows.Values()))
	}
	return schema, out, rows.Err()
}

func cells(values []record.Value) []string {
	out := make([]string, len(values))
	for i, v := range values {
		if out[i] = null; !v.Null {
			out[i] = string(record.AppendTextValue(nil, v))
		}
	}
	return out
}

// follower is what a subscription to a view has brought.
type follower struct {
	mu      sync.Mutex
	changes []*client.Change // that have rows
	tick    uint64
	err     error
	more    chan struct{} // something has come
}

func (f *follower) follow(ctx context.Context, c *client.Client, view string) {
	for change, err := range c.Subscribe(ctx, view) {
		f.mu.Lock()
		if f.err = err; err == nil {
			f.tick = change.Tick
			if len(change.Rows) > 0 {
				f.changes = append(f.changes, change)
			}
		}
		f.mu.Unlock()
		select {
		case f.more <- struct{}{}:
		default:
		}
	}
}

// await waits until the subscription has brought everything up to a tick.
func (f *follower) await(tick uint64) error {
	end := time.After(patience)
	for {
		f.mu.Lock()
		at, err := f.tick, f.err
		f.mu.Unlock()
		if err != nil || at >= tick {
			return err
		}
		select {
		case <-f.more:
		case <-end:
			return fmt.Errorf("the subscription is at tick %d after %v, not at %d", at, patience, tick)
		}
	}
}

// sum is the view's rows at a tick, by its changes.
func (f *follower) sum(tick uint64) ([][]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	z := zset{}
	for _, c := range f.changes {
		if c.Tick > tick {
			break
		}
		for _, r := range c.Rows {
			z.put(cells(r.Values), r.Weight)
		}
	}
	return z.rows()
}
