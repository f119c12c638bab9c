package grpcapi

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/test/kit/process"
)

func TestNamedProducer(t *testing.T) {
	n, s := start(t, "CREATE STREAM s (id BIGINT) WITH (key = 'id', partitions = 2)")
	if last := s.lastSequence(); last != 0 {
		t.Errorf("a new producer has the sequence %d", last)
	}
	s.refuses(numbered(2), "UNKNOWN_PRODUCER")
	for sequence := 1; sequence <= 70; sequence++ {
		resp, count := s.append(numbered(sequence)), 0
		for _, a := range resp.Appended {
			count += int(a.Count)
			if sequence == 70 {
				n.Expect(fmt.Sprintf("SET min_tick = %d; SELECT count(*) FROM s WHERE id > 690 AND _partition = %d AND _offset BETWEEN %d AND %d",
					resp.Tick, a.Partition, a.BaseOffset, a.BaseOffset+uint64(a.Count)-1), fmt.Sprintf("[[%d]]", a.Count))
			}
		}
		if resp.Duplicate || count != 10 {
			t.Fatalf("sequence %d: %v", sequence, resp)
		}
	}
	n.SQL("ALTER STREAM s SET (partitions = 5)")
	n.Kill()
	n.Restart()
	s = dial(t, n)
	if resp := s.append(numbered(7)); !resp.Duplicate || resp.Tick == 0 || s.lastSequence() != 70 {
		t.Errorf("a repetition gives %v", resp)
	}
	s.refuses(numbered(6), "DUPLICATE_SEQUENCE")
	s.refuses(numbered(72), "OUT_OF_SEQUENCE")
	s.refuses(&millracev1.AppendRequest{Stream: "s", Producer: "app", Sequence: 70, Records: rows(701, 710)}, "SEQUENCE_REUSED")
	for _, invalid := range []*millracev1.AppendRequest{
		{Producer: "app"}, {Sequence: 1}, {Producer: "app", Sequence: 71, IdempotencyKey: "k"}, {Producer: "a\x00", Sequence: 1}, {IdempotencyKey: strings.Repeat("k", 256)},
	} {
		invalid.Stream, invalid.Records = "s", rows(0, 0)
		s.refuses(invalid, "INVALID")
	}
	s.append(numbered(71))
	n.Expect(countIDs, "[[710 710]]")

	n.SQL("DROP STREAM s; CREATE STREAM s (id BIGINT)")
	if s.append(numbered(1)).Duplicate {
		t.Error("the producer has outlived its stream")
	}
}

// Three copies of a producer pipeline the same requests through different nodes.
func TestConcurrentCopiesOfAProducer(t *testing.T) {
	t.Parallel()
	const requests = 300
	nodes := process.StartCluster(t, 3)
	nodes[0].SQL("CREATE STREAM s (id BIGINT) WITH (key = 'id')")
	var copies sync.WaitGroup
	for _, n := range nodes {
		s := dial(t, n)
		copies.Go(func() {
			for {
				last, err := s.ingest.DescribeProducer(s.ctx, &millracev1.DescribeProducerRequest{Stream: "s", Producer: "app"})
				if err == nil && last.LastSequence == requests {
					return
				}
				if err == nil {
					err = s.pipeline(int(last.LastSequence)+1, min(int(last.LastSequence)+20, requests))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	copies.Wait()
	nodes[0].Expect(countIDs, "[[3000 3000]]")
	nodes[0].Expect("SELECT count(*) FROM (SELECT id, lag(id) OVER (PARTITION BY _partition ORDER BY _offset) AS before FROM s) q WHERE before > id", "[[0]]")
}

// pipeline sends some sequences without waiting, and then reads their responses.
func (s stubs) pipeline(from, to int) error {
	stream, err := s.ingest.AppendStream(s.ctx)
	for sequence := from; sequence <= to && err == nil; sequence++ {
		err = stream.Send(numbered(sequence))
	}
	for sequence := from; sequence <= to && err == nil; sequence++ {
		var resp *millracev1.AppendResponse
		if resp, err = stream.Recv(); resp.GetError() != nil && !strings.Contains(resp.Error.Message, "too long ago") {
			err = fmt.Errorf("%v", resp.Error)
		}
	}
	if err != nil {
		return err
	}
	return stream.CloseSend()
}

func TestIdempotencyKey(t *testing.T) {
	n, s := start(t, "CREATE STREAM s (id BIGINT) WITH (key = 'id', partitions = 2)")
	req := &millracev1.AppendRequest{Stream: "s", IdempotencyKey: "order-1", Records: rows(1, 10)}
	var attempts sync.WaitGroup
	duplicates := make([]bool, 8)
	for i := range duplicates {
		attempts.Go(func() {
			resp, err := s.ingest.Append(s.ctx, req)
			if duplicates[i] = resp.GetDuplicate(); err != nil {
				t.Error(err)
			}
		})
	}
	attempts.Wait()
	if got := strings.Count(fmt.Sprint(duplicates), "false"); got != 1 {
		t.Errorf("%d of the attempts report that they have appended the records", got)
	}
	n.SQL("ALTER STREAM s SET (partitions = 5)")
	if !s.append(req).Duplicate {
		t.Error("a repetition after a widening is no duplicate")
	}
	s.refuses(&millracev1.AppendRequest{Stream: "s", IdempotencyKey: "order-1", Records: rows(11, 20)}, "IDEMPOTENCY_KEY_REUSED")
	s.append(&millracev1.AppendRequest{Stream: "s", IdempotencyKey: "order-2", Records: rows(11, 20)})
	n.Expect(countIDs, "[[20 20]]")
}

func TestOtherBatchUnderAUsedSequence(t *testing.T) {
	n, s := start(t, "CREATE STREAM s (id BIGINT) WITH (partitions = 1)")
	batch := func(from, to int, mayDiffer bool) *millracev1.AppendRequest {
		records := formats.EncodeRecords(rows(from, to).Records)
		b := records.Batch(0)
		b.ProducerId, b.Sequence, b.MayDiffer = 77, 1, mayDiffer
		return &millracev1.AppendRequest{Stream: "s", Batch: b}
	}
	s.append(batch(1000, 2999, false)) // large enough for the node to compress it
	s.refuses(batch(3000, 4999, false), "SEQUENCE_REUSED")
	s.refuses(batch(3000, 3001, true), "SEQUENCE_REUSED")
	s.append(batch(3000, 4999, true))
	n.Kill()
	n.Restart()
	s = dial(t, n)
	s.append(batch(1000, 2999, false))
	s.refuses(batch(3000, 4999, false), "SEQUENCE_REUSED")
	n.Expect(countIDs, "[[2000 2000]]")
}

func TestDeadLettersAreCounted(t *testing.T) {
	n, s := start(t, `CREATE STREAM s (id BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second');
		CREATE TABLE t (id BIGINT PRIMARY KEY CHECK (id < 3));
		CREATE STREAM p WITH (proto = 'syntax = "proto3"; message M { string name = 1; }')`)
	records := func(values ...string) *millracev1.Records {
		out := &millracev1.Records{}
		for _, v := range values {
			out.Records = append(out.Records, &millracev1.Record{Value: []byte(v)})
		}
		return out
	}
	ahead := fmt.Sprintf(`{"at":%q}`, time.Now().AddDate(50, 0, 0).Format(time.RFC3339))
	for _, req := range []*millracev1.AppendRequest{
		{Stream: "s", Records: records(`{"id":1}`, `{"id":"x"}`, ahead)},
		{Stream: "t", Records: records(`{"id":1}`, `{"id":3}`, `{"id":4}`), IdempotencyKey: "k"},
		{Stream: "p", Records: records("\n\x01a", "\n\x01\xff", "\n\x05a", ""), Producer: "app", Sequence: 1},
	} {
		resp := s.append(req)
		if resp.DeadLetters != 2 || !strings.HasPrefix(resp.DeadLetterError, "record 1: ") {
			t.Errorf("%s: %v", req.Stream, resp)
		}
		n.Await(fmt.Sprintf("SELECT count(*) FROM dead_letters('%s')", req.Stream), "[[2]]")
	}
}

func TestHeaders(t *testing.T) {
	n, s := start(t, `CREATE STREAM s (id BIGINT) WITH (key = 'id', partitions = 1, seal_after = 0); CREATE QUEUE q ON s;
		CREATE MATERIALIZED VIEW traces AS SELECT _headers ->> 'trace' AS trace, count(*) AS n FROM s GROUP BY 1`)
	headers := []*millracev1.Header{{Name: "trace", Value: []byte("abc")}, {Name: "null"}, {Name: "empty", Value: []byte{}}}
	for _, count := range []int{2, 2000} { // the larger request stays encoded
		records := rows(1, count)
		for _, r := range records.Records[:count/2] {
			r.Headers = headers
		}
		s.append(&millracev1.AppendRequest{Stream: "s", Records: records})
	}
	n.Await("SELECT * FROM traces ORDER BY 1", "[[abc 1001] [<NULL> 1001]]")
	const asJSON = `[[{"null": null, "empty": "", "trace": "abc"}]]`
	n.Expect("RECEIVE FROM q WAIT '10 seconds' RETURNING _headers", asJSON)
	process.Eventually(t, func() error {
		if n.StoredBytes("log/column files/s") == 0 {
			return fmt.Errorf("the stream is not sealed")
		}
		return nil
	})
	n.Expect("SELECT _headers FROM s WHERE _offset = 2", asJSON)
	read, _, err := s.read(&millracev1.ReadRequest{Stream: "s", Limit: 2})
	if err != nil || !proto.Equal(&millracev1.Record{Headers: read[0].Headers}, &millracev1.Record{Headers: headers}) || read[1].Headers != nil {
		t.Errorf("Log.Read returns %v, %v", read, err)
	}
	first := process.Kafka(t, kgo.SeedBrokers(n.Kafka), kgo.ConsumeTopics("s")).PollRecords(s.ctx, 1).Records()
	if len(first) != 1 || fmt.Sprintf("%q", first[0].Headers) != `[{"trace" "abc"} {"null" ""} {"empty" ""}]` || first[0].Headers[1].Value != nil {
		t.Errorf("a Kafka consumer receives %v", first)
	}
	huge := []*millracev1.Header{{Name: "h", Value: make([]byte, 9<<20)}}
	s.refuses(&millracev1.AppendRequest{Stream: "s", Records: &millracev1.Records{Records: []*millracev1.Record{{Headers: huge}}}}, "RECORD_TOO_LARGE")
}

func TestNamesBelongToRoles(t *testing.T) {
	_, s := start(t, fmt.Sprintf(`CREATE TABLE s (id BIGINT PRIMARY KEY); CREATE STREAM jobs (id BIGINT); CREATE QUEUE q ON jobs;
		BEGIN; CREATE ROLE root LOGIN SUPERUSER PASSWORD '%[1]s'; CREATE ROLE ada LOGIN PASSWORD '%[1]s'; CREATE ROLE bob LOGIN PASSWORD '%[1]s';
		CREATE ROLE eve LOGIN PASSWORD '%[1]s'; GRANT SELECT, INSERT ON s TO ada, bob; COMMIT`, password))
	ada, bob, eve, root := s.as("ada"), s.as("bob"), s.as("eve"), s.as("root")
	calls := map[string]func(s stubs) error{
		"Append": func(s stubs) error { _, err := s.ingest.Append(s.ctx, numbered(1)); return err },
		"DescribeProducer": func(s stubs) error {
			_, err := s.ingest.DescribeProducer(s.ctx, &millracev1.DescribeProducerRequest{Stream: "s", Producer: "app"})
			return err
		},
		"Read": func(s stubs) error {
			_, _, err := s.read(&millracev1.ReadRequest{Stream: "s", Consumer: "app"})
			return err
		},
		"Commit": func(s stubs) error {
			_, err := s.log.Commit(s.ctx, &millracev1.CommitRequest{Stream: "s", Consumer: "app", Positions: []*millracev1.Position{{}}})
			return err
		},
		"Subscribe": func(s stubs) error {
			_, _, err := s.changes("s", func(*millracev1.SubscribeResponse) bool { return true })
			return err
		},
		"CommitTick": func(s stubs) error {
			_, err := s.sql.CommitTick(s.ctx, &millracev1.CommitTickRequest{View: "s", Consumer: "app", Tick: 1})
			return err
		},
	}
	for _, name := range []string{"Append", "DescribeProducer", "Read", "Commit", "Subscribe", "CommitTick"} {
		t.Log(name)
		s.fails(calls[name](eve), "PERMISSION_DENIED")
		s.must(calls[name](ada))
		s.fails(calls[name](bob), "PERMISSION_DENIED")
		s.must(calls[name](root))
	}
	// Without UPDATE, a later request cannot overwrite a row, and then does not use up its sequence.
	ada.refuses(&millracev1.AppendRequest{Stream: "s", Producer: "app", Sequence: 2, Records: rows(10, 11)}, "PERMISSION_DENIED")
	ada.append(numbered(2))
	for i, who := range []stubs{ada, bob} {
		if who.append(&millracev1.AppendRequest{Stream: "s", IdempotencyKey: "k", Records: rows(100+i, 100+i)}).Duplicate {
			t.Error("two roles share an idempotency key")
		}
	}
	_, err := ada.work(1).Recv()
	s.fails(err, "PERMISSION_DENIED")
}
