package verifier

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/shipping"
)

const (
	// replicaPatience is how long a comparison waits for a follower that lags. Once it has waited in vain, it waits shortPatience in each
	// further partition.
	replicaPatience = 3 * time.Second
	shortPatience   = 200 * time.Millisecond
	// resyncPause is the time between two comparisons while copies are being sent.
	resyncPause = 200 * time.Millisecond
)

const skippedDown = "it is down"

// Replica is the result for one follower of one partition, over all stages of a view.
type Replica struct {
	Partition         ids.PartitionID
	Primary, Follower string // the nodes' names

	Skipped      string // why it was not compared; empty if it was, or if it differs in some stage
	RowsDiffer   bool
	StateDiffers bool     // in the operator state of some stage
	OnlyRows     bool     // the operator state of some stage could not be compared, because different primaries have written it
	Outvoted     bool     // it differs, and no other follower is known to agree with the primary
	Keys         []string // of some rows that differ
}

// Differs reports whether the follower differs from the primary.
func (r *Replica) Differs() bool { return r.RowsDiffer || r.StateDiffers }

// String describes a difference without its keys.
func (r *Replica) String() string {
	what := "rows"
	if !r.RowsDiffer {
		what = "operator state"
	}
	return fmt.Sprintf("in partition %d, the follower %s has different %s than the primary %s", r.Partition, r.Follower, what, r.Primary)
}

func (r *Replica) add(stage *internalv1.ReplicaComparison) {
	r.RowsDiffer = r.RowsDiffer || stage.Outcome == internalv1.ReplicaComparison_OUTCOME_ROWS_DIFFER
	r.StateDiffers = r.StateDiffers || stage.Outcome == internalv1.ReplicaComparison_OUTCOME_STATE_DIFFERS
	r.OnlyRows = r.OnlyRows || stage.Outcome == internalv1.ReplicaComparison_OUTCOME_ROWS_EQUAL
	r.Outvoted, r.Keys = r.Outvoted || stage.Outvoted, append(r.Keys, stage.Keys...)
	if !shipping.Agrees(stage) && !shipping.Differs(stage) {
		r.Skipped = cmp.Or(r.Skipped, stage.Reason)
	}
	if r.Differs() {
		r.Skipped = ""
	}
}

// Comparison is the result of comparing the replicas of a view.
type Comparison struct {
	Replicas []*Replica // by partition
	Repair   string     // the statement that repairs the differences; empty if there are none, or if that needs a decision
	Advice   string     // for that decision
	Copied   int        // the followers that Resync has repaired
	cost     time.Duration
}

// Differing returns the followers that differ from their primary.
func (c *Comparison) Differing() []*Replica {
	return slices.DeleteFunc(slices.Clone(c.Replicas), func(r *Replica) bool { return !r.Differs() })
}

// Equal returns the number of followers that were compared, and do not differ.
func (c *Comparison) Equal() (n int) {
	for _, r := range c.Replicas {
		if r.Skipped == "" && !r.Differs() {
			n++
		}
	}
	return n
}

// maxDetails bounds the differences that Details lists.
const maxDetails = 10

// Details describes the followers that are not known to be equal. It quotes keys.
func (c *Comparison) Details() string {
	var lines, reasons []string
	for _, r := range c.Replicas {
		switch {
		case r.Differs() && len(lines) < maxDetails && len(r.Keys) > 0:
			lines = append(lines, r.String()+": "+strings.Join(r.Keys, ", "))
		case r.Differs() && len(lines) < maxDetails:
			lines = append(lines, r.String())
		case r.Skipped != "":
			reasons = append(reasons, fmt.Sprintf("the follower %s was not compared in some partitions, because %s", r.Follower, r.Skipped))
		case r.OnlyRows:
			reasons = append(reasons, fmt.Sprintf("only the rows of the follower %s were compared in some partitions, because another primary has written its operator state", r.Follower))
		}
	}
	slices.Sort(reasons)
	if lines = append(lines, slices.Compact(reasons)...); c.Advice != "" {
		lines = append(lines, c.Advice)
	}
	return strings.Join(lines, "; ")
}

// CompareReplicas implements internalv1.VerificationServer.
func (x server) CompareReplicas(ctx context.Context, req *internalv1.CompareReplicasRequest) (*internalv1.CompareReplicasResponse, error) {
	ctx, cancel := x.s.Scope.WhileServing(ctx)
	defer cancel()
	return x.s.Views.CompareReplicas(ctx, req)
}

// comparer compares one view, a partition at a time.
type comparer struct {
	s      *Service
	view   uint64
	resync bool
	wait   time.Duration
	cost   time.Duration
}

// partition returns a result for each follower of a partition. Its error is that of ctx.
func (cm *comparer) partition(ctx context.Context, p ids.PartitionID) (out []*Replica, err error) {
	var c *catalogcache.Snapshot
	var cfg *internalv1.PartitionConfig
	var resp *internalv1.CompareReplicasResponse
	req := &internalv1.CompareReplicasRequest{View: cm.view, Partition: uint32(p), Resync: cm.resync}
	deadline := time.Now().Add(cm.wait)
	_ = retry.Do(ctx, retry.Every(shortPatience), func(int) (again bool, err error) { // the replicas without an answer are reported as skipped
		c = cm.s.Applied.Snapshot()
		if cfg = c.State.Partitions[p]; len(cfg.Replicas) < 2 {
			return false, nil
		}
		req.WaitUs, req.Skip = max(time.Until(deadline), shortPatience).Microseconds(), downMembers(c.State)
		resp, err = peers.Call(ctx, cm.s.Peers, ids.NodeID(cfg.Primary), req, server{s: cm.s}.CompareReplicas, internalv1.NewVerificationClient, internalv1.VerificationClient.CompareReplicas)
		return err != nil && fault.Retryable(err) && time.Now().Before(deadline), err
	})
	if err := ctx.Err(); err != nil {
		return nil, fault.Wrap(fault.KindOfContext(ctx), err, "the comparison of replicas was interrupted")
	}
	cm.cost += time.Duration(resp.GetCostUs())*time.Microsecond + time.Duration(len(resp.GetReplicas()))*leastCost
	for _, node := range slices.Sorted(slices.Values(cfg.Replicas)) {
		if node == cfg.Primary {
			continue
		}
		r := &Replica{Partition: p, Primary: c.Name(cfg.Primary), Follower: c.Name(node)}
		answered := false
		for _, stage := range resp.GetReplicas() {
			if stage.Follower == node {
				r.add(stage)
				answered = true
			}
		}
		switch {
		case answered:
		case slices.Contains(req.Skip, node):
			r.Skipped = skippedDown
		default:
			r.Skipped = "the primary is not ready"
		}
		if out = append(out, r); r.Skipped != "" {
			cm.wait = shortPatience
		}
	}
	return out, nil
}

func downMembers(st *internalv1.ClusterState) (out []string) {
	for _, m := range st.Members {
		if m.State == internalv1.MemberState_MEMBER_STATE_DEAD {
			out = append(out, m.Id)
		}
	}
	return out
}

// compare compares some partitions, and confirms each difference by a second comparison.
func (s *Service) compare(ctx context.Context, def *internalv1.ViewDef, partitions []ids.PartitionID) (*Comparison, error) {
	cm, out := &comparer{s: s, view: def.Id, wait: replicaPatience}, &Comparison{}
	for _, p := range partitions {
		replicas, err := cm.partition(ctx, p)
		if err == nil && slices.ContainsFunc(replicas, (*Replica).Differs) {
			first := replicas
			if replicas, err = cm.partition(ctx, p); err == nil && !slices.ContainsFunc(replicas, (*Replica).Differs) {
				s.Log.Warn(unconfirmed, "view", def.Name, "partition", p)
			}
			for _, r := range replicas {
				if r.Differs() && !slices.ContainsFunc(first, func(f *Replica) bool { return f.Follower == r.Follower && f.Differs() }) {
					*r = Replica{Partition: p, Primary: r.Primary, Follower: r.Follower, Skipped: "a difference was not confirmed"}
				}
			}
		}
		if out.cost = cm.cost; err != nil {
			return out, err
		}
		out.Replicas = append(out.Replicas, replicas...)
	}
	return out, nil
}

// checkReplicas compares some partitions, and opens or closes the view's finding.
func (s *Service) checkReplicas(ctx context.Context, def *internalv1.ViewDef, partitions []ids.PartitionID) (*Comparison, error) {
	known := s.records.get(catalog.Ancestor(def))
	c, err := s.compare(ctx, def, partitions)
	if err != nil {
		return c, err
	}
	differing, before := c.Differing(), known.GetReplicas()
	if len(c.Replicas) > 0 {
		s.count(&s.metrics.Replicas, slices.ContainsFunc(c.Replicas, func(r *Replica) bool { return r.Skipped == "" }), len(differing) > 0)
	}
	// An earlier difference remains unless its partition was compared as thoroughly as it was found.
	now := &internalv1.VerificationFinding{}
	for _, p := range before.GetPartitions() {
		if !slices.Contains(partitions, ids.PartitionID(p)) || slices.ContainsFunc(c.Replicas, func(r *Replica) bool {
			return uint32(r.Partition) == p && (r.Skipped != "" || r.OnlyRows && before.OperatorState)
		}) {
			now.Open, now.Text, now.Advice, now.OperatorState, now.Partitions = true, before.Text, before.Advice, before.OperatorState, append(now.Partitions, p)
		}
	}
	if before.GetOperatorState() && len(c.Replicas) > 0 && !slices.ContainsFunc(c.Replicas, func(r *Replica) bool { return !r.OnlyRows }) {
		now.Advice = outvotedAdvice(c.Replicas[0]) // after a failover, the replica that differed may be the primary
	}
	for _, r := range differing {
		if now.OperatorState = now.OperatorState || r.StateDiffers; !slices.Contains(now.Partitions, uint32(r.Partition)) {
			now.Partitions = append(now.Partitions, uint32(r.Partition))
		}
	}
	if len(differing) > 0 {
		now.Open = true
		first := differing[max(0, slices.IndexFunc(differing, func(r *Replica) bool { return r.Outvoted }))]
		now.Text = fmt.Sprintf("the replicas of view %s differ: %v", viewName, first)
		switch view := s.Applied.Snapshot().Objects[ids.StreamID(def.Id)]; {
		case def.Alert != nil && view != nil:
			c.Repair = viewcheck.RepairAll(view)
			now.Advice = "drop the alert " + viewName + ", and create it again"
		case first.Outvoted:
			now.Text, now.Advice = now.Text+", and no other follower confirms the primary's state", outvotedAdvice(first)
			c.Advice = withName(now.Advice, def)
		default:
			now.Advice = "run " + resync
			c.Repair = withName(resync, def)
		}
	}
	if verifiable(def) && (now.Open != before.GetOpen() || now.Text != before.GetText() || now.Advice != before.GetAdvice() || len(now.Partitions) != len(before.GetPartitions())) {
		if len(differing) > 0 {
			s.Log.Error("the replicas of a view differ", "view", def.Name, "first", differing[0].String())
		}
		s.publish(ctx, known, &internalv1.ViewVerification{Ancestor: catalog.Ancestor(def), Replicas: now})
	}
	return c, nil
}

const resync = "ALTER MATERIALIZED VIEW " + viewName + " RESYNC"

// outvotedAdvice is the advice for a difference in which the primary may be wrong.
func outvotedAdvice(r *Replica) string {
	return fmt.Sprintf(`if a follower is down, start it; otherwise ALTER MATERIALIZED VIEW %s REBUILD computes all replicas again, or, if its input has expired, "millrace cluster drain %s" lets a follower take over`,
		viewName, r.Primary)
}

// Resync sends a new copy of a view's state to each follower that differs from its primary, and waits until they are equal. It returns a
// final comparison. It refuses to overwrite state that may be the only correct one.
func (s *Service) Resync(ctx context.Context, def *internalv1.ViewDef) (*Comparison, error) {
	refuse := func(format string, args ...any) error {
		return fault.SQL(fault.Conflict, "55000", "cannot resync %q because %s", def.Name, withName(fmt.Sprintf(format, args...), def))
	}
	s.exchange(ctx, false)
	// Without a second follower, only the query can tell that the primary is wrong.
	if slices.ContainsFunc(s.Applied.State().Partitions, func(p *internalv1.PartitionConfig) bool { return len(p.Replicas) == 2 }) {
		r, err := s.Checker.Verify(ctx, viewcheck.Request{View: def.Id, Wait: tickPatience})
		if err != nil {
			return nil, err
		}
		s.recordRows(ctx, def, "", r)
	}
	if rows := s.records.get(catalog.Ancestor(def)).GetRows(); rows.GetOpen() {
		return nil, refuse("the primaries' rows differ from its query; %s", rows.Advice)
	}
	repaired := 0
	for _, p := range s.Applied.Snapshot().ViewPartitions(def.Id) {
		cm, copying := &comparer{s: s, view: def.Id, resync: true}, map[string]bool{}
		for {
			cm.wait = replicaPatience
			replicas, err := cm.partition(ctx, p)
			if err != nil {
				return nil, err
			}
			waits := false
			for _, r := range replicas {
				switch {
				case r.Outvoted:
					return nil, refuse("%v, and no other follower confirms the primary's state; %s", r, outvotedAdvice(r))
				case r.Differs():
					copying[r.Follower], waits = true, true
				case r.Skipped == skippedDown || r.Skipped == shipping.Unresponsive: // it gets no copy now
					delete(copying, r.Follower)
				case r.Skipped != "" && copying[r.Follower]:
					waits = true
				}
			}
			if !waits {
				break
			}
			if s.Applied.Snapshot().Views[ids.StreamID(def.Id)] == nil {
				return nil, refuse("it was dropped or replaced")
			}
			_ = retry.Pause(ctx, resyncPause) // the next comparison reports the end of ctx
		}
		repaired += len(copying)
	}
	c, err := s.checkReplicas(ctx, def, s.Applied.Snapshot().ViewPartitions(def.Id))
	c.Copied = repaired
	return c, err
}
