package replace

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
)

// After a failover, a target may be ahead of its sink's stored position. The sink must therefore write a key that an intermediate version of the
// view has changed, even if the last version agrees with the first. A pause gives the same position.
func TestSinkFollowsUndoneReplacement(t *testing.T) {
	n := start(t)
	hook := newWebhook(t)
	const view = "MATERIALIZED VIEW kept AS SELECT id FROM ids WHERE id > %d"
	n.SQL("CREATE TABLE ids (id BIGINT PRIMARY KEY); INSERT INTO ids VALUES (1), (2); CREATE "+view, 0)
	n.SQL("CREATE SINK hook FROM kept WITH (connector = 'webhook', url = '%s', key = 'id', commit = '20ms')", hook.url)
	hook.expect(t, `upsert {"id":1}`, `upsert {"id":2}`)
	sinkcheck.CatchUp(t, n)
	n.SQL("ALTER SINK hook PAUSE")
	for _, least := range []int{1, 0} {
		n.SQL("CREATE OR REPLACE "+view+"; ALTER MATERIALIZED VIEW kept WAIT FOR REPLACEMENT", least)
	}
	n.SQL("ALTER SINK hook RESUME")
	process.Eventually(t, func() error { // the deletion precedes it, unless both are in one batch
		hook.mu.Lock()
		defer hook.mu.Unlock()
		if got := hook.messages; len(got) == 0 || got[len(got)-1] != `upsert {"id":1}` {
			return fmt.Errorf("the webhook got %q", got)
		}
		return nil
	})
}
