package notify

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// remembering is a store without faults that returns what was saved.
type remembering struct{ sure }

func (s remembering) Load(context.Context) (told *Told, version int64, err error) {
	if s.store.version > 0 {
		err = json.Unmarshal(s.store.text, &told)
	}
	return told, s.store.version, err
}

// rejecting runs a lane to a receiver that refuses the requests for which rejects returns true. accepted reports whether an accepted request had a text.
func rejecting(t *testing.T, kind string, rejects func(body string) bool, do func(s *script, l *Lane, accepted func(string) bool)) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{world: &world{t: t, rand: rand.New(rand.NewPCG(1, 1))}, changed: make(chan struct{}), begun: time.Now()}
		s.alert = &Alert{Name: "slow", Severity: "warning", Fresh: true, Instances: map[string]*Instance{}}
		bodies := ""
		s.answer = func(r Request) Answer {
			if rejects(string(r.Body)) {
				return Answer{Outcome: Refused, Status: 400, Text: "HTTP 400"}
			}
			bodies += string(r.Body)
			return Answer{Status: 200}
		}
		lane := &Lane{Name: "test", Owner: "one", Endpoint: Endpoint{Receiver: Receiver{Name: "ops", Type: kind}}, Rows: s, Attacher: secretRecords{}, Store: remembering{sure{s.world}}, Poster: s}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { lane.Run(ctx) })
		do(s, lane, func(text string) bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return strings.Contains(bodies, text)
		})
		stop()
		running.Wait()
	})
}

func TestRejectedChangesAreRetried(t *testing.T) {
	for _, kind := range []string{Webhook, Slack, PagerDuty, Alertmanager} {
		t.Run(kind+" is repaired", func(t *testing.T) {
			var repaired time.Time
			rejecting(t, kind, func(string) bool { return time.Now().Before(repaired) }, func(s *script, l *Lane, accepted func(string) bool) {
				repaired = time.Now().Add(time.Hour)
				s.host("first-host", Firing)
				if time.Sleep(59 * time.Minute); l.Failure() != "HTTP 400" {
					t.Errorf("the failure is %q", l.Failure())
				}
				if time.Sleep(2 * retryAtMost); l.Failure() != "" || !accepted("first-host") {
					t.Errorf("after the repair: failure %q, delivered %v", l.Failure(), accepted("first-host"))
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				if len(s.got) > 200 {
					t.Errorf("%d requests: the retries do not back off", len(s.got))
				}
			})
		})
		t.Run(kind+" refuses one instance", func(t *testing.T) {
			rejecting(t, kind, func(body string) bool { return strings.Contains(body, "bad-host") }, func(s *script, l *Lane, accepted func(string) bool) {
				s.host("bad-host", Firing)
				time.Sleep(time.Minute)
				s.host("good-host", Firing)
				if time.Sleep(10 * time.Second); !accepted("good-host") || l.Failure() == "" {
					t.Errorf("the other instance is delivered: %v; the failure is %q", accepted("good-host"), l.Failure())
				}
				s.host("bad-host", Resolved)
				if time.Sleep(time.Hour); l.Failure() != "" {
					t.Errorf("the failure %q never ends", l.Failure())
				}
			})
		})
	}
	t.Run("an alert that resolves undelivered stays visible for a while", func(t *testing.T) {
		rejecting(t, Webhook, func(string) bool { return true }, func(s *script, l *Lane, _ func(string) bool) {
			s.host("a", Firing)
			time.Sleep(time.Minute)
			s.host("a", Resolved)
			if time.Sleep(failureShownFor / 2); l.Failure() == "" {
				t.Error("the failure is not reported")
			}
		})
	})
}
