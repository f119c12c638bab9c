package grpcapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// read returns the records and the last checkpoint of a read that ends by itself.
func (s stubs) read(req *millracev1.ReadRequest) (records []*millracev1.ReadRecord, checkpoint *millracev1.CommitRequest, err error) {
	stream, err := s.log.Read(s.ctx, req)
	for err == nil {
		var resp *millracev1.ReadResponse
		if resp, err = stream.Recv(); resp.GetCheckpoint() != nil {
			checkpoint = resp.Checkpoint
		}
		records = append(records, resp.GetRecords()...)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return records, checkpoint, err
}

// consume reads the stream s as the consumer "app", expects a number of records, and commits.
func (s stubs) consume(req *millracev1.ReadRequest, want int) {
	s.t.Helper()
	req.Stream, req.Consumer = "s", "app"
	records, checkpoint, err := s.read(req)
	if s.must(err); len(records) != want {
		s.t.Fatalf("read %d records, want %d", len(records), want)
	}
	_, err = s.log.Commit(s.ctx, checkpoint)
	s.must(err)
}

func awaitLag(t *testing.T, n *process.Node, want func(int) bool) {
	t.Helper()
	process.Eventually(t, func() error {
		groups := n.Show("SHOW GROUPS")
		if lag, err := strconv.Atoi(groups[0]["lag"]); err != nil || !want(lag) {
			return fmt.Errorf("SHOW GROUPS returns %v", groups)
		}
		return nil
	})
}

func TestNamedConsumer(t *testing.T) {
	n, s := start(t, "CREATE STREAM s (id BIGINT) WITH (key = 'id', partitions = 2)")
	s.append(numbered(1))
	// The first read fixes the start, even if it never commits.
	if records, _, err := s.read(&millracev1.ReadRequest{Stream: "s", Consumer: "app", FromEnd: true}); err != nil || len(records) > 0 {
		t.Fatalf("got %v, %v", records, err)
	}
	n.SQL("ALTER STREAM s SET (partitions = 5)")
	s.append(numbered(2))
	s.append(numbered(3))
	s.consume(&millracev1.ReadRequest{FromEnd: true, Limit: 7}, 7)
	n.Kill()
	n.Restart()
	s = dial(t, n)
	s.consume(&millracev1.ReadRequest{FromEnd: true}, 13)
	s.consume(&millracev1.ReadRequest{}, 0)

	s.append(numbered(4))
	awaitLag(t, n, func(lag int) bool { return lag >= 10 })
	ctx, cancel := context.WithCancel(s.ctx)
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		stream, err := s.log.Read(ctx, &millracev1.ReadRequest{Stream: "s", Consumer: "app", Follow: true})
		for err == nil {
			var resp *millracev1.ReadResponse
			if resp, err = stream.Recv(); resp.GetCheckpoint() != nil {
				_, err = s.log.Commit(s.ctx, resp.Checkpoint)
			}
		}
	}()
	s.append(numbered(5))
	awaitLag(t, n, func(lag int) bool { return lag == 0 }) // the markers of the producer's commits have offsets too
	cancel()
	<-followed

	n.SQL("ALTER CONSUMER GROUP app RESET OFFSETS TO EARLIEST")
	s.consume(&millracev1.ReadRequest{}, 50)
	s.append(numbered(6))
	n.SQL("TRUNCATE s")
	_, _, err := s.read(&millracev1.ReadRequest{Stream: "s", Consumer: "app"})
	s.fails(err, "RECORDS_REMOVED")
	n.SQL("ALTER CONSUMER GROUP 'app' RESET OFFSETS TO EARLIEST")
	s.append(numbered(7))
	s.consume(&millracev1.ReadRequest{}, 10)

	_, err = s.log.Commit(s.ctx, &millracev1.CommitRequest{Stream: "s", Consumer: "app", Positions: []*millracev1.Position{{Partition: 5}}})
	s.fails(err, "INVALID")
	s.append(numbered(8))
	if got := process.Kafka(t, kgo.SeedBrokers(n.Kafka), kgo.ConsumeTopics("s"), kgo.ConsumerGroup("app")).PollRecords(s.ctx, 1).Records(); len(got) != 1 || string(got[0].Value) < `{"id":71}` {
		t.Errorf("a Kafka consumer of the group begins with %v", got)
	}
	_, _, err = s.read(&millracev1.ReadRequest{Stream: "s", Consumer: "app"})
	s.fails(err, "CONFLICT")
}

// changes subscribes to a view as "app" until a checkpoint for which done is true. It describes each row by its snapshot flag, weight and first value.
func (s stubs) changes(view string, done func(*millracev1.SubscribeResponse) bool) (rows []string, _ *millracev1.CommitTickRequest, _ error) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stream, err := s.sql.Subscribe(ctx, &millracev1.SubscribeRequest{View: view, Consumer: "app"})
	for err == nil {
		var resp *millracev1.SubscribeResponse
		resp, err = stream.Recv()
		for _, r := range resp.GetRows() {
			rows = append(rows, fmt.Sprint(resp.Snapshot, r.Weight, r.Row.Values[0].GetBigint()))
		}
		if resp.GetCheckpoint() != nil && done(resp) {
			slices.Sort(rows)
			return rows, resp.Checkpoint, nil
		}
	}
	return nil, nil, err
}

func TestNamedSubscriberOutlastsTheHistory(t *testing.T) {
	const views = "CREATE MATERIALIZED VIEW %s WITH (history = '1 second') AS SELECT count(*) AS n FROM s;"
	n, s := start(t, "CREATE STREAM s (id BIGINT);"+fmt.Sprintf(views, "v")+fmt.Sprintf(views, "unheld"))
	expect := func(through uint64, want string) {
		t.Helper()
		rows, checkpoint, err := s.changes("v", func(resp *millracev1.SubscribeResponse) bool { return resp.Tick >= through })
		if s.must(err); fmt.Sprint(rows) != want {
			t.Fatalf("got %v, want %s", rows, want)
		}
		_, err = s.sql.CommitTick(s.ctx, checkpoint)
		s.must(err)
	}
	s.append(numbered(1))
	n.Await("SELECT n FROM v", "[[10]]")
	expect(0, "[true 1 10]")
	tick := s.append(numbered(2)).Tick
	// Wait until a view without subscribers has discarded that change. It does so when later changes arrive.
	process.Eventually(t, func() error {
		s.append(&millracev1.AppendRequest{Stream: "s", Records: rows(0, 0)})
		if _, err := n.Try(fmt.Sprintf("SELECT * FROM unheld AS OF TICK %d", tick)); process.SQLState(err) != "72000" {
			return fmt.Errorf("the tick is still retained: %v", err)
		}
		return nil
	})
	shown := n.Show("SHOW SUBSCRIBERS")
	if lag, _ := strconv.Atoi(shown[0]["lag_ms"]); len(shown) != 1 || shown[0]["name"] != "app" || shown[0]["view"] != "v" || lag < 1000 {
		t.Errorf("SHOW SUBSCRIBERS returns %v", shown)
	}
	n.Stop()
	n.Restart()
	s = dial(t, n)
	rows, _, err := s.changes("v", func(resp *millracev1.SubscribeResponse) bool { return resp.Tick >= tick })
	if s.must(err); !slices.Contains(rows, "false -1 10") || slices.ContainsFunc(rows, func(r string) bool { return r[0] == 't' }) {
		t.Errorf("it resumes with %v", rows)
	}

	n.SQL("DROP MATERIALIZED VIEW v; TRUNCATE s;"+views, "v")
	_, _, err = s.changes("v", func(*millracev1.SubscribeResponse) bool { return true })
	s.fails(err, "TICK_NOT_RETAINED")
	_, err = s.sql.CommitTick(s.ctx, &millracev1.CommitTickRequest{View: "v", Consumer: "app"})
	s.must(err)
	n.Await("SHOW SUBSCRIBERS", "[]")
	expect(0, "[true 1 0]")
}

// work begins a call for the queue q.
func (s stubs) work(maxJobs uint32) millracev1.Queue_WorkClient {
	stream, err := s.queue.Work(s.ctx)
	s.must(err)
	s.must(stream.Send(&millracev1.WorkRequest{Queue: "q", MaxJobs: maxJobs}))
	return stream
}

func TestWorker(t *testing.T) {
	n, s := start(t, "CREATE STREAM s (id BIGINT) WITH (partitions = 1); CREATE QUEUE q ON s")
	records := rows(1, 6)
	records.Records[0].Headers = []*millracev1.Header{{Name: "trace", Value: []byte("abc")}}
	s.append(&millracev1.AppendRequest{Stream: "s", Records: records})
	stream := s.work(5)
	var jobs []*millracev1.Job
	var applied, stale []string
	await := func(done func() bool) {
		t.Helper()
		for !done() {
			resp, err := stream.Recv()
			if s.must(err); (resp.Schema != nil) != (len(jobs) == 0) {
				t.Errorf("after %d jobs, the schema is %v", len(jobs), resp.Schema)
			}
			jobs, applied, stale = append(jobs, resp.Jobs...), append(applied, resp.Applied...), append(stale, resp.Stale...)
		}
	}
	await(func() bool { return len(jobs) >= 5 })
	if j := jobs[0]; len(jobs) != 5 || len(j.Row.Values) != 1 || j.Row.Values[0].GetBigint() != 1 || string(j.Value) != `{"id":1}` || j.Headers != `{"trace": "abc"}` || j.Attempt != 1 || j.Id == "" {
		t.Fatalf("got %v", jobs)
	}
	n.Expect("SELECT id FROM queue_jobs('q') WHERE _state = 'waiting'", "[[6]]")
	n.SQL("ACKNOWLEDGE '%s'", jobs[1].Receipt)
	s.must(stream.Send(&millracev1.WorkRequest{Reports: []*millracev1.Report{
		{Receipt: jobs[0].Receipt}, {Receipt: jobs[1].Receipt},
		{Receipt: jobs[2].Receipt, Action: millracev1.Report_ACTION_EXTEND, DurationUs: new(time.Hour.Microseconds())},
		{Receipt: jobs[3].Receipt, Action: millracev1.Report_ACTION_REJECT, Reason: "it's bad"},
		{Receipt: jobs[4].Receipt, Action: millracev1.Report_ACTION_RELEASE},
	}}))
	await(func() bool { return len(jobs) == 7 && len(applied)+len(stale) == 5 })
	if !slices.Equal(stale, []string{jobs[1].Receipt}) {
		t.Errorf("stale: %v", stale)
	}
	n.Await("SELECT reason, job FROM q_dead", `[[it's bad {"id": 4}]]`)
	n.Expect("SELECT id, _attempt, _locked_until > now() + INTERVAL '30 minutes' FROM queue_jobs('q') ORDER BY id", "[[3 1 t] [5 2 f] [6 1 f]]")

	// The reports before the end of the worker's side are still applied.
	s.must(stream.Send(&millracev1.WorkRequest{Reports: []*millracev1.Report{{Receipt: jobs[2].Receipt, Action: millracev1.Report_ACTION_RETURN, DurationUs: new(time.Hour.Microseconds())}}}))
	s.must(stream.CloseSend())
	await(func() bool { return len(applied) == 5 })
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the call ends with %v", err)
	}
	n.Expect("SELECT _state, _attempt FROM queue_jobs('q') WHERE id = 3", "[[delayed 0]]")

	stream = s.work(1)
	s.must(stream.Send(&millracev1.WorkRequest{Reports: []*millracev1.Report{{Receipt: "x"}}}))
	var err error
	for err == nil {
		_, err = stream.Recv()
	}
	s.fails(err, "INVALID")
	stream = s.work(1)
	n.SQL("DROP QUEUE q")
	_, err = stream.Recv()
	s.fails(err, "NOT_FOUND")
}
