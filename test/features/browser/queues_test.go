package browser

import (
	"strings"
	"testing"
)

func (p *pagesTest) queues(t *testing.T, b *tab) {
	p.node.SQL(`CREATE STREAM mails (address TEXT); CREATE QUEUE "Out/going" ON mails WITH (backoff = '1 hour', lock_timeout = '1 hour');
		INSERT INTO mails VALUES ('rejected'), ('released'), ('running'), ('<b>' || repeat('x', 1000))`)
	defer p.node.SQL("DROP STREAM mails CASCADE")
	var letter, delayed string
	for _, job := range p.node.Show(`RECEIVE 10 FROM "Out/going" RETURNING *, _job_id`) {
		switch job["address"] {
		case "rejected":
			letter = job["_job_id"]
			p.node.SQL("REJECT '%s' REASON 'no such mailbox'", job["_receipt"])
		case "released":
			delayed = job["_job_id"]
			p.node.SQL("RELEASE '%s'", job["_receipt"])
		}
	}
	b.open("/streams/mails/readers")
	b.follow("Out/going")
	released := "address: released\n" + delayed + "\nLast failure: released"
	b.awaitRow(released, "delayed", "1")
	b.awaitRow("*", "in flight", "1")
	b.shows("address: <b>" + strings.Repeat("x", 100))
	b.awaitRow(`{"address": "rejected"}`+"\nno such mailbox", "1")
	p.check(b)

	b.follow("Pause")
	b.follow("Pause")
	b.ran(`ALTER QUEUE "Out/going" PAUSE`)
	b.open("/queues")
	b.awaitRow("Out/going paused\nqueue on mails")
	b.follow("Out/going")
	b.follow("Run now: job " + delayed)
	b.follow("Run now")
	b.awaitRow(released, "waiting")
	b.follow("Redrive dead letter 0")
	b.follow("Redrive")
	b.awaitRow("address: rejected\n"+letter, "waiting", "0")
	b.open("/do/redrive?name=Out/going&partition=0&offset=0")
	b.follow("Redrive")
	b.shows("already been redriven")
	b.expected("400")
	b.follow("Back")
	b.follow("Cancel job " + letter)
	b.follow("Cancel the job")
	b.shows("The job was canceled")
	b.lacks("address: rejected")
	b.follow("Waiting")
	b.awaitRow(released, "waiting")
	b.lacks("address: running")
	b.follow("Resume")
	b.follow("Resume")
	b.ran(`ALTER QUEUE "Out/going" RESUME`)
	if jobs := p.node.Show(`RECEIVE 10 FROM "Out/going"`); len(jobs) != 1 || jobs[0]["address"] != "released" {
		t.Errorf("the queue delivers %v", jobs)
	}
}

func (p *pagesTest) failingJobs(t *testing.T, b *tab) {
	p.node.SQL(`CREATE STREAM tasks (name TEXT, at TIMESTAMPTZ); CREATE QUEUE chores ON tasks WITH (deliver_at = 'at', backoff = '1 hour');
		INSERT INTO tasks SELECT 'task ' || n, now() + interval '1 day' + n * interval '1 second' FROM generate_series(1, 500) AS n;
		INSERT INTO tasks VALUES ('it''s broken', NULL)`)
	job := p.node.Show("RECEIVE FROM chores WAIT '1 minute' RETURNING _receipt, _job_id")[0]
	p.node.SQL("RELEASE '%s' REASON '<b>no route'", job["_receipt"])
	const jobs = `[aria-label="Jobs"] tbody tr`
	first := func(text string, rows int) {
		t.Helper()
		if got := b.texts(jobs); len(got) != rows || !strings.Contains(got[0], text) {
			t.Fatalf("want %d jobs from %q on, got %q", rows, text, got)
		}
	}
	b.setZone("Asia/Kolkata")
	b.open("/queues/chores")
	first("Last failure: <b>no route", 20)
	p.check(b)
	b.follow("Next")
	first("task 20,", 20)
	b.fill("sort", "due_last")
	b.follow("Show jobs")
	first("task 500,", 20)
	b.fill("q", "IT'S")
	b.follow("Show jobs")
	first("it's broken", 1)
	b.open("/queues/chores")
	b.follow("Failing")
	first("it's broken", 1)
	b.follow("Reschedule job " + job["_job_id"])
	b.fill("time", "2040-01-02T12:00")
	b.follow("Reschedule")
	b.shows("The job was rescheduled")
	const failing = "SELECT _due_at || _last_failure FROM queue_jobs('chores') WHERE _attempt > 0"
	p.node.Expect(failing, "[[2040-01-02 06:30:00+00<b>no route]]")
}

func (p *pagesTest) redrive(t *testing.T, b *tab) {
	p.node.SQL("CREATE STREAM parcels (n INT); CREATE QUEUE courier ON parcels; INSERT INTO parcels VALUES (1), (2)")
	for range 2 {
		p.node.SQL("REJECT '%s'", p.node.Show("RECEIVE FROM courier WAIT '1 minute'")[0]["_receipt"])
	}
	p.node.Await("SELECT count(*) FROM courier_dead", "[[2]]")
	const tags, links = `[aria-label="Dead letters"] .tag`, `[aria-label="Dead letters"] .actions a`
	b.open("/queues/courier")
	b.awaitTexts(links, "Redrive", "Redrive")
	b.follow("Redrive") // the link, and then the button
	b.follow("Redrive")
	b.awaitTexts(tags, "redriven")
	b.awaitTexts(links, "Redrive")
	p.check(b)
	b.follow("Redrive all")
	b.follow("Redrive")
	b.shows("The dead letters were redriven")
	b.awaitTexts(tags, "redriven", "redriven")
	b.awaitTexts(links)
	b.follow("Redrive all")
	b.follow("Redrive")
	b.shows("Nothing was redriven")
	b.expected("400")
	p.node.Expect("SELECT count(*) FROM queue_jobs('courier')", "[[2]]")
}
