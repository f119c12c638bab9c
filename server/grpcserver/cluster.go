package grpcserver

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/service/monitor"
)

// Members changes the cluster's membership and placement.
type Members interface {
	Grow(ctx context.Context, partitions uint32) error
	Drain(ctx context.Context, node ids.NodeID) error
	Maintain(ctx context.Context, node ids.NodeID, forUs int64) (untilUs int64, err error)
	Remove(ctx context.Context, node ids.NodeID, force bool) (loss string, err error)
	RecoverPartition(ctx context.Context, p ids.PartitionID, node string, unsafe bool) (loss string, err error)
}

// Describer describes the cluster.
type Describer interface {
	DescribeStart() *millracev1.DescribeResponse
	Describe(ctx context.Context, brief bool) (*millracev1.DescribeResponse, error)
}

// Rebuilder recomputes all views, and returns the names of those that it cannot.
type Rebuilder interface {
	BeginAnew() (kept []string)
}

// Tiering sets and describes the archive.
type Tiering interface {
	Set(ctx context.Context, url string) error
	Describe(ctx context.Context) *millracev1.ArchiveResponse
}

// Scrubs verifies and salvages the nodes' stored data.
type Scrubs interface {
	ScrubNodes(ctx context.Context, only ids.NodeID, start bool) *millracev1.ScrubResponse
	SalvageNodes(context.Context, *millracev1.SalvageRequest) *millracev1.SalvageResponse
}

// Cluster serves millrace.v1.Cluster. Only Describe checks privileges itself; callRules restricts the other methods to superusers.
type Cluster struct {
	millracev1.UnimplementedClusterServer
	Applied *catalogcache.Applied
	Auth    *auth.Gate
	Coord   Members
	Monitor Describer
	Views   Rebuilder
	Tiering Tiering
	Scrubs  Scrubs
}

// Describe implements millracev1.ClusterServer.
func (s *Cluster) Describe(ctx context.Context, req *millracev1.DescribeRequest) (*millracev1.DescribeResponse, error) {
	c := s.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	who, err := s.Auth.Who(ctx)
	if err != nil {
		return nil, err
	}
	if who.How == access.Nobody {
		return s.Monitor.DescribeStart(), nil
	}
	if err := s.Applied.Policy().Monitor(who, "the cluster's description"); err != nil {
		if req.Brief && fault.KindOf(err) == fault.Denied { // every client needs the nodes' addresses
			return monitor.DescribeForClients(c), nil
		}
		s.Auth.Audit.Refused(who, "DESCRIBE CLUSTER", "", err)
		return nil, err
	}
	return s.Monitor.Describe(ctx, req.Brief)
}

// Archive implements millracev1.ClusterServer.
func (s *Cluster) Archive(ctx context.Context, req *millracev1.ArchiveRequest) (*millracev1.ArchiveResponse, error) {
	if s.Applied.State().GetClusterId() == "" {
		return nil, catalogcache.NotReady()
	}
	if req.Url != "" {
		if err := s.Tiering.Set(ctx, req.Url); err != nil {
			return nil, err
		}
		s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Archive_FullMethodName], req.Url)
	}
	return s.Tiering.Describe(ctx), nil
}

// Grow implements millracev1.ClusterServer.
func (s *Cluster) Grow(ctx context.Context, req *millracev1.GrowRequest) (*millracev1.GrowResponse, error) {
	if s.Applied.State().GetClusterId() == "" {
		return nil, catalogcache.NotReady()
	}
	if err := s.Applied.Sync(ctx); err != nil {
		return nil, err
	}
	previous := uint32(s.Applied.Snapshot().Partitions())
	if req.Partitions != 0 && req.Partitions != previous {
		if err := s.Coord.Grow(ctx, req.Partitions); err != nil {
			return nil, err
		}
		s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Grow_FullMethodName], fmt.Sprintf("from %d to %d partitions", previous, req.Partitions))
		if err := s.Applied.Sync(ctx); err != nil {
			return nil, err
		}
	}
	c := s.Applied.Snapshot()
	return &millracev1.GrowResponse{PreviousPartitions: previous, Partitions: uint32(c.Partitions()), Narrow: c.NarrowObjects()}, nil
}

// Drain implements millracev1.ClusterServer.
func (s *Cluster) Drain(ctx context.Context, req *millracev1.DrainRequest) (*millracev1.DrainResponse, error) {
	id, err := s.member(req.Node)
	if err != nil {
		return nil, err
	}
	if err := s.Coord.Drain(ctx, id); err != nil {
		return nil, err
	}
	s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Drain_FullMethodName], req.Node)
	return &millracev1.DrainResponse{}, nil
}

// Maintain implements millracev1.ClusterServer.
func (s *Cluster) Maintain(ctx context.Context, req *millracev1.MaintainRequest) (*millracev1.MaintainResponse, error) {
	id, err := s.member(req.Node)
	if err != nil {
		return nil, err
	}
	until, err := s.Coord.Maintain(ctx, id, req.DurationUs)
	if err != nil {
		return nil, err
	}
	s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Maintain_FullMethodName], req.Node)
	return &millracev1.MaintainResponse{UntilUs: until}, nil
}

// Remove implements millracev1.ClusterServer.
func (s *Cluster) Remove(ctx context.Context, req *millracev1.RemoveRequest) (*millracev1.RemoveResponse, error) {
	id, err := s.member(req.Node)
	if err != nil {
		return nil, err
	}
	loss, err := s.Coord.Remove(ctx, id, req.Force)
	if err != nil {
		return nil, err
	}
	s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Remove_FullMethodName], req.Node)
	return &millracev1.RemoveResponse{Loss: loss}, nil
}

// Recover implements millracev1.ClusterServer.
func (s *Cluster) Recover(ctx context.Context, req *millracev1.RecoverRequest) (*millracev1.RecoverResponse, error) {
	id, err := s.member(req.Node)
	if err != nil {
		return nil, err
	}
	loss, err := s.Coord.RecoverPartition(ctx, ids.PartitionID(req.Partition), string(id), req.Unsafe)
	if err != nil {
		return nil, err
	}
	s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Recover_FullMethodName], fmt.Sprintf("%d from %s", req.Partition, req.Node))
	if req.Unsafe {
		if kept := s.Views.BeginAnew(); len(kept) > 0 {
			loss += "; tables and views are recomputed, except those whose logs retention has already shortened: " + strings.Join(kept, ", ")
		}
	}
	return &millracev1.RecoverResponse{Loss: loss}, nil
}

// Scrub implements millracev1.ClusterServer.
func (s *Cluster) Scrub(ctx context.Context, req *millracev1.ScrubRequest) (_ *millracev1.ScrubResponse, err error) {
	if s.Applied.State().GetClusterId() == "" {
		return nil, catalogcache.NotReady()
	}
	var only ids.NodeID
	if req.Node != "" {
		if only, err = s.member(req.Node); err != nil {
			return nil, err
		}
	}
	if req.Start {
		s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Scrub_FullMethodName], req.Node)
	}
	return s.Scrubs.ScrubNodes(ctx, only, req.Start), nil
}

// Salvage implements millracev1.ClusterServer.
func (s *Cluster) Salvage(ctx context.Context, req *millracev1.SalvageRequest) (*millracev1.SalvageResponse, error) {
	if s.Applied.State().GetClusterId() == "" {
		return nil, catalogcache.NotReady()
	}
	result := s.Scrubs.SalvageNodes(ctx, req)
	if req.Unsafe {
		for _, lost := range result.Lost {
			s.Auth.Succeeded(ctx, callActions[millracev1.Cluster_Salvage_FullMethodName], health.Location(lost))
		}
	}
	return result, nil
}

// member finds a member by name or ID. A reused name means the current member.
func (s *Cluster) member(name string) (ids.NodeID, error) {
	c := s.Applied.Snapshot()
	var names []string
	for _, m := range c.State.Members {
		if m.State == internalv1.MemberState_MEMBER_STATE_REMOVED {
			continue
		}
		if m.Name == name || m.Id == name {
			return ids.NodeID(m.Id), nil
		}
		names = append(names, m.Name)
	}
	return "", fault.New(fault.NotFound, "node %q does not exist; the cluster has %s", name, strings.Join(names, ", ")).WithReason("UNKNOWN_NODE")
}
