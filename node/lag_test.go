package node

import (
	"sync"
	"testing"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/test/kit/poll"
)

// A node that receives ticks, but applies no states, must not take a name for the stream that had it before.
func TestLaggingNodeUsesNoOldNames(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	current := startMember(t, func(cfg *Config) { cfg.Partitions, cfg.Replicas = 1, 1 })
	lagging := startMember(t, func(cfg *Config) { cfg.Join = []string{current.ports.gossip.Addr()} })
	if err := lagging.coord.Drain(t.Context(), lagging.id); err != nil { // so that no partition waits for it
		t.Fatal(err)
	}
	poll.Until(t, "the drain", func() bool {
		return len(current.applied.State().Partitions[0].Replicas) == 1 && current.applied.State().Partitions[0].Primary == string(current.id)
	})
	here, ignore := session.Own(current.sessions), func(*record.Delta) {}
	runIn(t, here, "CREATE STREAM s (n INT)", ignore)
	runIn(t, session.Own(lagging.sessions), "INSERT INTO s VALUES (1)", ignore)

	stalled, stall := make(chan struct{}), make(chan struct{})
	var once sync.Once
	resume := sync.OnceFunc(func() { close(stall) })
	defer resume()
	go lagging.coord.OnState(func(*internalv1.ClusterState) { once.Do(func() { close(stalled); <-stall }) })
	<-stalled
	runIn(t, here, "ALTER STREAM s RENAME TO old", ignore)
	runIn(t, here, "CREATE STREAM s (n INT)", ignore)
	poll.Until(t, "a tick with the change", func() bool {
		_, index := lagging.applied.Clock.Newest()
		return index >= current.applied.State().Index
	})

	var clients sync.WaitGroup
	for _, text := range []string{"SELECT n FROM s", "INSERT INTO s VALUES (2)", "DROP STREAM s"} {
		clients.Go(func() {
			parsed, _ := parser.Parse(text)
			if _, err := session.Own(lagging.sessions).Do(t.Context(), parsed[0], result.Rows(ignore)); fault.KindOf(err) != fault.Unavailable {
				t.Errorf("%s: got %v", text, err)
			}
		})
	}
	if _, err := lagging.gate.Logins.Open("127.0.0.1:1", ""); !fault.HasReason(err, catalogcache.ReasonTooStale) {
		t.Errorf("a login: got %v", err)
	}
	clients.Wait()
	poll.Until(t, "the node reports its lag", lagging.applied.Lagging)

	resume()
	runIn(t, session.Own(lagging.sessions), "SELECT n FROM s", func(d *record.Delta) {
		if d.N > 0 {
			t.Errorf("the new stream has %d rows", d.N)
		}
	})
}
