package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/faults/chaos/check"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
)

// A stream that forgets its records after a second, and a view that has counted them all: it can't be computed again from the stream, so
// whoever serves it must have its state from those who had it.
const (
	createBrief = `CREATE STREAM brief (k BIGINT, n BIGINT) WITH (format = 'json', key = 'k', retention = '1 second')`
	createKept  = `CREATE MATERIALIZED VIEW kept AS SELECT k, count(*) AS c FROM brief GROUP BY k`
	askKept     = `SELECT k, c FROM kept`
)

// keptKeys is how many keys are counted: enough for every partition to have some.
const keptKeys = 64

// tally is how often each key was sent, and was acknowledged.
type tally struct {
	mu          sync.Mutex
	sent, acked [keptKeys]int64
	tick        uint64 // the newest of an acknowledgement
}

func (t *tally) now() (sent, acked [keptKeys]int64, tick uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sent, t.acked, t.tick
}

// produceBrief sends records of the stream until ctx ends.
func (l *Load) produceBrief(ctx context.Context) {
	c := l.dial(ctx, 0)
	if c == nil {
		return
	}
	defer c.Close()
	var p *client.Producer
	for err := error(nil); p == nil; sleep(ctx, 100*time.Millisecond) {
		if p, err = c.Producer(ctx, "brief", client.WithTimeout(sendPatience)); err != nil && ctx.Err() != nil {
			return
		}
	}
	for n := 0; ctx.Err() == nil; n++ {
		k := n % keptKeys
		l.kept.mu.Lock()
		l.kept.sent[k]++
		l.kept.mu.Unlock()
		// An error leaves it open whether the record is there: it stays among those that were sent.
		err := p.Send(ctx, []byte(strconv.Itoa(k)), fmt.Appendf(nil, `{"k":%d,"n":%d}`, k, n), func(a client.Ack, err error) {
			if err != nil {
				l.failures.add("send: " + client.Reason(err))
				return
			}
			l.kept.mu.Lock()
			defer l.kept.mu.Unlock()
			l.kept.acked[k]++
			l.kept.tick = max(l.kept.tick, a.Tick)
		})
		if err != nil && ctx.Err() == nil {
			l.failures.add("send: " + client.Reason(err))
		}
		sleep(ctx, 5*time.Millisecond)
	}
	done, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishPatience)
	defer cancel()
	if err := p.Close(done); err != nil {
		l.failures.add("close: " + client.Reason(err))
	}
}

// askBrief asks one node after the other what was counted.
func (l *Load) askBrief(ctx context.Context) {
	for ; ctx.Err() == nil; sleep(ctx, 100*time.Millisecond+rand.N(400*time.Millisecond)) {
		nodes := l.c.Nodes()
		if n := nodes[rand.IntN(len(nodes))]; n.Serving() {
			_ = l.checkKept(ctx, n)
		}
	}
}

// checkKept compares what a node says of the view with what was sent and acknowledged. The error is that of the question.
func (l *Load) checkKept(ctx context.Context, n *cluster.Node) error {
	_, acked, tick := l.kept.now()
	rows, at, err := execute(ctx, n, nil, askKept, tick)
	if err != nil {
		if ctx.Err() == nil {
			l.failures.add("query: " + status.Code(err).String())
			l.definite("node "+n.Name+": "+askKept, err)
		}
		return err
	}
	sent, _, _ := l.kept.now()
	if why := check.Counted(rows, acked[:], sent[:]); why != "" {
		l.f.Add("kept", "node %s, at tick %d: %s", n.Name, at, why)
	}
	return nil
}

// CheckKept asks every node for the counts until it is answered.
func (l *Load) CheckKept(ctx context.Context, patience time.Duration) string {
	end := time.Now().Add(patience)
	for _, n := range l.c.Nodes() {
		for {
			err := l.checkKept(ctx, n)
			if err == nil {
				break
			}
			if time.Now().After(end) || ctx.Err() != nil {
				return fmt.Sprintf("node %s doesn't answer %s: %v", n.Name, askKept, strings.TrimSpace(err.Error()))
			}
			sleep(ctx, 200*time.Millisecond)
		}
	}
	return ""
}
