package simulation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// readerOperations follow the changes of relations through subscriptions and changelogs.
var readerOperations = []operation{
	{
		name: "subscribe", weight: 4, calm: true, concurrent: true, run: subscribe,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s of=%s how=%s", g.fresh(subscription), g.pick(storedKinds...), oneOf(g, "relation", "query"))
		},
	},
	{
		name: "unsubscribe", weight: 1, calm: true, draw: func(g *generator) string { return "of=" + g.pick(subscription) },
		run: func(w *world, s Step) {
			sub := w.subscribers[s.text("of")]
			w.skipIf(sub == nil)
			w.checkSubscriber(sub)
			w.unsubscribe(sub)
		},
	},
	{
		name: "create-changelog", weight: 3, concurrent: true, run: createChangelog,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s of=%s", g.fresh(changelog), g.pick(table, view, total, recent, opaque))
		},
	},
}

func createChangelog(w *world, _ Step) {
	o := w.arg("of")
	w.skipIf(len(w.users(o, changelog)) > 0)
	c := w.fresh(o)
	c.inputs = c.uses
	const weight = "sum(CASE WHEN changelog_op IN (1, 3) THEN 1 ELSE -1 END)"
	w.do("CREATE MATERIALIZED VIEW %s AS WITH c AS CHANGELOG FROM %s SELECT id, k, v, %s AS n FROM c GROUP BY id, k, v HAVING %[3]s <> 0", c.name, w.qualified(o), weight)
	w.add(c)
	if o.kind == recent { // rows may expire until the changelog has taken its snapshot
		w.settle()
		c.since = w.missable(o)
	}
}

func (w *world) checkChangelog(c *object) {
	w.eventually("changelog", func() string {
		counts := map[row]int64{}
		for _, fields := range w.query("SELECT * FROM " + c.name) {
			counts[rowOf(fields)] = integer(fields["n"])
		}
		return w.readerComplaint(c.handle, counts, w.find(c.inputs[0]), c.since)
	})
}

// readerComplaint compares the sum of the changes that a reader has received with its relation.
func (w *world) readerComplaint(reader string, counts map[row]int64, o *object, since int64) string {
	var got []row
	for r, n := range counts {
		if n < 0 {
			return fmt.Sprintf("%s has received more deletions than insertions of %v", reader, r)
		}
		got = append(got, slices.Repeat([]row{r}, int(n))...)
	}
	must, may := w.deliveries(o, since)
	if text := compare(got, must, may); text != "" {
		return reader + ": " + text
	}
	return ""
}

// subscriber is an application that follows a relation as the manual recommends: it resumes after its last tick, on any node, and starts
// again with a snapshot only if the cluster refuses that. It keeps running across a restore.
type subscriber struct {
	handle, relation string
	query            bool   // it subscribes to a query instead of the relation
	role             string // as which it subscribes; empty for a superuser
	stop             context.CancelFunc

	mu        sync.Mutex
	name      string // the relation's current name
	forgetful bool   // a snapshot may lack rows that have expired or were truncated
	tick      int64  // 0: it has no snapshot
	counts    map[row]int64
	since     int64
}

func subscribe(w *world, s Step) {
	o := w.arg("of")
	sub := &subscriber{handle: s.text("new"), relation: o.handle, query: s.text("how") == "query"}
	w.subscribers[sub.handle] = sub
	w.syncSubscribers()
	sub.start(w, s.number("via"))
	w.checkSubscriber(sub)
}

// start subscribes on a node, and after each failure on the next one, until stop is called.
func (s *subscriber) start(w *world, node int) {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	go func() {
		for ; ctx.Err() == nil; node++ {
			if c, err := w.connect(node, s.handle); err == nil {
				s.follow(ctx, c)
				c.close()
			}
			time.Sleep(300 * time.Millisecond)
		}
	}()
}

func (w *world) unsubscribe(s *subscriber) {
	s.stop()
	delete(w.subscribers, s.handle)
}

// syncSubscribers passes changes of the model on to the subscribers.
func (w *world) syncSubscribers() {
	for _, s := range w.subscribers {
		o := w.find(s.relation)
		if o == nil {
			w.unsubscribe(s)
			continue
		}
		s.mu.Lock()
		s.name, s.forgetful = w.qualified(o), o.expiring || o.kind == stream
		s.mu.Unlock()
	}
}

// follow runs one SUBSCRIBE statement until it fails.
func (s *subscriber) follow(ctx context.Context, c *session) {
	s.mu.Lock()
	what, resume := s.name, ""
	if s.tick > 0 {
		resume = fmt.Sprintf(" AFTER TICK %d", s.tick)
	}
	s.mu.Unlock()
	if s.query {
		what = "(SELECT id, k, v FROM " + what + ")"
	}
	sql := "SUBSCRIBE TO " + what + " WITH (progress = true)" + resume
	if s.role != "" {
		sql = "SET ROLE " + s.role + "; " + sql
	}
	results := c.conn.Exec(ctx, sql)
	first := true
	for pending := map[row]int64{}; results.NextResult(); {
		for r := results.ResultReader(); r.NextRow(); first = false {
			if first {
				c.note(sql, nil)
			}
			fields := fieldsOf(r.FieldDescriptions(), r.Values())
			if weight := integer(fields["_weight"]); weight != 0 {
				pending[rowOf(fields)] += weight
				continue
			}
			s.receive(c.w, integer(fields["_tick"]), pending)
			clear(pending)
		}
	}
	err := results.Close()
	if ctx.Err() != nil {
		return
	}
	c.w.logf("  n%d %s: %s: %v %s", c.member.number, s.handle, sql, err, reasonOf(err))
	switch {
	case is(err, "72000", "RECORDS_REMOVED"), first && is(err, "COLUMNS_CHANGED"):
		s.mu.Lock()
		s.tick = 0
		s.mu.Unlock()
	case is(err, "42P01", "3F000", "UNKNOWN_VIEW", "UNKNOWN_STREAM", "COLUMNS_CHANGED"): // the relation was renamed, altered or dropped
	case is(err, "VIEW_PAUSED"):
	default:
		c.w.tolerate(err)
	}
}

// receive applies the changes of one tick.
func (s *subscriber) receive(w *world, tick int64, changes map[row]int64) {
	s.mu.Lock()
	last := s.tick
	if s.tick = tick; last == 0 {
		if s.counts, s.since = map[row]int64{}, 0; s.forgetful {
			s.since = w.lastID.Load()
		}
	}
	var negative []row
	for r, n := range changes {
		if s.counts[r] += n; s.counts[r] == 0 {
			delete(s.counts, r)
		} else if s.counts[r] < 0 {
			negative = append(negative, r)
		}
	}
	s.mu.Unlock()
	if tick <= last && len(changes) > 0 {
		w.fail("subscription", "%s received changes of tick %d after tick %d", s.handle, tick, last)
	}
	if len(negative) > 0 {
		w.fail("subscription", "%s received deletions of %v, which it does not have, at tick %d", s.handle, negative, tick)
	}
}

func (w *world) checkSubscriber(s *subscriber) {
	w.eventually("subscription", func() string {
		s.mu.Lock()
		tick, counts, since := s.tick, maps.Clone(s.counts), s.since
		s.mu.Unlock()
		if tick == 0 {
			return s.handle + " has no snapshot"
		}
		o := w.find(s.relation)
		if w.step.text("writer") != "" { // the model lacks the writer's rows
			return ""
		}
		return w.readerComplaint(s.handle, counts, o, since)
	})
}
