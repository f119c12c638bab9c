package grpcserver

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/horizon"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/cluster/truncate"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/service/backups"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/erasure"
	"github.com/millrace/millrace/service/governor"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/service/sinks"
)

// Writers waits for the statements on this node that write by a catalog older than a Raft index.
type Writers interface {
	SettleWriters(ctx context.Context, index uint64) error
}

// Query serves millrace.internal.v1.Query: this node's share of the statements and requests that have reached other nodes.
type Query struct {
	internalv1.UnimplementedQueryServer
	Applied    *catalogcache.Applied
	Writers    Writers
	Reads      *reading.Partitions
	Horizons   *horizon.Finder
	Follower   *subscribe.Follower
	Reader     *logreader.Reader
	Truncator  *truncate.Truncator
	Statistics *stats.Collector
	Monitor    *monitor.Monitor
	Connectors *connectors.Runners
	Sinks      *sinks.Runner
	Backup     *backups.Service
	Activity   *activity.Tracker
	Governor   *governor.Service
	Erasures   *erasure.Service
}

// Progress implements internalv1.QueryServer.
func (s *Query) Progress(ctx context.Context, req *internalv1.ProgressRequest) (*internalv1.ProgressResponse, error) {
	if err := s.Applied.CheckSeenTick(ids.Tick(req.MinTick)); err != nil {
		return nil, err // otherwise the node would wait for this tick forever
	}
	if req.Settled != 0 {
		return &internalv1.ProgressResponse{}, s.Writers.SettleWriters(ctx, req.Settled)
	}
	return s.Reads.Progress(ctx, req)
}

// Horizon implements internalv1.QueryServer.
func (s *Query) Horizon(ctx context.Context, req *internalv1.HorizonRequest) (*internalv1.HorizonResponse, error) {
	return s.Horizons.Local(ctx, req)
}

// Scan implements internalv1.QueryServer.
func (s *Query) Scan(req *internalv1.ScanRequest, stream internalv1.Query_ScanServer) error {
	return s.Reads.Serve(req, stream)
}

// Work implements internalv1.QueryServer.
func (s *Query) Work(stream internalv1.Query_WorkServer) error { return s.Reads.ServeWork(stream) }

// Feed implements internalv1.QueryServer.
func (s *Query) Feed(stream internalv1.Query_FeedServer) error { return s.Reads.ServeFeed(stream) }

// Lookup implements internalv1.QueryServer.
func (s *Query) Lookup(stream internalv1.Query_LookupServer) error {
	return s.Reads.ServeLookups(stream)
}

// Changes implements internalv1.QueryServer.
func (s *Query) Changes(req *internalv1.ChangesRequest, stream internalv1.Query_ChangesServer) error {
	return s.Follower.Serve(req, stream)
}

// EventTimes implements internalv1.QueryServer.
func (s *Query) EventTimes(ctx context.Context, req *internalv1.EventTimesRequest) (*internalv1.EventTimesResponse, error) {
	return s.Reads.EventTimes(ctx, req)
}

// Checksum implements internalv1.QueryServer.
func (s *Query) Checksum(ctx context.Context, req *internalv1.ChecksumRequest) (*internalv1.ChecksumResponse, error) {
	return s.Reads.Checksum(ctx, req)
}

// Records implements internalv1.QueryServer.
func (s *Query) Records(req *internalv1.RecordsRequest, stream internalv1.Query_RecordsServer) error {
	return s.Reader.Serve(req, stream)
}

// Erase implements internalv1.QueryServer.
func (s *Query) Erase(ctx context.Context, req *internalv1.EraseRequest) (*internalv1.EraseResponse, error) {
	return s.Erasures.Local(ctx, req)
}

// Truncate implements internalv1.QueryServer.
func (s *Query) Truncate(ctx context.Context, req *internalv1.TruncateRequest) (*internalv1.TruncateResponse, error) {
	return s.Truncator.Local(ctx, req)
}

// Stats implements internalv1.QueryServer.
func (s *Query) Stats(ctx context.Context, req *internalv1.StatsRequest) (*internalv1.StatsResponse, error) {
	return s.Statistics.Local(ctx, req)
}

// Health implements internalv1.QueryServer.
func (s *Query) Health(_ context.Context, req *internalv1.HealthRequest) (*internalv1.HealthResponse, error) {
	return s.Monitor.LocalHealth(req)
}

// History implements internalv1.QueryServer.
func (s *Query) History(_ context.Context, req *internalv1.HistoryRequest) (*internalv1.HistoryResponse, error) {
	return s.Monitor.LocalHistory(req.SinceMs), nil
}

// Retry implements internalv1.QueryServer.
func (s *Query) Retry(_ context.Context, req *internalv1.RetryRequest) (*internalv1.RetryResponse, error) {
	s.Connectors.RetryLocal(req.Object)
	return &internalv1.RetryResponse{}, nil
}

// VerifySink implements internalv1.QueryServer.
func (s *Query) VerifySink(ctx context.Context, req *internalv1.SinkRequest) (*internalv1.VerifySinkResponse, error) {
	return s.Sinks.Verify(ctx, req)
}

// ResyncSink implements internalv1.QueryServer.
func (s *Query) ResyncSink(ctx context.Context, req *internalv1.SinkRequest) (*internalv1.ResyncSinkResponse, error) {
	return s.Sinks.Resync(ctx, req)
}

// Resources implements internalv1.QueryServer.
func (s *Query) Resources(context.Context, *internalv1.ResourcesRequest) (*internalv1.ResourcesResponse, error) {
	return s.Monitor.LocalResources(), nil
}

// Backups implements internalv1.QueryServer.
func (s *Query) Backups(context.Context, *internalv1.BackupsRequest) (*internalv1.BackupHistory, error) {
	return s.Backup.LocalHistory()
}

// Statements implements internalv1.QueryServer.
func (s *Query) Statements(_ context.Context, req *internalv1.StatementsRequest) (*internalv1.StatementsResponse, error) {
	return s.Activity.List(req), nil
}

// Cancel implements internalv1.QueryServer.
func (s *Query) Cancel(_ context.Context, req *internalv1.CancelRequest) (*internalv1.CancelResponse, error) {
	return &internalv1.CancelResponse{Found: s.Activity.Cancel(req)}, nil
}

// Usage implements internalv1.QueryServer.
func (s *Query) Usage(context.Context, *internalv1.UsageRequest) (*internalv1.UsageResponse, error) {
	return s.Governor.LocalUsage(), nil
}
