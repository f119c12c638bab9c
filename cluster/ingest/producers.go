package ingest

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A named producer is a row of an internal table, which commits together with each of its requests. The commit requires that the row is unchanged
// since it was read, so of two attempts only one succeeds. Unlike the sequences that partitions keep, the row does not depend on where the
// records are placed, and so survives a widening.

const (
	// producerLifetime is long, because a client that finds no sequence sends everything again.
	producerLifetime = 365 * 24 * time.Hour
	// rememberedRequests is the number of a producer's last requests whose repetitions can be verified.
	rememberedRequests = 64
	digestDigits       = 8
	// maxCachedProducers bounds the rows that a node keeps in memory.
	maxCachedProducers = 4096
)

// producerRow is a row of internaltable.Producers. The sequence of an unknown producer is 0.
type producerRow struct {
	Stream   uint64    `json:"stream"`
	Name     string    `json:"name"`
	Owner    uint64    `json:"owner"`
	Sequence uint64    `json:"sequence"`
	Digests  string    `json:"digests"` // of the last requests, oldest first
	Seen     time.Time `json:"seen"`
}

// admit advances the row if a request is the next one. Otherwise it reports a duplicate, or returns why the request is refused.
func (p *producerRow) admit(sequence uint64, records []byte) (duplicate bool, refusal error) {
	digest := fmt.Sprintf("%0*x", digestDigits, uint32(xxhash.Sum64(records)))
	refuse := func(reason, problem string) error {
		return fault.New(fault.Conflict, "producer %q sent sequence %d, %s; its next sequence is %d", p.Name, sequence, problem, p.Sequence+1).WithReason(reason)
	}
	switch remembered := uint64(len(p.Digests) / digestDigits); {
	case sequence == p.Sequence+1:
		p.Sequence, p.Digests = sequence, p.Digests[max(0, len(p.Digests)-(rememberedRequests-1)*digestDigits):]+digest
		return false, nil
	case p.Sequence == 0:
		return false, refuse("UNKNOWN_PRODUCER", "but has appended nothing to this stream")
	case sequence > p.Sequence:
		return false, refuse("OUT_OF_SEQUENCE", "but earlier requests are missing")
	case p.Sequence-sequence >= remembered:
		return false, refuse("DUPLICATE_SEQUENCE", "which it used too long ago for the records to be compared")
	case p.Digests[(remembered-1-(p.Sequence-sequence))*digestDigits:][:digestDigits] != digest:
		return false, refuse(reasonSequenceReused, "which it has already used for other records")
	}
	return true, nil
}

// producerState is a producer's row as of a tick.
type producerState struct {
	row  producerRow
	tick ids.Tick
}

// judge returns the row after some requests of a role, and the result of each. The response of a request that is to be appended is nil.
func (s producerState) judge(policy *access.Policy, role uint64, group []*deduplicated) (next producerRow, results []result, refused bool) {
	next, results = s.row, make([]result, len(group))
	var denied error
	next.Owner, denied = policy.UseName("producer", next.Name, role, next.Owner)
	for i, r := range group {
		duplicate, refusal := false, denied
		if denied == nil {
			duplicate, refusal = next.admit(r.Sequence, r.records.Payload())
		}
		if results[i].refusal, refused = refusal, refused || refusal != nil; duplicate {
			results[i].response = &millracev1.AppendResponse{Duplicate: true}
		}
	}
	return next, results, refused
}

// producerCache has the rows that this node has last committed, which saves reading them and waiting for a tick. A state has only one user at
// a time: its tick may still be open, so a second commit in that tick would not conflict with the first.
type producerCache struct {
	mu     sync.Mutex
	states map[producerKey]producerState
}

type producerKey struct {
	stream uint64
	name   string
}

func (c *producerCache) take(key producerKey) (producerState, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.states[key]
	delete(c.states, key)
	return s, ok
}

func (c *producerCache) put(s producerState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.states == nil || len(c.states) >= maxCachedProducers {
		c.states = map[producerKey]producerState{}
	}
	c.states[producerKey{s.row.Stream, s.row.Name}] = s
}

func (d *Deduplicator) producers() systable.Table[producerRow] {
	return systable.Of[producerRow](d.tables, internaltable.Producers)
}

// readProducer returns a producer's current row.
func (d *Deduplicator) readProducer(ctx context.Context, key producerKey) (s producerState, err error) {
	s.row, s.tick, err = d.producers().Row(ctx, systable.Eq("stream", key.stream), systable.Eq("name", key.name))
	s.row.Stream, s.row.Name = key.stream, key.name
	return s, err
}

// LastSequence returns the sequence of a producer's last request, or 0.
func (d *Deduplicator) LastSequence(ctx context.Context, stream, producer string) (uint64, error) {
	ap := d.appender
	ctx, cancel := retry.WithinDeadline(ctx, ap.StatementTimeout)
	defer cancel()
	if err := access.CheckClientName("producer", producer); err != nil {
		return 0, err
	}
	// The sequence of a dropped stream with this name would make the client skip records.
	if err := ap.Applied.Sync(ctx); err != nil {
		return 0, err
	}
	def, _, err := ap.target(ctx, stream, false)
	if err != nil {
		return 0, err
	}
	who, err := ap.Auth.Who(ctx)
	if err != nil {
		return 0, err
	}
	s, err := d.readProducer(ctx, producerKey{def.Id, producer})
	if err == nil {
		_, err = ap.Applied.Policy().UseName("producer", producer, who.Role, s.row.Owner)
	}
	return s.row.Sequence, err
}

// appendSequenced appends those requests of one producer that continue its sequence, in one commit.
func (d *Deduplicator) appendSequenced(ctx context.Context, group []*deduplicated) ([]result, error) {
	ctx, cancel := retry.WithinDeadline(ctx, d.appender.StatementTimeout)
	defer cancel()
	if err := d.tables.Create(ctx, internaltable.Producers); err != nil {
		return nil, err
	}
	results, err := retry.Call(ctx, retry.AfterConflict, func(int) ([]result, bool, error) {
		results, err := d.trySequenced(ctx, group)
		return results, commits.IsConflict(err), err
	})
	if commits.IsConflict(err) {
		err = fault.Wrap(fault.Unavailable, err, "other requests keep changing producer %q or the same rows; retry", group[0].Producer).WithReason("TABLE_BUSY")
	}
	return results, err
}

func (d *Deduplicator) trySequenced(ctx context.Context, group []*deduplicated) (_ []result, err error) {
	ap, key, role := d.appender, producerKey{group[0].def.Id, group[0].Producer}, group[0].who.Role
	state, cached := d.cache.take(key)
	next, results, refused := state.judge(ap.Applied.Policy(), role, group)
	// No commit would reveal that a refusal comes from an outdated row.
	if !cached || refused {
		if state, err = d.readProducer(ctx, key); err != nil {
			return nil, err
		}
		next, results, _ = state.judge(ap.Applied.Policy(), role, group)
	}
	var parts []streamRecords
	var responses []*millracev1.AppendResponse
	seen := state.tick
	for i, r := range group {
		if results[i] == (result{}) {
			results[i].response = &millracev1.AppendResponse{}
			parts, responses, seen = append(parts, streamRecords{r.def, r.records}), append(responses, results[i].response), max(seen, ids.Tick(r.SeenTick))
		}
	}
	if len(parts) > 0 {
		next.Seen = ap.Applied.Snapshot().Time()
		res, runs, err := ap.commit(ctx, seen, parts, func(set *commits.Set, _ map[ids.StreamID]*rowguard.Writer) error {
			return d.producers().AddTo(ctx, set, state.tick, next)
		})
		if err != nil {
			return nil, err
		}
		for i, resp := range responses {
			resp.Appended = positionsOf(runs[i], res)
		}
		state = producerState{next, res.Tick}
		d.forgetExpired(next.Seen)
	}
	d.cache.put(state)
	for _, r := range results {
		if r.response != nil {
			r.response.Tick = uint64(state.tick)
		}
	}
	return results, nil
}
