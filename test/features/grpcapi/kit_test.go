package grpcapi

import (
	"context"
	"encoding/base64"
	"fmt"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// stubs are the generated clients for one node.
type stubs struct {
	t      *testing.T
	ctx    context.Context
	ingest millracev1.IngestClient
	log    millracev1.LogClient
	sql    millracev1.SqlClient
	queue  millracev1.QueueClient
}

func dial(t *testing.T, n *process.Node) stubs {
	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*process.Timeout)
	t.Cleanup(func() {
		cancel()
		conn.Close()
	})
	return stubs{t, ctx, millracev1.NewIngestClient(conn), millracev1.NewLogClient(conn), millracev1.NewSqlClient(conn), millracev1.NewQueueClient(conn)}
}

func start(t *testing.T, sql string) (*process.Node, stubs) {
	t.Parallel()
	n := process.Start(t, "--pprof") // for StoredBytes
	n.SQL("%s", sql)
	return n, dial(t, n)
}

const password = "a long password"

// as returns stubs that log in as a role.
func (s stubs) as(role string) stubs {
	s.ctx = metadata.AppendToOutgoingContext(s.ctx, "authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(role+":"+password)))
	return s
}

func (s stubs) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func reason(err error) string {
	if err == nil {
		return ""
	}
	return fault.ReasonOf(fault.FromGRPC(err))
}

// fails checks the reason of an error.
func (s stubs) fails(err error, want string) {
	s.t.Helper()
	if got := reason(err); got != want && !(err != nil && fault.KindOf(fault.FromGRPC(err)).String() == want) {
		s.t.Errorf("got %v (%s), want the reason %s", err, got, want)
	}
}

// rows returns a JSON record for each ID from one number to another.
func rows(from, to int) *millracev1.Records {
	out := &millracev1.Records{}
	for id := from; id <= to; id++ {
		out.Records = append(out.Records, &millracev1.Record{Value: fmt.Appendf(nil, `{"id":%d}`, id)})
	}
	return out
}

// numbered returns a request of the producer "app" for the stream s, whose ten IDs follow from its sequence.
func numbered(sequence int) *millracev1.AppendRequest {
	return &millracev1.AppendRequest{Stream: "s", Producer: "app", Sequence: uint64(sequence), Records: rows(10*sequence-9, 10*sequence)}
}

func (s stubs) append(req *millracev1.AppendRequest) *millracev1.AppendResponse {
	s.t.Helper()
	resp, err := s.ingest.Append(s.ctx, req)
	s.must(err)
	return resp
}

func (s stubs) refuses(req *millracev1.AppendRequest, want string) {
	s.t.Helper()
	_, err := s.ingest.Append(s.ctx, req)
	s.fails(err, want)
}

func (s stubs) lastSequence() uint64 {
	s.t.Helper()
	resp, err := s.ingest.DescribeProducer(s.ctx, &millracev1.DescribeProducerRequest{Stream: "s", Producer: "app"})
	s.must(err)
	return resp.LastSequence
}

const countIDs = "SET consistency = 'strict'; SELECT count(*), count(DISTINCT id) FROM s"
