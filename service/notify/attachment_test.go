package notify

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func attachmentOf(records ...string) *Attachment {
	a := &Attachment{Statement: "TRACE slow WHERE host = 'a'", Tick: 1797757200009999, Warnings: []string{"2 of 7 records are attached"}}
	for i, text := range records {
		r := Record{Relation: "hosts"}
		if i > 0 {
			r = Record{Relation: "requests", Partition: new(int64(3)), Offset: new(int64(i))}
		}
		r.SetRecord([]byte(text))
		a.Records = append(a.Records, r)
	}
	return a
}

// The largest records of the most instances must fit into every receiver's limits.
func TestAttachmentsAreBounded(t *testing.T) {
	long := `{"text": "` + strings.Repeat("<é", 100_000) + `"}`
	n := noticeOf(t, strings.Repeat(`firing {"host":"a"} {} `+strings.Repeat("x", 2000)+"\n", maxNamed), "warning", 0)
	for i := range n.Changes {
		n.Changes[i].Attachment = attachmentOf(long, long, long, long, long, long, long, long, long, long)
	}
	if r := n.Changes[0].Attachment.Records[0]; !r.Truncated || !json.Valid(r.Record) {
		t.Errorf("a long record became %s", r.Record)
	}
	var slack slackBody
	decode(t, (&Endpoint{Receiver: Receiver{Type: Slack}}).Requests(n)[0], &slack)
	if size := utf8.RuneCountInString(slack.Text); size > 40_000 || strings.Count(slack.Text, "FIRING") != maxNamed || !strings.Contains(slack.Text, "did not fit") {
		t.Errorf("Slack received %d characters:\n%s", size, slack.Text)
	}
	if size := len((&Endpoint{Receiver: Receiver{Type: PagerDuty}}).Requests(n)[0].Body); size > 64<<10 {
		t.Errorf("PagerDuty received %d bytes", size)
	}
}

// secretRecords attaches the same record to every instance.
type secretRecords struct{}

func (secretRecords) Attach(_ context.Context, _ *Alert, firing []*Instance) (out []*Attachment) {
	for range firing {
		out = append(out, attachmentOf(`{"pin": "secret"}`))
	}
	return out
}

// A receiver that rejects records still gets the notification, and its response is not stored, although it quotes them.
func TestRejectedRecords(t *testing.T) {
	for _, kind := range []string{Webhook, Slack, PagerDuty, Alertmanager} {
		t.Run(kind, func(t *testing.T) {
			rejected, accepted := 0, 0
			rejecting(t, kind, nil, func(s *script, l *Lane, _ func(string) bool) {
				s.mu.Lock()
				s.answer = func(r Request) Answer {
					if strings.Contains(string(s.store.text), "secret") || strings.Contains(l.Failure(), "secret") {
						t.Errorf("a record was kept: %s %s", s.store.text, l.Failure())
					}
					if strings.Contains(string(r.Body), "secret") {
						rejected++
						return Answer{Outcome: Refused, Status: 413, Text: "HTTP 413: " + string(r.Body)}
					}
					if strings.Contains(string(r.Body), rejectedRecords) {
						accepted++
					}
					return Answer{Status: 200}
				}
				s.mu.Unlock()
				s.set(func(a *Alert) { a.Records = 1 })
				s.host("a", Firing)
				time.Sleep(150 * time.Second)
			})
			want := 1
			if kind == Alertmanager { // and two repetitions
				want = 3
			}
			if rejected != want || accepted != want {
				t.Errorf("%d requests were rejected and %d accepted, want %d each", rejected, accepted, want)
			}
		})
	}
}
