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

// An index on an expression adds a hidden column to its table. A webhook cannot be rewritten, so its sink would fail if that counted as a change.
func TestSinkIgnoresExpressionIndex(t *testing.T) {
	for _, paused := range []bool{false, true} {
		t.Run(fmt.Sprint("paused=", paused), func(t *testing.T) {
			n := start(t)
			hook := newWebhook(t)
			n.SQL("CREATE TABLE users (id BIGINT PRIMARY KEY, name TEXT); INSERT INTO users VALUES (1, 'Ann')")
			n.SQL("CREATE SINK hook FROM users WITH (connector = 'webhook', url = '%s', commit = '20ms')", hook.url)
			hook.expect(t, `upsert {"id":1,"name":"Ann"}`)
			sinkcheck.CatchUp(t, n)
			if paused {
				n.SQL("ALTER SINK hook PAUSE")
			}
			n.SQL("CREATE UNIQUE INDEX by_name ON users (lower(name))")
			n.SQL("INSERT INTO users VALUES (2, 'Bob')")
			n.SQL("DROP INDEX by_name")
			n.SQL("INSERT INTO users VALUES (3, 'ann')")
			if paused {
				n.SQL("ALTER SINK hook RESUME")
			}
			hook.expect(t, `upsert {"id":2,"name":"Bob"}`, `upsert {"id":3,"name":"ann"}`)

			// The hidden column now precedes a declared one.
			n.SQL("CREATE UNIQUE INDEX by_id ON users ((id + 1))")
			n.SQL("ALTER TABLE users ADD COLUMN age BIGINT")
			n.SQL("UPDATE users SET age = 30 WHERE id = 1")
			hook.expect(t, `upsert {"id":1,"name":"Ann","age":30}`)
			n.SQL("DROP INDEX by_id")
			n.SQL("UPDATE users SET age = 40 WHERE id = 2")
			hook.expect(t, `upsert {"id":2,"name":"Bob","age":40}`)
		})
	}
}
