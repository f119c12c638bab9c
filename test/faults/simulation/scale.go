package simulation

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/test/faults/simulation/machine"
)

// A cluster with the setting views runs no steps. It gets that many views, and measures what its nodes send and receive for a few operations.
const (
	partitionsPerNode = 20
	viewsPerStream    = 4
	scaleWidth        = 16 // of every stream and view, as in a large cluster by default
	scaleKeys         = 100
)

// Cost is the traffic of the nodes for one operation, without that of an idle cluster.
type Cost struct {
	Operation       string
	Messages        float64 // that all nodes have sent
	BusiestMessages float64 // that one node has sent and received
	BusiestBytes    float64
}

// meter measures costs.
type meter struct {
	w    *world
	idle map[*member]machine.Traffic // in idleTime
}

const idleTime = 10 * time.Second

func (m *meter) traffic(work func()) (by map[*member]machine.Traffic, took time.Duration) {
	by, began := map[*member]machine.Traffic{}, time.Now()
	for _, n := range m.w.machines() {
		by[n] = m.w.network.Traffic(n.ip)
	}
	work()
	for _, n := range m.w.machines() {
		now, was := m.w.network.Traffic(n.ip), by[n]
		by[n] = machine.Traffic{Sent: now.Sent - was.Sent, Received: now.Received - was.Received, Bytes: now.Bytes - was.Bytes}
	}
	return by, time.Since(began)
}

// measure runs work, which repeats an operation so many times, and records the cost of one.
func (m *meter) measure(operation string, times int, work func()) map[*member]machine.Traffic {
	m.w.logf("measuring: %s", operation)
	by, took := m.traffic(work)
	cost := Cost{Operation: operation}
	for n, t := range by {
		each := func(all, idle int) float64 {
			return (float64(all) - float64(idle)*float64(took)/float64(idleTime)) / float64(times)
		}
		idle := m.idle[n]
		cost.Messages += each(t.Sent, idle.Sent)
		cost.BusiestMessages = max(cost.BusiestMessages, each(t.Sent+t.Received, idle.Sent+idle.Received))
		cost.BusiestBytes = max(cost.BusiestBytes, each(t.Bytes, idle.Bytes))
	}
	m.w.costs = append(m.w.costs, cost)
	m.w.logf("%+v in %v", cost, took)
	return by
}

func (w *world) measureScale(views int) {
	w.operate("availability", "grow", func(ctx context.Context, cluster administration) error {
		_, err := cluster.Grow(ctx, uint32(partitionsPerNode*len(w.members)))
		return err
	})
	w.awaitBalance()
	streams := views / viewsPerStream
	w.eachStream(streams, func(c *session, s int) {
		c.must("CREATE STREAM s%d (k BIGINT, v BIGINT) WITH (key = 'v', partitions = %d)", s, scaleWidth)
		for v := range viewsPerStream {
			c.must("CREATE MATERIALIZED VIEW v%d_%d WITH (partitions = %d) AS SELECT k, count(*) AS n FROM s%[1]d WHERE v > -%[2]d GROUP BY k", s, v, scaleWidth)
		}
	})
	const records = 10 * scaleKeys
	rounds := 0
	write := func() {
		rounds++
		w.eachStream(streams, func(c *session, s int) {
			c.must("INSERT INTO s%d SELECT i %% %d, i FROM generate_series(1, %d) i", s, scaleKeys, records)
		})
	}
	lookUp := func(c *session, s, key int) string {
		got := c.must("SELECT n FROM v%d_0 WHERE k = %d", s, key%scaleKeys)
		if want := int64(rounds * records / scaleKeys); len(got) != 1 || integer(got[0]["n"]) != want {
			return fmt.Sprintf("v%d_0 has %v for the key %d, want %d", s, got, key%scaleKeys, want)
		}
		return ""
	}
	check := func() {
		w.eachStream(streams, func(c *session, s int) { w.eventually("rows", func() string { return lookUp(c, s, s) }) })
	}
	write()
	check()
	time.Sleep(idleTime) // for the checkpoints of the backfills

	m := &meter{w: w}
	m.idle = m.measure("idle second", int(idleTime/time.Second), func() { time.Sleep(idleTime) })
	m.measure("record", streams*records, func() {
		write()
		time.Sleep(idleTime) // the views' state is shipped later
	})
	c := w.open()
	const lookups = 1000
	m.measure("lookup", lookups, func() {
		for i := range lookups {
			if text := lookUp(c, i%streams, i); text != "" {
				w.fail("rows", "%s", text)
			}
		}
	})
	m.measure("join", 1, func() {
		added := newMember(len(w.members))
		w.added = append(w.added, added)
		w.startEmpty(added)
		w.awaitMember(added)
		w.awaitBalance()
	})
	m.measure("lost zone", 1, func() {
		for _, n := range w.machines() {
			if n.zone() == "z2" {
				w.kill(n, true)
			}
		}
		time.Sleep(settleTime)
	})
	write()
	check()
}

// awaitBalance waits until no partition is moving.
func (w *world) awaitBalance() {
	time.Sleep(2 * time.Second) // the status is based on periodic reports
	w.operate("redundancy", "status", func(ctx context.Context, cluster administration) error {
		status, err := cluster.Describe(ctx)
		if err == nil && len(status.Moves) > 0 {
			return fault.New(fault.Unavailable, "%d moves", len(status.Moves))
		}
		return err
	})
}

// eachStream divides the streams among concurrent sessions, one on each running node.
func (w *world) eachStream(streams int, work func(c *session, stream int)) {
	var sessions []*session
	for _, m := range w.members {
		if m.process != nil {
			c, err := w.dial(m, driverApplication)
			w.must(err)
			sessions = append(sessions, c)
		}
	}
	var all sync.WaitGroup
	for i, c := range sessions {
		all.Go(func() {
			defer c.close()
			for s := i; s < streams; s += len(sessions) {
				work(c, s)
			}
		})
	}
	all.Wait()
}

// must runs a statement that no fault disturbs.
func (c *session) must(format string, args ...any) result {
	sql := fmt.Sprintf(format, args...)
	out, err := c.send(sql, patience)
	if err != nil {
		c.w.fail("error", "%s: %v", sql, err)
	}
	return out
}
