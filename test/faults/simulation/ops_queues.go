package simulation

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// queueOperations process the rows of a relation as jobs. A worker copies a job's row into the stream <handle>_done, in the transaction that
// acknowledges it. The field rows of a queue's object has the jobs whose commits are known to have succeeded.
var queueOperations = []operation{
	{
		name: "create-queue", weight: 4, concurrent: true, run: createQueue,
		draw: func(g *generator) string {
			return fmt.Sprintf("new=%s of=%s how=%s", g.fresh(queue), oneOf(g, g.pick(stream), g.pick(stream, table, total)), oneOf(g, "plain", "ordered", "delayed", "now"))
		},
	},
	{
		name: "work", weight: 8, essential: true, run: work,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s rounds=%d rows=%d", g.pick(queue), 1+g.IntN(6), 1+g.IntN(g.rows))
		},
	},
	{
		name: "operate-queue", weight: 4, run: operateQueue,
		draw: func(g *generator) string {
			return fmt.Sprintf("of=%s how=%s rows=%d", g.pick(queue), oneOf(g, "cancel", "cancel", "reschedule", "redrive", "pause"), 1+g.IntN(g.rows))
		},
	},
	{
		name: "redrive", weight: 1, draw: func(g *generator) string { return "of=" + g.pick(queue) },
		run: func(w *world, _ Step) { w.do("ALTER QUEUE %s REDRIVE", w.qualified(w.arg("of"))) },
	},
}

const (
	queueDelay = 2 * time.Second
	// clockError bounds the difference between the driver's clock and the cluster's.
	clockError = time.Second
)

func createQueue(w *world, _ Step) {
	o := w.arg("of")
	q := w.fresh(o)
	q.inputs, q.since = q.uses, o.truncated
	if q.how == "now" && (o.kind == stream || o.kind == table && o.how == "key") {
		q.since, q.skipped = w.lastID.Load(), o.rows // a concurrent writer's rows may be jobs or not
	} else if o.kind != stream || q.how == "ordered" && o.how != "key" {
		q.how = "plain"
	}
	options := map[string]string{"now": ", start = 'now'", "ordered": ", ordered = true", "delayed": fmt.Sprintf(", delay = '%v'", queueDelay)}[q.how]
	w.do("CREATE QUEUE %s ON %s WITH (lock_timeout = '1 second', max_attempts = 1000, backoff = '5 ms', max_backoff = '20 ms'%s)", q.name, w.qualified(o), options)
	w.do("CREATE STREAM %s_done (id BIGINT, k BIGINT, v BIGINT)", q.handle)
	w.add(q)
}

// work adds jobs and processes some of them, so that later steps find jobs in every state. The step's fault strikes the workers.
func work(w *world, s Step) {
	q := w.arg("of")
	w.addJobs(q, s.number("rows"))
	crew := w.newCrew(q)
	finish := w.disturb(nil)
	crew.run(s.number("rounds"))
	finish()
}

func (w *world) addJobs(q *object, count int) {
	if o := w.find(q.inputs[0]); o.kind == stream {
		rows := w.newRows(o, count)
		w.disturbed = true
		w.write(effect{"BEGIN; " + insertStatement(w.qualified(o), rows) + "; COMMIT", map[*object][]row{o: slices.Concat(o.rows, rows)}})
		w.disturbed = false
	}
}

// operateQueue adds jobs and changes some of them. The step's fault strikes the statement, which is then repeated.
func operateQueue(w *world, s Step) {
	q := w.arg("of")
	w.settle()
	w.addJobs(q, s.number("rows"))
	c, name, how := w.newCrew(q), w.qualified(q), s.text("how")
	listing := fmt.Sprintf("SELECT id, k, v FROM queue_jobs('%s')", name)
	var canceled []row
	statement := fmt.Sprintf("RESCHEDULE FROM %s AT _due_at + INTERVAL '300 ms' WHERE id %% 3 = 0", name)
	switch {
	case how == "pause":
		statement = fmt.Sprintf("ALTER QUEUE %s PAUSE", name)
	case how == "redrive":
		statement = fmt.Sprintf("ALTER QUEUE %s REDRIVE WHERE (job->>'id')::bigint %% 2 = 0", name)
	case how == "cancel" && c.ofStream:
		const condition = " WHERE id % 3 = 1 AND id % 7 <> 3" // a poisonous job may become a dead letter meanwhile
		canceled, statement = w.query(listing+condition).rows(), "CANCEL FROM "+name+condition
	}
	finish := w.disturb(nil)
	if session, err := w.connect(0, "operator"); err == nil {
		_, err = session.exec(statement)
		w.tolerate(err)
		session.close()
	}
	finish()
	w.settle()
	w.query(statement)
	q.canceled = slices.Concat(q.canceled, canceled)
	if how == "pause" {
		if jobs := w.query("RECEIVE FROM " + name); len(jobs) > 0 {
			w.fail("queue", "%s delivered %v while it was paused", q.handle, jobs)
		}
		w.query(fmt.Sprintf("ALTER QUEUE %s RESUME", name))
	}
	if !c.ofStream {
		return
	}
	w.eventually("queue", func() string {
		unfinished := w.query(listing).rows()
		w.catchUp()
		return c.compareEffects(where(unfinished, func(r row) bool { return !c.poisonous(r) }), where(unfinished, c.poisonous))
	})
}

// crew is the workers of one queue, one on each node.
type crew struct {
	w        *world
	queue    *object
	ofStream bool
	present  []row           // the rows that may be jobs
	arrivals map[int64]int64 // by id, in Unix microseconds; only for a delayed queue

	mu       sync.Mutex // guards queue.rows
	returned sync.Map   // the IDs of the jobs that were released without an attempt
}

func (w *world) newCrew(q *object) *crew {
	o := w.find(q.inputs[0])
	c := &crew{w: w, queue: q, ofStream: o.kind == stream, present: w.history(o), arrivals: map[int64]int64{}}
	if q.how == "delayed" {
		for _, fields := range w.query("SELECT id, (extract(epoch FROM _time) * 1000000)::bigint AS at FROM " + w.qualified(o)) {
			c.arrivals[integer(fields["id"])] = integer(fields["at"])
		}
	}
	return c
}

// poisonous reports whether workers reject a job.
func (c *crew) poisonous(r row) bool { return c.ofStream && r.id%7 == 3 }

func (c *crew) returnsOnce(id string) bool {
	_, again := c.returned.LoadOrStore(id, true)
	return !again
}

func (c *crew) run(rounds int) {
	var workers sync.WaitGroup
	var interrupted atomic.Bool
	for i := range c.w.members {
		workers.Go(func() {
			s, err := c.w.connect(i, "worker")
			if err != nil {
				return
			}
			defer s.close()
			for round, more := 0, true; round < rounds && more && err == nil; round++ {
				more, err = c.round(s)
			}
			if !is(err, "STALE_RECEIPT") {
				c.w.tolerate(err)
			}
			if err != nil || s.noteTick() != nil {
				interrupted.Store(true)
			}
		})
	}
	if workers.Wait(); interrupted.Load() {
		c.w.settle()
	}
}

// round receives and handles one batch, and reports whether there was one.
func (c *crew) round(s *session) (bool, error) {
	c.mu.Lock()
	acknowledged := c.queue.rows
	c.mu.Unlock()
	jobs, err := s.exec(fmt.Sprintf("RECEIVE 4 FROM %s WAIT '50 ms' RETURNING *, _job_id", c.w.qualified(c.queue)))
	for i := 0; i < len(jobs) && err == nil; i++ {
		r, receipt, first := rowOf(jobs[i]), jobs[i]["_receipt"], jobs[i]["_attempt"] == "1"
		c.checkDelivery(r, acknowledged)
		switch {
		case c.poisonous(r):
			_, err = s.exec(fmt.Sprintf("REJECT '%s'", receipt))
		case first && r.id%5 == 0:
			_, err = s.exec(fmt.Sprintf("RELEASE '%s'", receipt))
		case first && r.id%13 == 0 && c.returnsOnce(jobs[i]["_job_id"]):
			_, err = s.exec(fmt.Sprintf("RELEASE '%s' WITHOUT ATTEMPT", receipt))
		case first && r.id%11 == 0: // the worker forgets the job
			_, err = s.exec(fmt.Sprintf("EXTEND '%s' FOR '100 ms'", receipt))
		default:
			if _, err = s.exec(fmt.Sprintf("BEGIN; %s; ACKNOWLEDGE '%s'; COMMIT", insertStatement(c.queue.handle+"_done", []row{r}), receipt)); err == nil {
				c.mu.Lock()
				c.queue.rows = append(slices.Clip(c.queue.rows), r)
				c.mu.Unlock()
			}
		}
	}
	return len(jobs) > 0, err
}

// checkDelivery checks a job against those that were acknowledged before its RECEIVE began.
func (c *crew) checkDelivery(r row, acknowledged []row) {
	overtakes := func(done row) bool { return done.k == r.k && done.id > r.id }
	switch due := time.UnixMicro(c.arrivals[r.id]).Add(queueDelay); {
	case !slices.Contains(c.present, r):
		c.w.fail("queue", "%s delivered %v, which is not a row of its relation", c.queue.handle, r)
	case slices.Contains(c.queue.skipped, r):
		c.w.fail("queue", "%s delivered %v, which preceded its start", c.queue.handle, r)
	case slices.Contains(c.queue.canceled, r):
		c.w.fail("queue", "%s delivered %v, which was canceled", c.queue.handle, r)
	case c.ofStream && slices.Contains(acknowledged, r):
		c.w.fail("queue", "%s delivered %v after its acknowledgment", c.queue.handle, r)
	case time.Until(due) > clockError:
		c.w.fail("queue", "%s delivered %v %v early", c.queue.handle, r, time.Until(due))
	case c.queue.how == "ordered" && !c.poisonous(r) && slices.ContainsFunc(acknowledged, overtakes):
		c.w.fail("queue", "%s delivered %v after a later job of its key", c.queue.handle, r)
	}
}

// checkQueue finishes all jobs. Each row of a stream must then have taken effect once or be a dead letter, and each row of a view at least once.
func (w *world) checkQueue(q *object) {
	c := w.newCrew(q)
	w.eventually("queue", func() string {
		c.run(math.MaxInt)
		for _, fields := range w.query("SHOW QUEUES") {
			mayDiscard := q.erased || !c.ofStream && w.find(q.inputs[0]).kind != table // the replacement of a view may remove rows
			if fields["name"] == w.qualified(q) && (fields["backlog"] != "0" || fields["discarded"] != "0" && !mayDiscard) {
				return fmt.Sprintf("%s has unfinished or discarded jobs: %v", q.handle, fields)
			}
		}
		w.catchUp()
		if text := c.compareEffects(nil, nil); text != "" {
			return q.handle + ": " + text
		}
		return ""
	})
}

// compareEffects accounts for each job. A poisonous one may be both unfinished and a dead letter, because it has been redriven.
func (c *crew) compareEffects(unfinished, poisonous []row) string {
	done := c.w.query(fmt.Sprintf("SELECT id, k, v FROM %s_done", c.queue.handle)).rows()
	jobs := after(c.present, c.queue.since)
	if !c.ofStream {
		if c.queue.how != "now" {
			jobs = c.present
		}
		missed := where(jobs, func(r row) bool { return !slices.ContainsFunc(done, func(d row) bool { return d.id == r.id }) })
		return compare(nil, missed, nil)
	}
	dead := c.w.query(fmt.Sprintf("SELECT DISTINCT job->>'id' AS id, job->>'k' AS k, job->>'v' AS v FROM %s_dead", c.queue.handle)).rows()
	canceled := where(c.queue.canceled, func(r row) bool { return slices.Contains(c.present, r) })
	done = slices.Concat(done, canceled, unfinished, where(poisonous, func(r row) bool { return !slices.Contains(dead, r) }))
	if c.queue.how == "now" {
		return compare(slices.Concat(done, dead), jobs, c.present)
	}
	return compare(slices.Concat(done, dead), jobs, jobs)
}
