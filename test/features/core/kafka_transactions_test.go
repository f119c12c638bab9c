package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

// TestKafkaTransactions has transactions of Kafka's clients on three nodes; the last part kills one.
func TestKafkaTransactions(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3)
	t.Run("isolation", func(t *testing.T) { transactionIsolation(t, nodes) })
	t.Run("fencing", func(t *testing.T) { transactionFencing(t, nodes) })
	t.Run("ends", func(t *testing.T) { transactionEnds(t, nodes) })
	t.Run("one tick", func(t *testing.T) { transactionTicks(t, nodes) })
	t.Run("sources", func(t *testing.T) { kafkaSource(t, nodes, "") })
	t.Run("sinks", func(t *testing.T) { kafkaSink(t, nodes) })
	t.Run("exactly once", func(t *testing.T) { transactionsExactlyOnce(t, nodes) })
}

// values reads a topic until the record with the last value has come, and returns all values by partition and offset.
func values(t *testing.T, c *kgo.Client, last string) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	var out []string
	for !slices.Contains(out, last) {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read %q before %q: %v", out, last, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { out = append(out, string(r.Value)) })
	}
	return out
}

// transactionIsolation: nobody who asks for committed records sees an aborted one, or one whose transaction is open, and SQL doesn't either.
func transactionIsolation(t *testing.T, nodes []*process.Node) {
	const topic = "isolation"
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	one := kgo.RecordPartitioner(kgo.ManualPartitioner())
	p := kafkaClient(t, nodes, kgo.TransactionalID("isolation"), kgo.DefaultProduceTopic(topic), one)
	do := func(commit kgo.TransactionEndTry, values ...string) {
		t.Helper()
		if err := p.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for _, v := range values {
			if err := p.ProduceSync(ctx, kgo.StringRecord(v)).FirstErr(); err != nil {
				t.Fatalf("%s: %v", v, err)
			}
		}
		if err := p.EndTransaction(ctx, commit); err != nil {
			t.Fatalf("%v, commit %v: %v", values, commit, err)
		}
	}
	do(kgo.TryCommit, "a", "b")
	do(kgo.TryAbort, "c", "d")
	do(kgo.TryCommit, "e")
	if err := p.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := p.ProduceSync(ctx, kgo.StringRecord("open")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	start := kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())
	all := kafkaClient(t, nodes, kgo.ConsumeTopics(topic), start)
	if got, want := values(t, all, "open"), []string{"a", "b", "c", "d", "e", "open"}; !slices.Equal(got, want) {
		t.Errorf("read uncommitted: %q, want %q", got, want)
	}
	committed := kafkaClient(t, nodes, kgo.ConsumeTopics(topic), start, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if got, want := values(t, committed, "e"), []string{"a", "b", "e"}; !slices.Equal(got, want) {
		t.Errorf("read committed: %q, want %q", got, want)
	}

	admin := kadm.NewClient(p)
	listed, err := admin.ListTransactions(ctx, nil, []string{"Ongoing"})
	if err != nil || len(listed) != 1 || listed["isolation"].State != "Ongoing" {
		t.Errorf("open transactions: %v, %v", listed, err)
	}
	described, err := admin.DescribeTransactions(ctx, "isolation")
	if err != nil || !described["isolation"].Topics.Lookup(topic, 0) {
		t.Errorf("what takes part: %v, %v", described, err)
	}
	producers, err := admin.DescribeProducers(ctx, kadm.TopicsSet{topic: {0: {}}})
	if err != nil || len(producers.SortedProducers()) != 1 || producers.SortedProducers()[0].CurrentTxnStartOffset < 0 {
		t.Errorf("producers of the partition: %v, %v", producers, err)
	}
	if err := p.EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	if got := values(t, committed, "open"); !slices.Equal(got, []string{"open"}) {
		t.Errorf("after the commit: %q", got)
	}
	eventually(t, func() string {
		if n := len(sql(t, nodes[1].GRPC, `SELECT value FROM isolation`)); n != 4 {
			return fmt.Sprintf("SQL sees %d records, want the 4 that were committed", n)
		}
		return ""
	})
}

// transactionFencing: who has the transactional id now is the only one who can commit.
func transactionFencing(t *testing.T, nodes []*process.Node) {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	start := func() *kgo.Client {
		p := kafkaClient(t, nodes, kgo.TransactionalID("fencing"), kgo.DefaultProduceTopic("fencing"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err := p.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		return p
	}
	zombie := start()
	if err := zombie.ProduceSync(ctx, kgo.StringRecord("old")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	heir := start()
	if err := heir.ProduceSync(ctx, kgo.StringRecord("new")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	err := zombie.ProduceSync(ctx, kgo.StringRecord("older")).FirstErr()
	if err == nil {
		err = zombie.EndTransaction(ctx, kgo.TryCommit)
	}
	if !errors.Is(err, kerr.ProducerFenced) && !errors.Is(err, kerr.InvalidProducerEpoch) {
		t.Errorf("the first producer goes on after another took its place: %v", err)
	}
	if err := heir.EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	c := kafkaClient(t, nodes, kgo.ConsumeTopics("fencing"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if got := values(t, c, "new"); !slices.Equal(got, []string{"new"}) {
		t.Errorf("committed: %q", got)
	}
}

// transactionTicks: what a producer commits to partitions of two topics is in a view over both as a whole, at every tick, and so it is for who asks for both.
func transactionTicks(t *testing.T, nodes []*process.Node) {
	const transactions, records = 25, 6
	sql(t, nodes[0].GRPC, `CREATE STREAM boarded (trip TEXT, n BIGINT) WITH (format = 'json'); CREATE STREAM alighted (trip TEXT, n BIGINT) WITH (format = 'json');
		CREATE MATERIALIZED VIEW trips AS SELECT trip, count(*) AS records FROM (SELECT trip FROM boarded UNION ALL SELECT trip FROM alighted) AS x GROUP BY trip`)
	reading, stop := context.WithCancel(t.Context())
	var readers, writers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	whole := make(chan string, 3*transactions)
	c, err := client.Dial(t.Context(), []string{nodes[1].GRPC})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	readers.Go(func() {
		for ch, err := range c.Subscribe(reading, "trips") {
			if err != nil {
				return
			}
			for _, r := range ch.Rows {
				if r.Weight != 1 || r.Values[1].Int != records {
					t.Errorf("tick %d has %d records of %s, with weight %d", ch.Tick, r.Values[1].Int, r.Values[0].Bytes, r.Weight)
				}
				select {
				case whole <- string(r.Values[0].Bytes):
				case <-reading.Done():
					return
				}
			}
		}
	})
	readers.Go(func() {
		for reading.Err() == nil {
			rows, err := c.Query(reading, "SELECT (SELECT count(*) FROM boarded) - (SELECT count(*) FROM alighted)")
			if err != nil {
				continue // the nodes are busy, or it is over
			}
			for rows.Next() {
				if n := rows.Values()[0].Int; n != 0 {
					t.Errorf("a query finds %d more records in one topic than in the other", n)
				}
			}
			rows.Close()
		}
	})
	for i, opts := range [][]kgo.Opt{nil, {kgo.MaxVersions(kversion.V3_8_0())}, nil} {
		writers.Go(func() {
			p := kafkaClient(t, nodes, append(opts, kgo.TransactionalID(fmt.Sprint("trips-", i)), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
			for n := range transactions {
				if err := p.BeginTransaction(); err != nil {
					t.Error(err)
					return
				}
				for k := range records {
					value := fmt.Appendf(nil, `{"trip":"%d-%d","n":%d}`, i, n, k)
					p.Produce(t.Context(), &kgo.Record{Topic: []string{"boarded", "alighted"}[k%2], Partition: int32((n + k/2) % 4), Value: value}, func(_ *kgo.Record, err error) {
						if err != nil {
							t.Errorf("a record: %v", err)
						}
					})
				}
				err := p.Flush(t.Context())
				if err == nil {
					err = p.EndTransaction(t.Context(), kgo.TransactionEndTry(n%5 != 4))
				}
				if err != nil {
					t.Errorf("a transaction: %v", err)
					return
				}
			}
		})
	}
	writers.Wait()
	seen := map[string]bool{}
	for len(seen) < 3*transactions*4/5 && !t.Failed() {
		select {
		case trip := <-whole:
			seen[trip] = true
		case <-time.After(stepTimeout):
			t.Fatalf("%d of %d transactions came", len(seen), 3*transactions*4/5)
		}
	}
}

// transactionEnds sends the requests themselves, as clients do that were started again, or gave up.
func transactionEnds(t *testing.T, nodes []*process.Node) {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	newer, older := kafkaClient(t, nodes), kafkaClient(t, nodes, kgo.MaxVersions(kversion.V3_8_0()))
	id := "ends"
	initialize := func(timeout time.Duration) *kmsg.InitProducerIDResponse {
		t.Helper()
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &id, int32(timeout.Milliseconds())
		resp, err := req.RequestWith(ctx, newer)
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	if resp := initialize(time.Hour); resp.ErrorCode != kerr.InvalidTransactionTimeout.Code {
		t.Errorf("a timeout of an hour: %v", kerr.ErrorForCode(resp.ErrorCode))
	}
	who := initialize(time.Minute)
	add := func(topic string) error {
		t.Helper()
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = id, who.ProducerID, who.ProducerEpoch
		req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}}
		resp, err := req.RequestWith(ctx, older)
		if err != nil {
			t.Fatal(err)
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	end := func(c *kgo.Client, epoch int16, commit bool) (*kmsg.EndTxnResponse, error) {
		t.Helper()
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = id, who.ProducerID, epoch, commit
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			t.Fatal(err)
		}
		return resp, kerr.ErrorForCode(resp.ErrorCode)
	}
	check := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	sql(t, nodes[0].GRPC, `CREATE STREAM ends (n BIGINT) WITH (format = 'json')`)
	_, err := end(older, who.ProducerEpoch, true)
	check("commit of a transaction that has nothing", err, kerr.InvalidTxnState)
	check("a topic that isn't there", add("nowhere"), kerr.UnknownTopicOrPartition)
	eventually(t, func() string { // clients ask again too, until the transaction's node has heard of the stream
		err = add("ends")
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err.Error()
		}
		return ""
	})
	check("a partition", err, nil)
	_, err = end(older, who.ProducerEpoch+1, true)
	check("commit by a later producer", err, kerr.ProducerFenced)
	for range 2 {
		_, err = end(older, who.ProducerEpoch, true)
		check("commit", err, nil)
	}
	_, err = end(older, who.ProducerEpoch, false)
	check("abort after the commit", err, kerr.InvalidTxnState)

	// The network brings a commit late, which the client has repeated by another connection long ago. The transaction that is open now isn't meant.
	late := dialCoordinator(t, older, id)
	again := kafkaClient(t, nodes, kgo.MaxVersions(kversion.V3_8_0()))
	check("the next transaction", add("ends"), nil)
	_, err = end(again, who.ProducerEpoch, true)
	check("its commit", err, nil)
	check("another transaction", add("ends"), nil)
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = 3, id, who.ProducerID, who.ProducerEpoch, true
	if _, err := late.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		t.Fatal(err)
	}
	if answer, err := io.ReadAll(late); err != nil || len(answer) > 0 {
		t.Errorf("a late commit is answered with %d bytes, %v", len(answer), err)
	}
	described, err := kadm.NewClient(newer).DescribeTransactions(ctx, id)
	if state := described[id].State; err != nil || state != "Ongoing" {
		t.Errorf("after a late commit of the one before, the transaction is in state %q (%v)", state, err)
	}
	_, err = end(again, who.ProducerEpoch, false)
	check("its abort", err, nil)

	// The newer way: each end is told the epoch of the next transaction.
	check("the next transaction", add("ends"), nil)
	for range 2 {
		resp, err := end(newer, who.ProducerEpoch, false)
		check("abort", err, nil)
		if resp.ProducerEpoch != who.ProducerEpoch+1 {
			t.Errorf("epoch %d after the abort, it was %d", resp.ProducerEpoch, who.ProducerEpoch)
		}
	}

	// Who doesn't end a transaction in time has it ended.
	who = initialize(time.Second)
	check("a transaction that nobody ends", add("ends"), nil)
	eventually(t, func() string {
		described, err := kadm.NewClient(newer).DescribeTransactions(ctx, id)
		if state := described[id].State; err != nil || state != "CompleteAbort" {
			return fmt.Sprintf("the transaction whose time is over is in state %q (%v)", state, err)
		}
		return ""
	})
	_, err = end(older, who.ProducerEpoch, true)
	check("its commit after the timeout", err, kerr.InvalidTxnState)
}

// dialCoordinator connects to the node that coordinates a transactional id.
func dialCoordinator(t *testing.T, c *kgo.Client, id string) net.Conn {
	t.Helper()
	found := kadm.NewClient(c).FindTxnCoordinators(t.Context(), id)[id]
	if found.Err != nil {
		t.Fatal(found.Err)
	}
	conn, err := net.Dial("tcp", net.JoinHostPort(found.Host, fmt.Sprint(found.Port)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(stepTimeout)); err != nil {
		t.Fatal(err)
	}
	return conn
}

// transactionsExactlyOnce has members of a group pass records from one topic to another, within transactions, while a node is killed: each record arrives
// once for those who read what was committed.
func transactionsExactlyOnce(t *testing.T, nodes []*process.Node) {
	const records, members = 3000, 2
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	in := kafkaClient(t, nodes[:1], kgo.DefaultProduceTopic("in"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	send := func(from, to int) {
		for i := from; i < to; i++ {
			in.Produce(ctx, kgo.StringRecord(strconv.Itoa(i)), func(_ *kgo.Record, err error) {
				if err != nil {
					t.Errorf("the input's record %d: %v", i, err)
				}
			})
		}
		if err := in.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	send(0, records/2)
	working, done := context.WithCancel(ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer done()
	var committed atomic.Int64
	for m := range members {
		all.Go(func() {
			// A client may give up for good: this one does so where it misses its coordinator's node in the list of nodes while it asks for it. Then the
			// application begins anew, and still nothing is there twice.
			for try := 1; ; try++ {
				err := passOn(ctx, working, nodes, fmt.Sprintf("copier-%d", m), &committed)
				if err == nil || working.Err() != nil {
					return
				}
				if t.Logf("member %d: %v", m, err); try == 3 {
					t.Errorf("member %d gave up %d times", m, try)
					return
				}
			}
		})
	}
	eventually(t, func() string {
		if committed.Load() < records/5 {
			return fmt.Sprintf("%d records were passed on", committed.Load())
		}
		return ""
	})
	nodes[2].Kill()
	send(records/2, records)

	out := kafkaClient(t, nodes[:1], kgo.ConsumeTopics("out"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	seen := map[string]int{}
	read := func(enough func() bool) {
		t.Helper()
		for !enough() {
			fetches := out.PollFetches(ctx)
			if ctx.Err() != nil {
				t.Fatalf("%d of %d records arrived", len(seen), records)
			}
			fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Value)]++ })
		}
	}
	read(func() bool { return len(seen) == records })
	// A repeat could come behind the last new record: so all is read that is there once nobody passes on any more, up to a record sent last to each partition.
	done()
	all.Wait()
	ends, err := kadm.NewClient(in).ListEndOffsets(ctx, "out")
	if err != nil || ends.Error() != nil {
		t.Fatal(err, ends.Error())
	}
	last := kafkaClient(t, nodes[:1], kgo.RecordPartitioner(kgo.ManualPartitioner()))
	ends.Each(func(o kadm.ListedOffset) {
		if err := last.ProduceSync(ctx, &kgo.Record{Topic: "out", Partition: o.Partition, Value: []byte("last")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	})
	read(func() bool { return seen["last"] == len(ends["out"]) })
	for v, n := range seen {
		if n > 1 && v != "last" {
			t.Errorf("record %s arrived %d times", v, n)
		}
	}
}

// passOn copies records from in to out until working ends, and then ends its transaction.
func passOn(ctx, working context.Context, nodes []*process.Node, id string, committed *atomic.Int64) error {
	seeds := []string{nodes[0].Kafka, nodes[1].Kafka}
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(seeds...), kgo.TransactionalID(id), kgo.ConsumerGroup("copiers"), kgo.ConsumeTopics("in"),
		kgo.DefaultProduceTopic("out"), kgo.AllowAutoTopicCreation(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxPartitionBytes(2000), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.TransactionTimeout(10*time.Second), kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(300*time.Millisecond))
	if err != nil {
		return err
	}
	defer s.Close()
	for working.Err() == nil {
		fetches := s.PollFetches(working)
		if fetches.NumRecords() == 0 {
			continue // errors pass: the client tries again
		}
		if err := s.Begin(); err != nil {
			return err
		}
		promise := kgo.AbortingFirstErrPromise(s.Client())
		fetches.EachRecord(func(r *kgo.Record) {
			s.Produce(ctx, &kgo.Record{Key: r.Key, Value: r.Value}, promise.Promise())
		})
		ok, err := s.End(ctx, kgo.TransactionEndTry(promise.Err() == nil))
		if err != nil {
			return err
		}
		if ok {
			committed.Add(int64(fetches.NumRecords()))
		}
	}
	return nil
}
