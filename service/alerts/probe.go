package alerts

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/notify"
	"github.com/millrace/millrace/sql/syntax"
)

// testTimeout is how long a receiver has to accept a test notification.
const testTimeout = 10 * time.Second

// TestReceiver sends a test notification from this node to every URL of a receiver. The error names the URLs that did not accept it, without
// their secrets. It is not retryable, because a retry would notify the other URLs again.
func (t *Service) TestReceiver(ctx context.Context, r *internalv1.ReceiverDef) error {
	if syntax.LacksSecret(r.Type, r.Urls, r.Options) {
		return fault.SQL(fault.Conflict, "58000", "receiver %q was restored without its secret; set it with CREATE OR REPLACE RECEIVER", r.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	endpoints := notify.Receiver{Name: r.Name, Type: r.Type, URLs: r.Urls, Options: r.Options}.Endpoints()
	answers := make([]notify.Answer, len(endpoints))
	var g errgroup.Group
	for i, e := range endpoints {
		g.Go(func() error { answers[i] = notify.SendTest(ctx, t.client, e, t.Now()); return nil })
	}
	_ = g.Wait() // the goroutines return no errors
	var failures []string
	for i, a := range answers {
		if a.Outcome != notify.Taken {
			failures = append(failures, fmt.Sprintf("%s: %s", syntax.ShownURL(r.Type, endpoints[i].URL), a.Text))
		}
	}
	if len(failures) == 0 {
		return nil
	}
	return fault.SQL(fault.Conflict, "58000", "receiver %q did not accept the test notification (%s); check that it is running, or correct it with CREATE OR REPLACE RECEIVER",
		r.Name, strings.Join(failures, "; "))
}
