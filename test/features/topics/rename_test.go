package topics

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// A Kafka client numbers its batches and commits its offsets by topic name, but a node keeps both with the log.

func (n *node) createNumbered(names ...string) {
	for _, name := range names {
		n.SQL("CREATE STREAM %s (id BIGINT) WITH (partitions = 1)", name)
	}
}

func (n *node) swapNames(a, b string) {
	n.SQL("ALTER STREAM %[1]s RENAME TO %[1]s_swap; ALTER STREAM %[2]s RENAME TO %[1]s; ALTER STREAM %[1]s_swap RENAME TO %[2]s", a, b)
}

// sendNumbered sends the records with the IDs from first to last, each in its own batch.
func (n *node) sendNumbered(c *kgo.Client, topic string, first, last int) {
	n.t.Helper()
	for id := first; id <= last; id++ {
		n.must(c.ProduceSync(n.t.Context(), &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, `{"id": %d}`, id)}).FirstErr())
	}
}

func (n *node) expectNumbered(stream, ids string) {
	n.t.Helper()
	n.expect("SELECT string_agg(id::text, ' ' ORDER BY _offset) FROM "+stream, "[["+ids+"]]")
}

func TestNamesAndLogsPart(t *testing.T) {
	shared := start(t)
	run := func(name string, test func(*testing.T, *node)) {
		t.Run(name, func(t *testing.T) { test(t, attach(t, shared.Node)) })
	}
	byName := kgo.MaxVersions(kversion.V3_7_0()) // later versions send topic IDs

	for prefix, options := range map[string][]kgo.Opt{"by_name": {byName}, "by_id": nil} {
		run("rename "+prefix, func(t *testing.T, n *node) {
			old, renamed, c := prefix+"_old", prefix+"_new", n.client(options...)
			n.createNumbered(old)
			n.sendNumbered(c, old, 1, 3)
			n.SQL("ALTER STREAM %s RENAME TO %s", old, renamed)
			c.PurgeTopicsFromClient(old)
			n.sendNumbered(c, renamed, 4, 7)
			n.expectNumbered(renamed, "1 2 3 4 5 6 7")
		})
		run("rename in a transaction "+prefix, func(t *testing.T, n *node) {
			old, renamed, c := prefix+"_txn_old", prefix+"_txn_new", n.client(append(options, kgo.TransactionalID(prefix))...)
			n.createNumbered(old)
			n.must(c.BeginTransaction())
			n.sendNumbered(c, old, 1, 2)
			n.SQL("ALTER STREAM %s RENAME TO %s", old, renamed)
			n.sendNumbered(c, renamed, 3, 5)
			n.must(c.EndTransaction(t.Context(), kgo.TryCommit))
			n.expectNumbered(renamed, "1 2 3 4 5")
		})
	}

	run("swap, and drop", func(t *testing.T, n *node) {
		c := n.client(byName)
		n.createNumbered("a", "b")
		n.sendNumbered(c, "a", 1, 1)
		n.sendNumbered(c, "b", 11, 18)
		n.swapNames("a", "b")
		n.sendNumbered(c, "a", 2, 3)
		n.sendNumbered(c, "b", 19, 19)
		n.expectNumbered("a", "11 12 13 14 15 16 17 18 2 3")
		n.expectNumbered("b", "1 19")
		n.SQL("DROP STREAM a")
		n.createNumbered("a")
		n.sendNumbered(c, "a", 4, 5)
		n.expectNumbered("a", "4 5")
	})

	run("rebuild and rename of a table", func(t *testing.T, n *node) {
		c := n.client(byName)
		send := func(topic string, id int) {
			n.must(c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: fmt.Append(nil, id), Value: fmt.Appendf(nil, `{"id": %d}`, id)}).FirstErr())
		}
		n.SQL("CREATE TABLE keyed (id BIGINT PRIMARY KEY) WITH (partitions = 1)")
		send("keyed", 1)
		n.SQL("ALTER TABLE keyed ADD COLUMN extra TEXT")
		send("keyed", 2)
		n.SQL("ALTER TABLE keyed RENAME TO rekeyed")
		send("rekeyed", 3)
		n.expect("SELECT id FROM rekeyed ORDER BY id", "[[1] [2] [3]]")
	})

	run("committed offsets", func(t *testing.T, n *node) {
		commit := func(topic string, at int64) {
			var offsets kadm.Offsets
			offsets.AddOffset(topic, 0, at, -1)
			n.must(n.admin.CommitAllOffsets(t.Context(), "g", offsets))
		}
		expect := func(want string) {
			t.Helper()
			offsets, err := n.admin.FetchOffsets(t.Context(), "g")
			n.must(err)
			var got []string
			for _, o := range offsets.Sorted() {
				got = append(got, fmt.Sprint(o.Topic, "=", o.At))
			}
			if strings.Join(got, " ") != want {
				t.Fatalf("the group has the offsets %v, want %s", got, want)
			}
		}
		n.admin = kadm.NewClient(n.client(byName))
		n.createNumbered("x", "y")
		commit("x", 5)
		commit("y", 7)
		n.swapNames("x", "y")
		expect("x=7 y=5")
		n.SQL("ALTER STREAM y RENAME TO z; DROP STREAM x")
		n.createNumbered("x")
		expect("z=5")
		commit("z", 6)
		n.SQL("ALTER STREAM z RENAME TO y")
		expect("y=6")
		_, err := n.admin.DeleteOffsets(t.Context(), "g", kadm.TopicsSet{"y": {0: {}}})
		n.must(err)
		expect("")
	})

	// This comes last, because it restarts the node.
	run("native client, and a restart", func(t *testing.T, n *node) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		native, err := client.Dial(ctx, []string{n.GRPC})
		n.must(err)
		defer native.Close()
		n.createNumbered("p", "q")
		producer, err := native.Producer(ctx, "p")
		n.must(err)
		send := func(id int) {
			n.must(producer.Send(ctx, nil, fmt.Appendf(nil, `{"id": %d}`, id), func(_ client.Ack, err error) {
				if err != nil {
					t.Error(err)
				}
			}))
			n.must(producer.Flush(ctx))
		}
		send(1)
		next, stop := iter.Pull2(native.Read(ctx, "p", client.Follow()))
		defer stop()
		_, err, _ = next()
		n.must(err)
		n.swapNames("p", "q")
		send(2)
		send(3)
		n.must(producer.Close(ctx))
		kafka := n.client(byName)
		n.sendNumbered(kafka, "q", 4, 5)
		for range 2 { // a running read stays with its log
			_, err, _ = next()
			n.must(err)
		}

		n.Kill()
		n.Restart()
		if rec, err, _ := next(); err == nil || !strings.Contains(err.Error(), "another stream has taken the name") {
			t.Errorf("the read resumed with %s, %v", rec.Value, err)
		}
		process.Eventually(t, func() error { return n.compare("SELECT count(*) FROM p", "[[2]]") })
		n.SQL("ALTER STREAM q RENAME TO r")
		n.sendNumbered(kafka, "r", 6, 7)
		n.expectNumbered("r", "1 4 5 6 7")
	})
}
