package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// grpcOperations append exactly once as a plain gRPC client does, and consume the records with stored positions. The step's fault strikes the client
// that "how" names.
var grpcOperations = []operation{
	{name: "plain-grpc", weight: 4, run: usePlainGRPC, draw: func(g *generator) string {
		return fmt.Sprintf("how=%s partitions=%d", oneOf(g, "producer", "producer", "key", "consumer", "subscriber", "worker"), 1+g.IntN(4))
	}},
}

// grpcModel is the part of the model for the stream plain_input, whose IDs are consecutive from 1. All its clients have caught up after each step.
type grpcModel struct {
	partitions int // 0 before the stream exists
	records    int64
	sequence   uint64
	counts     map[int64]int64 // the subscriber's rows of plain_count, with their weights; never changed in place
}

const recordsPerRequest = 5

func usePlainGRPC(w *world, s Step) {
	m := &w.grpc
	w.undisturbed(func() {
		w.finishUpgrade()
		if m.partitions == 0 {
			m.partitions = 1
			w.do("CREATE STREAM plain_input (id BIGINT) WITH (key = 'id', partitions = 1)")
			w.do("CREATE MATERIALIZED VIEW plain_count AS SELECT count(*) AS n FROM plain_input")
			w.do("CREATE QUEUE plain_jobs ON plain_input WITH (lock_timeout = '1 second', max_attempts = 1000)")
		}
		if wider := min(s.number("partitions"), w.partitions); wider > m.partitions {
			m.partitions = wider
			w.do("ALTER STREAM plain_input SET (partitions = %d)", wider)
		}
	})
	before := m.records
	for _, client := range []struct {
		name string
		run  func()
	}{
		{"producer", w.produceNamed}, {"key", w.produceKeyed}, {"consumer", func() { w.consumeNamed(before) }}, {"subscriber", w.subscribeNamed},
		{"worker", func() { w.workByGRPC(before) }},
	} {
		finish := func() {}
		if client.name == s.text("how") {
			finish = w.disturb(nil)
		}
		client.run()
		finish()
	}
	w.checkPlainGRPC()
}

func (w *world) checkPlainGRPC() {
	if w.grpc.partitions == 0 {
		return
	}
	got := w.query("SELECT count(*) AS n, count(DISTINCT id) AS ids FROM plain_input")[0]
	if integer(got["n"]) != w.grpc.records || got["n"] != got["ids"] {
		w.fail("rows", "plain_input has %v, want %d records", got, w.grpc.records)
	}
}

// callGRPC repeats a call on one node after the other until it succeeds.
func (w *world) callGRPC(what string, call func(context.Context, *grpc.ClientConn) error) {
	node := w.step.number("via")
	w.eventually("availability", func() string {
		m := w.members[node%len(w.members)]
		node++
		conn, err := grpc.NewClient("passthrough:///"+m.address(grpcPort), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return w.clients.Dial(ctx, addr, 0) }))
		w.must(err)
		defer conn.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
		defer cancel()
		err = call(ctx, conn)
		w.logf("  n%d %s: %v", m.number, what, err)
		if f := fault.FromGRPC(err); err != nil && !fault.Retryable(f) && fault.KindOf(f) != fault.Deadline {
			w.fail("error", "%s: %v", what, err)
		}
		return complaint(err)
	})
}

// nextRequest adds the records of a request to the model.
func (w *world) nextRequest() *millracev1.AppendRequest {
	req := &millracev1.AppendRequest{Stream: "plain_input", Records: &millracev1.Records{}, SeenTick: uint64(w.minTick.Load())}
	for range recordsPerRequest {
		w.grpc.records++
		req.Records.Records = append(req.Records.Records, &millracev1.Record{Value: fmt.Appendf(nil, `{"id":%d}`, w.grpc.records)})
	}
	return req
}

// appendTwice also repeats a request whose first attempt has succeeded.
func (w *world) appendTwice(req *millracev1.AppendRequest) {
	for range 2 {
		w.callGRPC("Append", func(ctx context.Context, conn *grpc.ClientConn) error {
			resp, err := millracev1.NewIngestClient(conn).Append(ctx, req)
			w.raiseMinTick(int64(resp.GetTick()))
			return err
		})
	}
}

func (w *world) produceNamed() {
	for range 3 {
		req := w.nextRequest()
		w.grpc.sequence++
		req.Producer, req.Sequence = "app", w.grpc.sequence
		w.appendTwice(req)
	}
	w.callGRPC("DescribeProducer", func(ctx context.Context, conn *grpc.ClientConn) error {
		resp, err := millracev1.NewIngestClient(conn).DescribeProducer(ctx, &millracev1.DescribeProducerRequest{Stream: "plain_input", Producer: "app"})
		if err == nil && resp.LastSequence != w.grpc.sequence {
			w.fail("rows", "the producer's last sequence is %d, want %d", resp.LastSequence, w.grpc.sequence)
		}
		return err
	})
}

func (w *world) produceKeyed() {
	req := w.nextRequest()
	req.IdempotencyKey = fmt.Sprint(w.grpc.records)
	w.appendTwice(req)
}

// consumeNamed expects the records after those that the consumer has committed.
func (w *world) consumeNamed(committed int64) {
	seen := map[string]bool{}
	var checkpoint *millracev1.CommitRequest
	w.callGRPC("Read", func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := millracev1.NewLogClient(conn).Read(ctx, &millracev1.ReadRequest{Stream: "plain_input", Consumer: "app"})
		for err == nil {
			var resp *millracev1.ReadResponse
			if resp, err = stream.Recv(); resp.GetCheckpoint() != nil {
				checkpoint = resp.Checkpoint
			}
			for _, r := range resp.GetRecords() {
				var id int64
				if _, err := fmt.Sscanf(string(r.Value), `{"id":%d}`, &id); err != nil || id <= committed {
					w.fail("subscription", "the named consumer received %s after its commit of %d", r.Value, committed)
				}
				seen[string(r.Value)] = true
			}
		}
		if !errors.Is(err, io.EOF) {
			return err
		} else if int64(len(seen)) < w.grpc.records-committed { // a partition may not have learned of the last commit yet
			return context.DeadlineExceeded
		}
		return nil
	})
	w.callGRPC("Commit", func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := millracev1.NewLogClient(conn).Commit(ctx, checkpoint)
		return err
	})
}

// subscribeNamed applies the changes since the subscriber's commit to its rows, which must then be the view's.
func (w *world) subscribeNamed() {
	checkpoint := &millracev1.CommitTickRequest{View: "plain_count", Consumer: "app"}
	commit := func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := millracev1.NewSqlClient(conn).CommitTick(ctx, checkpoint)
		return err
	}
	var counts map[int64]int64
	w.callGRPC("Subscribe", func(ctx context.Context, conn *grpc.ClientConn) error {
		counts = map[int64]int64{}
		stream, err := millracev1.NewSqlClient(conn).Subscribe(ctx, &millracev1.SubscribeRequest{View: "plain_count", Consumer: "app"})
		for first := true; err == nil; first = false {
			var resp *millracev1.SubscribeResponse
			if resp, err = stream.Recv(); first && !resp.GetSnapshot() {
				maps.Copy(counts, w.grpc.counts)
			}
			for _, r := range resp.GetRows() {
				counts[r.Row.Values[0].GetBigint()] += r.Weight
			}
			if resp.GetCheckpoint() != nil && counts[w.grpc.records] != 0 {
				checkpoint = resp.Checkpoint
				return nil
			}
		}
		if fault.HasReason(fault.FromGRPC(err), "TICK_NOT_RETAINED") { // for example after a restore, or after the view was recomputed
			return cmp.Or(commit(ctx, conn), context.DeadlineExceeded)
		}
		return err
	})
	maps.DeleteFunc(counts, func(_, weight int64) bool { return weight == 0 })
	if len(counts) != 1 || counts[w.grpc.records] != 1 {
		w.fail("subscription", "the named subscriber has the rows %v, want %d", counts, w.grpc.records)
	}
	w.callGRPC("CommitTick", commit)
	w.grpc.counts = counts
}

// workByGRPC acknowledges the new jobs. It must receive each of them, and none that was acknowledged before.
func (w *world) workByGRPC(finished int64) {
	seen := map[int64]bool{}
	w.callGRPC("Work", func(ctx context.Context, conn *grpc.ClientConn) error {
		left := len(w.query("SELECT id FROM queue_jobs('plain_jobs')")) // an acknowledgment may have lost its answer
		stream, err := millracev1.NewQueueClient(conn).Work(ctx)
		if err == nil {
			_ = stream.Send(&millracev1.WorkRequest{Queue: "plain_jobs", MaxJobs: 3}) // Recv returns the error
		}
		for err == nil && (left > 0 || int64(len(seen)) < w.grpc.records-finished) {
			var resp *millracev1.WorkResponse
			resp, err = stream.Recv()
			left -= len(resp.GetApplied())
			for _, j := range resp.GetJobs() {
				id := j.Row.Values[0].GetBigint()
				if seen[id] = true; id <= finished {
					w.fail("queue", "job %d was delivered after its acknowledgment", id)
				}
				_ = stream.Send(&millracev1.WorkRequest{Reports: []*millracev1.Report{{Receipt: j.Receipt}}})
			}
		}
		return err
	})
}
