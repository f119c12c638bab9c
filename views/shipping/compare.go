package shipping

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// This file is the primary's side of a comparison of replicas. ../DESIGN.md says what must be equal.

const (
	// listedKeys bounds the keys that are reported for one follower, and the buckets that are searched for them.
	listedKeys = 5
	// comparePause precedes another attempt with the followers that were not at the primary's tick.
	comparePause = 50 * time.Millisecond
	// compareStep is how long a follower waits for the primary's tick in one attempt. One that needs a copy will never have that tick.
	compareStep = time.Second
)

// Unresponsive is the reason for which a follower that cannot be reached is not compared.
const Unresponsive = "it does not respond"

// Compare compares a shard whose primary is this node with each follower that req does not skip, and adds the results to out.
func (s *Shipper) Compare(ctx context.Context, k Key, req *internalv1.CompareReplicasRequest, out *internalv1.CompareReplicasResponse) error {
	var all []*comparedFollower
	var local *shard
	followers := 0
	for _, l := range s.allLinks() {
		l.mu.Lock()
		w, ok := l.wanted[k]
		l.mu.Unlock()
		if !ok {
			continue
		}
		if local, followers = w.shard, followers+1; !slices.Contains(req.Skip, string(l.node)) {
			all = append(all, &comparedFollower{link: l, epoch: w.epoch, result: &internalv1.ReplicaComparison{
				Partition: uint32(k.Partition), Stage: uint32(k.Stage), Primary: string(s.deps.Self), Follower: string(l.node),
			}})
		}
	}
	slices.SortFunc(all, func(a, b *comparedFollower) int { return cmp.Compare(a.link.node, b.link.node) })
	deadline := time.Now().Add(time.Duration(req.WaitUs) * time.Microsecond)
	for pending := slices.Clone(all); len(pending) > 0; {
		c := &comparison{s: s, shard: local, wait: min(time.Until(deadline), compareStep), digests: map[internalv1.DigestRequest_Level]*internalv1.StateDigest{}}
		c.run(ctx, pending)
		out.CostUs += c.costUs
		pending = slices.DeleteFunc(pending, func(f *comparedFollower) bool { return !f.again })
		if len(pending) == 0 || time.Until(deadline) < comparePause || retry.Pause(ctx, comparePause) != nil {
			break
		}
	}
	for _, f := range all {
		// A follower's state is overwritten only if another one vouches for the primary in the respect in which they disagree.
		vouched := followers == 1 || slices.ContainsFunc(all, func(other *comparedFollower) bool {
			return other.result.Outcome == internalv1.ReplicaComparison_OUTCOME_EQUAL ||
				Agrees(other.result) && f.result.Outcome == internalv1.ReplicaComparison_OUTCOME_ROWS_DIFFER
		})
		f.result.Outvoted = Differs(f.result) && !vouched
		if req.Resync && vouched && (Differs(f.result) || f.result.Outcome == internalv1.ReplicaComparison_OUTCOME_ROWS_EQUAL) {
			f.link.sendCopy(k)
		}
		out.Replicas = append(out.Replicas, f.result)
	}
	return ctx.Err()
}

// Agrees reports whether a follower was compared, and no difference was found.
func Agrees(r *internalv1.ReplicaComparison) bool {
	return r.Outcome == internalv1.ReplicaComparison_OUTCOME_EQUAL || r.Outcome == internalv1.ReplicaComparison_OUTCOME_ROWS_EQUAL
}

// Differs reports whether a follower differs from its primary.
func Differs(r *internalv1.ReplicaComparison) bool {
	return r.Outcome == internalv1.ReplicaComparison_OUTCOME_STATE_DIFFERS || r.Outcome == internalv1.ReplicaComparison_OUTCOME_ROWS_DIFFER
}

// sendCopy replaces the replica's state of a shard with a full copy.
func (l *link) sendCopy(k Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recopy == nil {
		l.recopy = map[Key]struct{}{}
	}
	l.recopy[k] = struct{}{}
	l.signal()
}

type comparedFollower struct {
	link   *link
	epoch  ids.Epoch
	stream internalv1.Shipping_CompareClient // of the current attempt
	result *internalv1.ReplicaComparison
	again  bool // it was not compared, but a later attempt may succeed
}

func (f *comparedFollower) call(req *internalv1.CompareRequest) (*internalv1.CompareResponse, error) {
	if err := f.stream.Send(req); err != nil && !errors.Is(err, io.EOF) { // after io.EOF, Recv returns the cause
		return nil, fault.FromGRPC(err)
	}
	resp, err := f.stream.Recv()
	return resp, fault.FromGRPC(err)
}

// open returns once the follower keeps snapshots of the shard.
func (f *comparedFollower) open(ctx context.Context, k Key) error {
	conn, err := f.link.s.deps.Conn(f.link.node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx) // the stream outlives this call, and ends with the caller's context
	defer time.AfterFunc(fetchTimeout, cancel).Stop()
	if f.stream, err = internalv1.NewShippingClient(conn).Compare(ctx); err != nil {
		return fault.FromGRPC(err)
	}
	_, err = f.call(&internalv1.CompareRequest{Hello: f.link.hello(), Open: &internalv1.ShipOpen{
		View: uint64(k.View), Partition: uint32(k.Partition), Stage: uint32(k.Stage), Epoch: uint64(f.epoch),
	}})
	return err
}

// skip records why the follower was not compared.
func (f *comparedFollower) skip(err error) {
	kind := fault.KindOf(err)
	f.result.Reason, f.again = err.Error(), kind == fault.Stale || kind == fault.NotFound
	switch kind {
	case fault.Unavailable, fault.Canceled, fault.Deadline:
		f.result.Reason = Unresponsive
	case fault.NotFound:
		f.result.Reason = "it does not follow the view yet"
	case fault.Corrupted:
		f.result.Reason = "the stored state is damaged"
	}
}

// comparison is one attempt to compare a shard, at one snapshot of the primary.
type comparison struct {
	s     *Shipper
	shard *shard
	wait  time.Duration

	snap    *storage.Snapshot
	mark    Mark
	through ids.Tick                                                   // the state is also that of this tick
	digests map[internalv1.DigestRequest_Level]*internalv1.StateDigest // of the primary, shared by the followers
	costUs  int64
}

func (c *comparison) run(ctx context.Context, followers []*comparedFollower) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The followers are opened first, so that none can pass the tick of the snapshot unobserved.
	var opened []*comparedFollower
	for _, f := range followers {
		if err := f.open(ctx, c.shard.key); err != nil {
			f.skip(err)
		} else {
			opened = append(opened, f)
		}
	}
	unusable := c.takeSnapshot()
	defer c.snap.Close()
	for _, f := range opened {
		err := unusable
		if err == nil {
			f.result.Reason, f.again = "", false
			err = c.compare(ctx, f)
		}
		if err != nil && !Differs(f.result) { // a difference stands even if its keys could not be found
			f.skip(err)
		}
	}
}

// takeSnapshot takes a snapshot of the stored state, and returns an error if it cannot be compared.
func (c *comparison) takeSnapshot() error {
	l := c.shard
	done, flushed, paused := l.writer.target.TryPause()
	if paused != nil {
		defer paused.Unlock()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.snap, c.mark, c.through = c.s.deps.Store.Snapshot(), l.head, l.head.Tick; flushed {
		c.through = max(c.through, done)
	}
	if l.closed || !c.mark.Live() {
		return fault.New(fault.Stale, "the primary has not stored the state yet")
	}
	return c.s.deps.Node.Damage(l.key)
}

// both returns the digests of the primary and of a follower, and whether their bytes must be equal.
func (c *comparison) both(ctx context.Context, f *comparedFollower, level internalv1.DigestRequest_Level, buckets []uint32) (own, other *internalv1.StateDigest, exact bool, err error) {
	req := &internalv1.DigestRequest{Level: level, Tick: uint64(c.through), Buckets: buckets}
	resp, err := f.call(&internalv1.CompareRequest{Mark: c.mark.proto(), WaitUs: c.wait.Microseconds(), Digest: req})
	if err != nil {
		return nil, nil, false, err
	}
	c.costUs += resp.Digest.GetCostUs()
	if own = c.digests[level]; own == nil || buckets != nil {
		if own, err = c.s.deps.Digest(ctx, c.snap, c.shard.key, req); err != nil {
			return nil, nil, false, err
		}
		c.digests[level], c.costUs = own, c.costUs+own.CostUs
	}
	return own, resp.Digest, resp.StateId != 0 && resp.StateId == c.mark.stateID, nil
}

// compare narrows a difference down from the bytes to the rows, and then to their keys.
func (c *comparison) compare(ctx context.Context, f *comparedFollower) error {
	own, other, exact, err := c.both(ctx, f, internalv1.DigestRequest_LEVEL_BYTES, nil)
	switch {
	case err != nil:
		return err
	case slices.Equal(own.Sums, other.GetSums()):
		f.result.Outcome = internalv1.ReplicaComparison_OUTCOME_EQUAL
		return nil
	case exact:
		f.result.Outcome = internalv1.ReplicaComparison_OUTCOME_STATE_DIFFERS
	}
	if own, other, _, err = c.both(ctx, f, internalv1.DigestRequest_LEVEL_ROWS, nil); err != nil {
		return err
	}
	var buckets []uint32
	for i, sum := range other.GetSums() {
		if i < len(own.Sums) && sum != own.Sums[i] && len(buckets) < listedKeys {
			buckets = append(buckets, uint32(i))
		}
	}
	if buckets == nil {
		f.result.Outcome = cmp.Or(f.result.Outcome, internalv1.ReplicaComparison_OUTCOME_ROWS_EQUAL)
		return nil
	}
	f.result.Outcome = internalv1.ReplicaComparison_OUTCOME_ROWS_DIFFER
	if own, other, _, err = c.both(ctx, f, internalv1.DigestRequest_LEVEL_KEYS, buckets); err == nil && !own.Truncated && !other.GetTruncated() {
		f.result.Keys = differingKeys(own, other)
	}
	return err
}

// differingKeys returns the first keys whose sums differ, or that only one digest has.
func differingKeys(a, b *internalv1.StateDigest) []string {
	sums := map[string]uint64{}
	for i, key := range a.Keys {
		sums[key] += a.Sums[i]
	}
	for i := range min(len(b.GetKeys()), len(b.GetSums())) {
		sums[b.Keys[i]] -= b.Sums[i]
	}
	maps.DeleteFunc(sums, func(_ string, sum uint64) bool { return sum == 0 })
	keys := slices.Sorted(maps.Keys(sums))
	return keys[:min(len(keys), listedKeys)]
}
