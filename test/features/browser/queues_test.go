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
	b.awaitRow("address: released\n"+delayed, "delayed", "1")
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
	b.awaitRow("address: released\n"+delayed, "waiting")
	b.follow("Redrive dead letter 0")
	b.follow("Redrive")
	b.awaitRow("address: rejected\n"+letter, "waiting", "0")
	b.follow("Redrive dead letter 0")
	b.follow("Redrive")
	b.shows("already been redriven")
	b.expected("400")
	b.follow("Back")
	b.follow("Cancel job " + letter)
	b.follow("Cancel the job")
	b.shows("The job was canceled")
	b.lacks("address: rejected")
	b.follow("Waiting")
	b.awaitRow("address: released\n"+delayed, "waiting")
	b.lacks("address: running")
	b.follow("Resume")
	b.follow("Resume")
	b.ran(`ALTER QUEUE "Out/going" RESUME`)
	if jobs := p.node.Show(`RECEIVE 10 FROM "Out/going"`); len(jobs) != 1 || jobs[0]["address"] != "released" {
		t.Errorf("the queue delivers %v", jobs)
	}
}
