package sources

import (
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

type waiting time.Duration

func (w waiting) Waits() time.Duration { return time.Duration(w) }

// A source that has waited long for an answer is neither running nor caught up.
func TestNoAnswer(t *testing.T) {
	task := &task{status: newStatus(&Job{Targets: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 7}}}})}
	task.status.setLag("changes", lag{})
	task.health.Set(connect.Running)
	for _, c := range []struct {
		waits time.Duration
		want  *internalv1.ConnectorStatus
	}{
		{0, &internalv1.ConnectorStatus{State: connect.Running}},
		{2 * time.Second, &internalv1.ConnectorStatus{State: connect.Running}},
		{time.Minute, &internalv1.ConnectorStatus{State: connect.Away, Error: "no response for 1m0s", Behind: -1, BehindUs: -1}},
	} {
		w := connect.Waiter(waiting(c.waits))
		task.waiter.Store(&w)
		if got := task.report()[0]; got.State != c.want.State || got.Error != c.want.Error || got.Behind != c.want.Behind || got.BehindUs != c.want.BehindUs {
			t.Errorf("after %v: %v", c.waits, got)
		}
	}
}
