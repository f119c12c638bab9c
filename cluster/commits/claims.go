package commits

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// claimsKept is how long entries stay that only hold their transactions open, in microseconds. Nobody reads them.
const claimsKept = 60_000_000

// claimsAtOnce bounds those that come with one batch.
const claimsAtOnce = 1 << 16

// Claim is a fact, by its hash, that a transaction relies on or breaks.
type Claim struct {
	Fact   uint64
	Breaks bool
	Since  ids.Tick // of one that it relies on: the closed tick as of which it knows it
}

// ownLog returns the ID of an internal stream whose entries only hold transactions open. It creates the stream on first use.
func (s *Server) ownLog(ctx context.Context, name string) (ids.StreamID, error) {
	find := func() ids.StreamID {
		st := s.State()
		i := slices.IndexFunc(st.GetStreams(), func(d *internalv1.StreamDef) bool { return d.Internal && d.Stream.Name == name })
		if i < 0 {
			return 0
		}
		return ids.StreamID(st.Streams[i].Stream.Id)
	}
	if id := find(); id != 0 {
		return id, nil
	}
	_, err := s.Propose(ctx, internaltable.CreateRaw(name, claimsKept))
	if err != nil {
		return 0, err
	}
	if id := find(); id != 0 {
		return id, nil
	}
	return 0, fault.New(fault.Exists, "a user object named %q exists, but transactions need this name for an internal stream; rename the object", name)
}

// emptyBatch returns a batch with one empty record, because a batch cannot have none.
func emptyBatch(p ids.PartitionID) *millracev1.Batch {
	var b formats.BatchBuilder
	b.Add(nil, false, nil)
	return b.Batch(p)
}

// claim returns what the partitions of the facts are to be told: in each at least a batch for every tick as of which some are known.
func (s *Server) claim(ctx context.Context, claims []Claim) ([]Write, error) {
	if len(claims) == 0 {
		return nil, nil
	}
	log, err := s.ownLog(ctx, internaltable.Claims)
	if err != nil {
		return nil, err
	}
	partitions := uint64(catalog.OriginalPartitions(s.State())) // all nodes must agree, also while the cluster grows
	sorted := slices.Clone(claims)
	slices.SortFunc(sorted, func(a, b Claim) int {
		return cmp.Or(cmp.Compare(a.Fact%partitions, b.Fact%partitions), cmp.Compare(a.Since, b.Since), cmp.Compare(a.Fact, b.Fact))
	})
	var out []Write
	var now *replica.Claims
	for i, c := range sorted {
		p := ids.PartitionID(c.Fact % partitions)
		if i == 0 || out[len(out)-1].Partition != p {
			out, now = append(out, Write{Partition: p, Log: log}), nil
		}
		if w := &out[len(out)-1]; now == nil || now.Since != c.Since || len(now.Relies)+len(now.Breaks) == claimsAtOnce {
			now = &replica.Claims{Since: c.Since}
			w.Batches = append(w.Batches, Batch{Claims: now, Batch: emptyBatch(p)})
		}
		if c.Breaks {
			now.Breaks = append(now.Breaks, c.Fact)
		} else {
			now.Relies = append(now.Relies, c.Fact)
		}
	}
	return out, nil
}

func claimsMessage(c *replica.Claims) *internalv1.CommitClaims {
	if c == nil {
		return nil
	}
	return &internalv1.CommitClaims{Since: uint64(c.Since), Relies: c.Relies, Breaks: c.Breaks}
}

func claimsOf(m *internalv1.CommitClaims) *replica.Claims {
	if m == nil {
		return nil
	}
	return &replica.Claims{Since: ids.Tick(m.Since), Relies: m.Relies, Breaks: m.Breaks}
}
