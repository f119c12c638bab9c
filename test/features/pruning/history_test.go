package pruning

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

// eventPartitions exceeds the cluster's three partitions, so the stream has two lanes.
const eventPartitions = 4

// epoch is the event time at which a history begins.
var epoch = time.Date(2024, 3, 30, 0, 0, 0, 0, time.UTC)

// history writes an awkward log: late, NULL and undecodable records, keys in the wrong partitions, and transactions that overlap,
// abort or stay open.
type history struct {
	t     *testing.T
	node  *process.Node
	rng   *rand.Rand
	plain *kgo.Client
	txns  []*kgo.Client
	open  []bool
	next  int // the number of the next record; its event time is about that many seconds after epoch
}

func newHistory(t *testing.T, node *process.Node, rng *rand.Rand) *history {
	h := &history{t: t, node: node, rng: rng, open: make([]bool, 2)}
	client := func(opts ...kgo.Opt) *kgo.Client {
		return process.Kafka(t, append(opts, kgo.SeedBrokers(node.Kafka), kgo.DefaultProduceTopic("events"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	}
	h.plain = client()
	for i := range h.open {
		h.txns = append(h.txns, client(kgo.TransactionalID(fmt.Sprint("txn", i)), kgo.TransactionTimeout(10*time.Minute)))
	}
	return h
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// step changes the log in one random way.
func (h *history) step(ctx context.Context) {
	switch x, txn := h.rng.IntN(100), h.rng.IntN(len(h.txns)); {
	case x < 35:
		h.produce(ctx, h.plain)
	case x < 60:
		if !h.open[txn] {
			h.must(h.txns[txn].BeginTransaction())
			h.open[txn] = true
		}
		h.produce(ctx, h.txns[txn])
	case x < 75:
		h.end(ctx, txn)
	case x < 90:
		h.node.SQL("%s", h.insert())
	default:
		h.node.SQL("BEGIN; %s; %s; COMMIT", h.insert(), h.insert())
	}
}

func (h *history) end(ctx context.Context, txn int) {
	if h.open[txn] {
		h.must(h.txns[txn].EndTransaction(ctx, kgo.TransactionEndTry(h.rng.IntN(3) > 0)))
		h.open[txn] = false
	}
}

// insert returns a statement whose rows the cluster places by their keys.
func (h *history) insert() string {
	from := h.next
	h.next += 1 + h.rng.IntN(3000)
	return fmt.Sprintf(`INSERT INTO events (n, k, at) SELECT i, 'k' || i %% 20, TIMESTAMPTZ '%s' + i * INTERVAL '1 second' FROM generate_series(%d, %d) AS g (i)`,
		epoch.Format(time.RFC3339), from, h.next-1)
}

// produce sends records to one partition, whatever their keys are.
func (h *history) produce(ctx context.Context, c *kgo.Client) {
	partition, odd, key := h.rng.Int32N(eventPartitions), h.rng.IntN(3) == 0, fmt.Sprint("k", h.rng.IntN(24))
	records := make([]*kgo.Record, 1+h.rng.IntN([]int{5, 300, 3000}[h.rng.IntN(3)]))
	for i := range records {
		at := epoch.Add(time.Duration(h.next+h.rng.IntN(20)) * time.Second)
		r := &kgo.Record{Partition: partition, Key: []byte("other"), Timestamp: at.Add(time.Hour)}
		text := func() string { return strconv.Quote(at.Format(time.RFC3339)) }
		format := `{"n": %d, "k": %q, "at": %s, "extra": 1}`
		r.Value = fmt.Appendf(nil, format, h.next, key, text())
		switch x := h.rng.IntN(400); {
		case !odd:
		case x == 0:
			at = epoch.Add(time.Duration(h.rng.IntN(h.next+1)) * time.Second)
			r.Value, r.Timestamp = fmt.Appendf(nil, format, h.next, key, text()), at
		case x == 1:
			r.Value = fmt.Appendf(nil, format, h.next, key, "null")
		case x == 2:
			r.Value = []byte("not JSON")
		case x == 3:
			r.Value = nil
		case x == 4:
			r.Value = fmt.Appendf(nil, `{"n": %d, "at": %s, "extra": "a dead letter once this column exists"}`, h.next, text())
		}
		records[i] = r
		h.next++
	}
	h.must(c.ProduceSync(ctx, records...).FirstErr())
}

// trim removes the beginning of each partition, up to an offset that may be within a batch or a transaction.
func (h *history) trim(ctx context.Context) {
	for txn := range h.txns {
		h.end(ctx, txn)
	}
	admin := kadm.NewClient(h.plain)
	process.Eventually(h.t, func() error { // the markers are appended shortly after a transaction has ended
		starts, err := admin.ListStartOffsets(ctx, "events")
		h.must(err)
		ends, err := admin.ListCommittedOffsets(ctx, "events")
		h.must(err)
		var to kadm.Offsets
		ends.Each(func(end kadm.ListedOffset) {
			start, _ := starts.Lookup("events", end.Partition)
			to.Add(kadm.Offset{Topic: "events", Partition: end.Partition, At: start.Offset + h.rng.Int64N((end.Offset-start.Offset)/3+1)})
		})
		deleted, err := admin.DeleteRecords(ctx, to)
		h.must(err)
		return deleted.Error()
	})
}
