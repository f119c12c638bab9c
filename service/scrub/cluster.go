package scrub

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// statusTimeout bounds the request for a node's status.
const statusTimeout = 10 * time.Second

// Salvager gives up its irreparable data on this node.
type Salvager interface {
	Salvage(ctx context.Context, dryRun bool) ([]damage.Loss, error)
}

// Service scrubs and salvages all nodes of a cluster. It does not check privileges.
type Service struct {
	internalv1.UnimplementedScrubsServer

	Self      ids.NodeID
	Applied   *catalogcache.Applied
	Peers     *peers.Pool
	Scrubber  *Scrubber
	Salvagers []Salvager // in the order in which they run
}

// Register adds the service for other nodes.
func (s *Service) Register(server grpc.ServiceRegistrar) { internalv1.RegisterScrubsServer(server, s) }

// members returns the nodes that may store data, by name.
func (s *Service) members() []*internalv1.Member {
	out := slices.DeleteFunc(slices.Clone(s.Applied.State().GetMembers()), func(m *internalv1.Member) bool {
		return m.State == internalv1.MemberState_MEMBER_STATE_REMOVED || m.State == internalv1.MemberState_MEMBER_STATE_DRAINED
	})
	slices.SortFunc(out, func(a, b *internalv1.Member) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// ScrubNodes reports on one node, or on all if only is empty. With start, it first starts a scrub there.
func (s *Service) ScrubNodes(ctx context.Context, only ids.NodeID, start bool) *millracev1.ScrubResponse {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	members := slices.DeleteFunc(s.members(), func(m *internalv1.Member) bool { return only != "" && m.Id != string(only) })
	nodes := make([]*millracev1.NodeScrub, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		calls.Go(func() {
			var err error
			nodes[i], err = peers.Call(ctx, s.Peers, ids.NodeID(m.Id), &millracev1.ScrubRequest{Start: start}, s.Scrub, internalv1.NewScrubsClient, internalv1.ScrubsClient.Scrub)
			if err != nil {
				nodes[i] = &millracev1.NodeScrub{Node: m.Name, Error: "the node is unreachable: " + err.Error()}
			}
		})
	}
	calls.Wait()
	return &millracev1.ScrubResponse{Nodes: nodes}
}

// SalvageNodes salvages one node after another, so that each sees what its predecessors have given up.
func (s *Service) SalvageNodes(ctx context.Context, req *millracev1.SalvageRequest) *millracev1.SalvageResponse {
	out, listedBy := &millracev1.SalvageResponse{}, map[string]string{}
	for _, m := range s.members() {
		resp, err := peers.Call(ctx, s.Peers, ids.NodeID(m.Id), req, s.Salvage, internalv1.NewScrubsClient, internalv1.ScrubsClient.Salvage)
		if err != nil {
			resp = &millracev1.SalvageResponse{Errors: []string{err.Error()}}
		}
		for _, d := range resp.Lost {
			// Each replica reports the loss of the same records.
			if at := fmt.Sprint(d.Object, " ", d.GetPartition(), d.StartOffset, d.EndOffset); d.EndOffset == 0 || listedBy[at] == "" || listedBy[at] == m.Id {
				listedBy[at], out.Lost = m.Id, append(out.Lost, d)
			}
		}
		for _, text := range resp.Errors {
			out.Errors = append(out.Errors, fmt.Sprintf("node %s: %s", m.Name, text))
		}
	}
	return out
}

// Scrub implements internalv1.ScrubsServer.
func (s *Service) Scrub(_ context.Context, req *millracev1.ScrubRequest) (*millracev1.NodeScrub, error) {
	c := s.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	if req.Start {
		s.Scrubber.Request()
	}
	return s.Status(c), nil
}

// Salvage implements internalv1.ScrubsServer.
func (s *Service) Salvage(ctx context.Context, req *millracev1.SalvageRequest) (*millracev1.SalvageResponse, error) {
	c, out := s.Applied.Snapshot(), &millracev1.SalvageResponse{}
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	for _, owner := range s.Salvagers {
		// Losses are reported even after an error, because they have happened.
		losses, err := owner.Salvage(ctx, !req.Unsafe)
		for _, l := range losses {
			out.Lost = append(out.Lost, s.describe(c, l.Location, LossState(req.Unsafe), l.Detail))
		}
		if err != nil {
			out.Errors = append(out.Errors, validText(err.Error()))
		}
	}
	return out, nil
}

// LossState returns the state of salvaged data, or of the data that a dry run lists.
func LossState(givenUp bool) damage.State {
	if givenUp {
		return damage.Removed
	}
	return damage.Irreparable
}

// Status returns the state of this node.
func (s *Service) Status(c *catalogcache.Snapshot) *millracev1.NodeScrub {
	st := s.Scrubber.Status()
	out := &millracev1.NodeScrub{
		Node: c.Name(string(s.Self)), Running: st.Running, VerifiedBytes: st.Bytes, Error: validText(st.Error), Overdue: st.Overdue, DiskFailing: st.DiskFailing,
	}
	if !st.Finished.IsZero() {
		out.FinishedUs = st.Finished.UnixMicro()
	}
	for _, it := range st.Items {
		out.Damage = append(out.Damage, s.describe(c, it.Location, it.State, it.Cause))
	}
	return out
}

// Counts returns this node's totals since its start.
func (s *Service) Counts() damage.Counts {
	_, counts := s.Scrubber.cfg.Damage.Items()
	return counts
}

func (s *Service) describe(c *catalogcache.Snapshot, at damage.Location, state damage.State, detail string) *millracev1.Damage {
	out := Describe(at, c.NameOf(c.Whole(uint64(at.Object))), state, detail)
	out.Node = c.Name(string(s.Self))
	return out
}

// Describe converts a location for clients. name is that of its object, if it is known.
func Describe(at damage.Location, name string, state damage.State, detail string) *millracev1.Damage {
	if name == "" && at.Object != 0 {
		name = fmt.Sprint("#", at.Object)
	}
	out := &millracev1.Damage{
		Kind: string(at.Kind), Object: name, StartOffset: uint64(at.From), EndOffset: uint64(at.To), File: at.File, State: string(state), Detail: validText(detail),
	}
	if at.Kind != damage.File {
		out.Partition = new(uint32(at.Partition))
	}
	return out
}

// validText makes an error that quotes damaged bytes fit for a protobuf string.
func validText(text string) string { return strings.ToValidUTF8(text, "?") }
