package core

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/test/kit/process"
)

var (
	sinkChanges = flag.Int("sink.changes", 6000, "how many changes TestKafkaTransactions/sinks makes")
	sinkKeys    = flag.Int("sink.keys", 500, "over so many keys")
	sinkKills   = flag.Int("sink.kills", 1, "how often the node that writes is killed, and the target, too")
	sinkPause   = flag.Duration("sink.pause", time.Second, "how long the target hangs")
)

// kafkaSink writes a view whose rows come, change and go, and a stream of transactions, to topics of another cluster, while the node that writes and the
// target are killed and the target hangs. Whenever one looks the topic has the view's rows as of the tick that is named there; and each record comes once.
func kafkaSink(t *testing.T, nodes []*process.Node) {
	target := serve(t, "target")
	sql(t, nodes[0].GRPC, `CREATE STREAM moves (id BIGINT, n BIGINT); CREATE STREAM orders (n BIGINT);
		CREATE MATERIALIZED VIEW balances AS SELECT id, sum(n) AS n FROM moves GROUP BY id HAVING sum(n) / 7 % 3 <> 0`)
	made, step, steps := 0, 0, 1+3**sinkKills
	move := func(by *process.Node) {
		t.Helper()
		step++
		for to := *sinkChanges * step / steps; made < to; {
			next := min(to, made+2000)
			sql(t, by.GRPC, fmt.Sprintf("INSERT INTO moves SELECT g * 7919 %% %d, g FROM generate_series(%d, %d) AS x(g)", *sinkKeys, made, next-1))
			made = next
		}
	}
	orders := &orderer{t: t, nodes: nodes}
	if _, err := kadm.NewClient(kafkaClient(t, []*process.Node{target})).CreateTopic(t.Context(), 3, -1, nil, "_millrace_sinks"); err != nil { // as somebody who looks for it may do
		t.Fatal(err)
	}
	move(nodes[0])
	sql(t, nodes[0].GRPC, fmt.Sprintf(`CREATE CONNECTION other WITH (type = 'kafka', url = '%s');
		CREATE SINK told FROM balances WITH (connection = other, topic = 'balances', partitions = 1, commit = '200ms');
		CREATE SINK ordered FROM orders WITH (connection = other, topic = 'orders', partitions = 1)`, target.Kafka))
	writerOf(t, nodes, "told") // it has made the topic by then
	view := &sinkView{t: t, rows: map[string]string{}, known: map[string][]byte{}, notes: followTopic(t, target, "_millrace_sinks"), topic: followTopic(t, target, "balances")}
	view.compare(nodes[0], 0)
	for range *sinkKills {
		writer := writerOf(t, nodes, "told")
		other := nodes[(slices.Index(nodes, writer)+1)%len(nodes)]
		orders.transact(kgo.TryCommit, func() {
			writer.Kill()
			move(other)
		})
		view.compare(other, 0)
		writer.Restart()
		orders.transact(kgo.TryAbort, func() {
			target.Kill()
			move(other)
		})
		target.Restart()
		view.compare(other, 0)
		target.Pause()
		move(other)
		time.AfterFunc(*sinkPause, target.Resume)
		view.compare(other, 0)
	}
	newest, _ := one(t, nodes[0].GRPC, "SELECT max(_tick) AS tick FROM moves")["tick"].(json.Number).Int64()
	view.compare(nodes[0], newest)

	writerOf(t, nodes, "ordered")
	topic := followTopic(t, target, "orders")
	topic.sameOrders(orders.all)
	t.Run("retention", func(t *testing.T) { sinkMisses(t, nodes[0], orders, topic) })
	sql(t, nodes[0].GRPC, "DROP SINK told; DROP SINK ordered; DROP MATERIALIZED VIEW balances; DROP STREAM moves; DROP STREAM orders")
	view.notes.until(func() string {
		for key, value := range view.known {
			if value != nil {
				return fmt.Sprintf("a dropped sink is still known to the target: %s is %s", key, value)
			}
		}
		return ""
	}, view.note)
}

// writerOf waits until a sink runs, and returns the node that writes.
func writerOf(t *testing.T, nodes []*process.Node, name string) (writer *process.Node) {
	t.Helper()
	eventually(t, func() string {
		all := sql(t, nodes[0].GRPC, "SHOW SINKS")
		for _, r := range all {
			for _, s := range nodes {
				if r["name"] == name && r["state"] == "running" && s.Name == r["node"] {
					writer = s
					return ""
				}
			}
		}
		return fmt.Sprintf("%v doesn't run: %v", name, all)
	})
	return writer
}

// topicReader reads what is committed of the first partition of a topic.
type topicReader struct {
	t     *testing.T
	topic string
	cl    *kgo.Client
	next  int64
}

func followTopic(t *testing.T, target *process.Node, topic string) *topicReader {
	return &topicReader{t: t, topic: topic, cl: kafkaClient(t, []*process.Node{target}, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond), kgo.KeepControlRecords())}
}

// read takes all records that the topic has by now, once the transactions that they are of have ended. It fails when that takes too long.
func (f *topicReader) read(take func(*kgo.Record)) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
	defer cancel()
	ends, err := kadm.NewClient(f.cl).ListEndOffsets(ctx, f.topic)
	if err == nil {
		err = ends.Error()
	}
	for end := ends[f.topic][0].Offset; err == nil && f.next < end; err = ctx.Err() {
		f.cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if f.next = r.Offset + 1; !r.Attrs.IsControl() {
				take(r)
			}
		})
	}
	return err
}

// until reads until check is content.
func (f *topicReader) until(check func() string, take func(*kgo.Record)) {
	f.t.Helper()
	eventuallyWithin(f.t, 3*stepTimeout+*sinkPause, func() string {
		if err := f.read(take); err != nil {
			return fmt.Sprintf("topic %q, offset %d: %v", f.topic, f.next, err)
		}
		return check()
	})
}

// sinkView is what the sink "told" has written, and the tick that the target names.
type sinkView struct {
	t            *testing.T
	notes, topic *topicReader
	known        map[string][]byte // what the target says of each sink
	tick         int64
	rows         map[string]string // as of tick
	ahead        []*kgo.Record     // of later ticks
}

func (f *sinkView) note(r *kgo.Record) {
	var note struct {
		Tick int64
		Sink string
	}
	if f.known[string(r.Key)] = r.Value; r.Value == nil {
		return
	}
	if err := json.Unmarshal(r.Value, &note); err != nil {
		f.t.Fatalf("the target says of sink %s %q", r.Key, r.Value)
	}
	if note.Sink == "told" {
		f.tick = max(f.tick, note.Tick)
	}
}

// compare waits until the target names a tick that is no older than least, or with 0 a new one, and compares it with the view at that tick.
func (f *sinkView) compare(by *process.Node, least int64) {
	f.t.Helper()
	before := f.tick
	f.notes.until(func() string {
		if f.tick < least || least == 0 && f.tick == before {
			return fmt.Sprintf("the target is at tick %d, and was at %d: %v", f.tick, before, sql(f.t, by.GRPC, "SHOW SINKS"))
		}
		return ""
	}, f.note)
	f.topic.until(func() string { return "" }, func(r *kgo.Record) { f.ahead = append(f.ahead, r) })
	for ; len(f.ahead) > 0; f.ahead = f.ahead[1:] {
		r := f.ahead[0]
		if tick, err := strconv.ParseInt(string(r.Headers[0].Value), 10, 64); err != nil || tick > f.tick {
			break
		}
		if delete(f.rows, string(r.Key)); r.Value != nil {
			f.rows[string(r.Key)] = string(r.Value)
		}
	}
	want := map[string]string{}
	for _, r := range sql(f.t, by.GRPC, fmt.Sprintf("SELECT id, n FROM balances AS OF TICK %d", f.tick)) {
		want[fmt.Sprint(r["id"])] = fmt.Sprintf(`{"id":%v,"n":%v}`, r["id"], r["n"])
	}
	f.t.Logf("%v: tick %d, %d rows", time.Now().Format(time.TimeOnly), f.tick, len(want))
	if !maps.Equal(want, f.rows) {
		got, all := maps.Clone(f.rows), len(want)
		maps.DeleteFunc(got, func(id, row string) bool { return want[id] == row })
		maps.DeleteFunc(want, func(id, row string) bool { return f.rows[id] == row })
		f.t.Fatalf("at tick %d the target has %d rows, the view %d; only there are %v\nand here %v", f.tick, len(f.rows), all, got, want)
	}
}

// orderer writes numbers to the stream orders, in transactions of Kafka's clients.
type orderer struct {
	t     *testing.T
	nodes []*process.Node
	cl    *kgo.Client
	n     int
}

// transact writes a transaction around something that happens meanwhile. Whether it is committed then is for the stream to tell.
func (o *orderer) transact(try kgo.TransactionEndTry, meanwhile func()) {
	o.t.Helper()
	if o.cl == nil {
		o.cl = kafkaClient(o.t, o.nodes, kgo.TransactionalID("orderer"), kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	}
	ctx, cancel := context.WithTimeout(o.t.Context(), stepTimeout)
	defer cancel()
	send := func() {
		for range 50 {
			o.n++
			o.cl.Produce(ctx, kgo.StringRecord(fmt.Sprintf(`{"n":%d}`, o.n)), nil)
		}
	}
	err := o.cl.BeginTransaction()
	send()
	meanwhile()
	send()
	if err == nil {
		err = o.cl.Flush(ctx)
	}
	if err == nil {
		err = o.cl.EndTransaction(ctx, try)
	}
	if err != nil { // the next client with this id ends it
		o.t.Logf("a transaction: %v", err)
		o.cl.Close()
		o.cl = nil
	}
}

// all returns the records that the stream has, sorted as texts.
func (o *orderer) all() (out []string) {
	for _, r := range sql(o.t, o.nodes[0].GRPC, "SELECT n FROM orders") {
		out = append(out, fmt.Sprintf(`{"n":%v}`, r["n"]))
	}
	slices.Sort(out)
	return out
}

// sameOrders waits until the topic has the records that are wanted, each once. These are asked for anew, as a commit is acknowledged before the
// partitions hear of it.
func (f *topicReader) sameOrders(wanted func() []string) {
	f.t.Helper()
	var got []string
	f.until(func() string {
		want := wanted()
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Sprintf("the stream has %d records, the target %d:\n%s\n%s", len(want), len(got), want, got)
		}
		return ""
	}, func(r *kgo.Record) { got = append(got, string(r.Value)) })
}

// sinkMisses deletes records that a paused sink hasn't taken: it fails and says so, until it is told to go on with what is left.
func sinkMisses(t *testing.T, node *process.Node, orders *orderer, topic *topicReader) {
	sql(t, node.GRPC, "ALTER SINK ordered PAUSE")
	admin := kadm.NewClient(kafkaClient(t, []*process.Node{node}))
	orders.transact(kgo.TryCommit, func() {})
	eventually(t, func() string { // not before the transaction's markers have come to all partitions
		ends, err := admin.ListEndOffsets(t.Context(), "orders")
		if err != nil {
			return err.Error()
		}
		deleted, err := admin.DeleteRecords(t.Context(), ends.Offsets())
		if err == nil {
			err = deleted.Error()
		}
		if err != nil {
			return err.Error()
		}
		return ""
	})
	orders.transact(kgo.TryCommit, func() {})
	var want []string
	eventually(t, func() string { // a commit is acknowledged before the partitions hear of it
		if want = orders.all(); len(want) != 100 {
			return fmt.Sprintf("the stream has %d records after all but the last 100 were deleted", len(want))
		}
		return ""
	})
	sql(t, node.GRPC, "ALTER SINK ordered RESUME")
	eventually(t, func() string {
		if got := fmt.Sprint(sql(t, node.GRPC, "SHOW SINKS")); !strings.Contains(got, "retention deleted records") {
			return got
		}
		return ""
	})
	sql(t, node.GRPC, "ALTER SINK ordered RESUME WITH (start = 'earliest')")
	topic.sameOrders(func() []string { return want })
}
