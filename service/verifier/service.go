// Package verifier verifies views in the background, compares their replicas, and remembers what any verification has found. ../DESIGN.md has
// the rules.
//
// It checks no privileges. It must never report a difference in the background that a second check has not confirmed, store the values of a view, or
// repair anything unasked.
package verifier

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// unconfirmed is logged when the second check of a view is clean.
const unconfirmed = "a view differed in one check, but not in the next"

// Views compares the state of this node's primaries with their followers.
type Views interface {
	CompareReplicas(context.Context, *internalv1.CompareReplicasRequest) (*internalv1.CompareReplicasResponse, error)
}

// Deps is what a Service needs of its node.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Startup interface{ CaughtUp() bool }
	Scope   *lifetime.Scope
	Peers   *peers.Pool
	Views   Views
	Checker *viewcheck.Checker
	Memory  *reading.Memory
	Store   *storage.Store // keeps the records
	Now     func() time.Time
	Log     *slog.Logger

	Share    float64       // of one core, for verification in the background; 0 disables it
	Interval time.Duration // the shortest time between two checks of a view
}

// Service is one node's part in verification. It is safe for concurrent use.
type Service struct {
	Deps
	records *records

	mu      sync.Mutex
	metrics Metrics
}

// New loads the node's records.
func New(d Deps) *Service {
	r, err := loadRecords(d.Store)
	if err != nil { // the other nodes have the findings too, and later checks repeat them
		d.Log.Warn("could not load the results of verifying views", "error", err)
	}
	return &Service{Deps: d, records: r}
}

// server is the part of a Service that other nodes call.
type server struct {
	internalv1.UnimplementedVerificationServer
	s *Service
}

// Register adds the service for other nodes.
func (s *Service) Register(to grpc.ServiceRegistrar) {
	internalv1.RegisterVerificationServer(to, server{s: s})
}

// Counts are the verifications of one kind, by their result.
type Counts struct{ Equal, Different, Skipped int64 }

// Metrics describes this node's verifications since its start.
type Metrics struct {
	Rows, Replicas Counts
	Cost           time.Duration // of those in the background
	Differing      int           // views with an open finding
}

// Metrics returns the current metrics.
func (s *Service) Metrics() Metrics {
	differing := len(s.openFindings())
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.metrics
	m.Differing = differing
	return m
}

func (s *Service) count(c *Counts, compared, differs bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case differs:
		c.Different++
	case compared:
		c.Equal++
	default:
		c.Skipped++
	}
}
