package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/parser"
)

// startMember runs a node in this process until the test ends.
func startMember(t *testing.T, change func(*Config)) *Node {
	t.Helper()
	cfg := DefaultConfig()
	cfg.DataDir = t.TempDir()
	cfg.Listen, cfg.Gossip, cfg.HTTP, cfg.PG, cfg.Kafka = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Memory, cfg.StatementTimeout = 1<<30, 5*time.Minute
	change(&cfg)
	n := newNode(cfg, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- n.serve(ctx, func(Addresses) error { close(ready); return nil })
	}()
	stop := sync.OnceValue(func() error { cancel(); return <-ended })
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("the node has ended with %v", err)
		}
	})
	select {
	case <-ready:
	case err := <-ended:
		ended <- err
		t.Fatal(err)
	}
	return n
}

// runIn runs a statement in a session.
func runIn(t *testing.T, s *session.Session, text string, take func(*record.Delta)) {
	t.Helper()
	parsed, err := parser.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Do(t.Context(), parsed[0], result.Rows(take)); err != nil {
		t.Errorf("%s: %v", text, err)
	}
}

// TestReadWhileDrained drains a node after it has returned the first rows of a table, so the remaining partitions are no longer there when
// they are read.
func TestReadWhileDrained(t *testing.T) {
	const rows = 3000
	a := startMember(t, func(cfg *Config) { cfg.Partitions, cfg.Replicas = 16, 1 })
	startMember(t, func(cfg *Config) { cfg.Join = []string{a.ports.gossip.Addr()} })
	s := session.Own(a.sessions) // only within one session is a read guaranteed to see an earlier write
	runIn(t, s, "CREATE TABLE t (n BIGINT PRIMARY KEY, text TEXT)", func(*record.Delta) {})
	runIn(t, s, "INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, 3000) AS s(n)", func(*record.Delta) {})
	table := a.applied.Snapshot().Views[ids.StreamID(a.applied.Snapshot().ByName["t"].ID)]
	seen := map[int64]bool{}
	runIn(t, s, "SELECT n, text FROM t", func(d *record.Delta) {
		if len(seen) == 0 {
			drainedOf(t, a, table)
		}
		for i := range d.N {
			seen[d.Cols[0].Ints[i]] = true
		}
	})
	if len(seen) != rows {
		t.Errorf("%d of %d rows", len(seen), rows)
	}
}

// drainedOf drains a node and waits until it has no partition of a view.
func drainedOf(t *testing.T, n *Node, view *internalv1.ViewDef) {
	if err := n.coord.Drain(t.Context(), n.id); err != nil {
		t.Error(err)
		return
	}
	for p := range ids.PartitionID(n.applied.Snapshot().Partitions()) {
		err := errors.New("not asked")
		for ; fault.KindOf(err) != fault.NotPrimary; err = n.runtime.Reader().Read(t.Context(), ids.StreamID(view.Id), p, ids.Tick(view.CreatedTick), nil, func(*record.Delta) error { return nil }) {
			if retry.Pause(t.Context(), retry.Soon) != nil {
				t.Errorf("partition %d is still there: %v", p, err)
				return
			}
		}
	}
}
