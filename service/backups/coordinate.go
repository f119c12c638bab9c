package backups

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// beginTimeout is how long a backup may wait for a tick and for a working primary in every partition.
	beginTimeout = time.Minute
	// exactNumbersTimeout is how long a backup begins again because a sequence was set meanwhile. A client may do that all the time, so the backup
	// then stores the value that was set.
	exactNumbersTimeout = 2 * time.Second
	// maxBackupFiles bounds the existing log files that a client may list, across all partitions.
	maxBackupFiles = 1 << 20
)

// backup is a backup that this node coordinates.
type backup struct {
	svc    *Service
	id     string
	tick   ids.Tick
	state  *internalv1.ClusterState // in effect at the tick
	parts  []*backupPart
	places map[uint32]*backupPart // by partition
	logs   []*internalv1.ArchivedLog
	views  []uint64 // the views whose state the client reads
	format uint32
	taken  []*internalv1.HoldResponse // of each part
	series statePlan                  // zero unless the backup is continuous
}

// backupPart is a node's part in a backup.
type backupPart struct {
	node  ids.NodeID
	here  *heldBackup // this node's own part
	hold  internalv1.Archives_HoldClient
	reads internalv1.ArchivesClient
}

// step performs one step on the part's node.
func (p *backupPart) step(ctx context.Context, req *internalv1.HoldRequest) (*internalv1.HoldResponse, error) {
	if p.here != nil {
		return p.here.step(ctx, req)
	}
	if err := p.hold.Send(req); err != nil && !errors.Is(err, io.EOF) { // after io.EOF, Recv returns the error
		return nil, fault.FromGRPC(err)
	}
	resp, err := p.hold.Recv()
	return resp, fault.FromGRPC(err)
}

// begin retries until every partition has a primary that knows its commit position.
func (s *Service) begin(ctx context.Context, req *millracev1.BeginBackupRequest) (*backup, error) {
	have, err := archivedLogs(req)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	return retry.Call(ctx, retry.Promptly, func(int) (*backup, bool, error) {
		b, err := s.try(ctx, have, time.Since(began) < exactNumbersTimeout)
		if err == nil && req.Continuous {
			b.continueSeries(req.Checkpoint)
		}
		if err == nil || !fault.Retryable(err) || time.Since(began) > beginTimeout {
			return b, false, err
		}
		s.Log.Debug("cannot begin a backup; retrying", "error", err)
		return nil, true, err
	})
}

func archivedLogs(req *millracev1.BeginBackupRequest) ([]*internalv1.ArchiveHave, error) {
	var out []*internalv1.ArchiveHave
	files := 0
	for _, h := range req.Have {
		a := &internalv1.ArchiveHave{Partition: h.Partition}
		for _, e := range h.Ends {
			a.Lsns, a.Terms = append(a.Lsns, e.Lsn), append(a.Terms, &internalv1.LogTerm{Epoch: e.Epoch, Boot: e.Boot})
		}
		if files += len(h.Ends); files > maxBackupFiles {
			return nil, fault.New(fault.TooLarge, "the archive has more than %d log files; use a new archive for the next backup", maxBackupFiles)
		}
		out = append(out, a)
	}
	return out, nil
}

// try makes one attempt to begin a backup with the current primaries.
func (s *Service) try(ctx context.Context, have []*internalv1.ArchiveHave, exactNumbers bool) (b *backup, err error) {
	b = &backup{svc: s, id: rand.Text(), places: map[uint32]*backupPart{}}
	defer func() {
		if err != nil {
			b.end()
			b = nil
		}
	}()
	steps, cancel := context.WithTimeout(ctx, beginTimeout)
	defer cancel()
	if err := b.join(ctx); err != nil {
		return b, err
	}
	// All nodes pin their logs before any takes a snapshot, so the logs always reach back to every node's view state.
	if _, err := b.all(steps, &internalv1.HoldRequest{Id: b.id, Step: &internalv1.HoldRequest_Keep{Keep: true}}); err != nil {
		return b, err
	}
	before := s.Applied.Snapshot().State
	if err := b.pauseTransactions(steps, true); err != nil {
		return b, err
	}
	if b.taken, err = b.all(steps, &internalv1.HoldRequest{Id: b.id, Step: &internalv1.HoldRequest_Take{Take: true}}); err != nil {
		return b, err
	}
	newest := ids.Tick(0)
	for i, t := range b.taken {
		newest, b.format = max(newest, ids.Tick(t.NewestTick)), max(b.format, t.StoreFormat)
		for _, p := range t.Partitions {
			b.places[p] = b.parts[i]
		}
	}
	if err := b.chooseTick(steps, newest); err != nil {
		return b, err
	}
	// Compare with the state that the backup stores, because the cluster may have grown since the snapshots were taken.
	if n := len(b.state.Partitions); len(b.places) != n {
		return b, fault.New(fault.Unavailable, "of %d partitions only %d have a primary; see millrace cluster status", n, len(b.places))
	}
	cuts, err := b.all(steps, &internalv1.HoldRequest{Id: b.id, Step: &internalv1.HoldRequest_Cut{Cut: &internalv1.ArchiveCut{Tick: uint64(b.tick), Have: have}}})
	if err != nil {
		return b, err
	}
	if err := b.pauseTransactions(steps, false); err != nil {
		return b, err
	}
	for _, c := range cuts {
		b.logs = append(b.logs, c.Logs...)
	}
	slices.SortFunc(b.logs, func(x, y *internalv1.ArchivedLog) int { return cmp.Compare(x.Partition, y.Partition) })
	if err := checkUndisturbed(before, b.state, b.logs); err != nil {
		return b, err
	}
	b.views = viewsWithState(b.state, b.logs)
	return b, b.addReservations(steps, exactNumbers)
}

// pauseTransactions pauses or resumes Kafka's transaction coordinators on all nodes. Partitions pass the tick at different moments, so the cut
// could otherwise have a transaction's decision without its batches, or its batches without the coordinator's record of them.
func (b *backup) pauseTransactions(ctx context.Context, pause bool) error {
	_, err := b.all(ctx, &internalv1.HoldRequest{Id: b.id, Step: &internalv1.HoldRequest_PauseTransactions{PauseTransactions: pause}})
	return err
}

// checkUndisturbed returns a retryable error if a concurrent change has left the snapshots without something that existed at the tick. before is a
// state from before the snapshots, and st is the state at the tick.
func checkUndisturbed(before, st *internalv1.ClusterState, logs []*internalv1.ArchivedLog) error {
	readers := logReaders(st)
	for _, l := range logs {
		for _, s := range l.Streams {
			if s.Incomplete && len(readers[s.Stream]) > 0 {
				return fault.New(fault.Unavailable, "a stream or table was dropped or truncated while the backup began; retry")
			}
		}
	}
	if before.ErasedIndex != st.ErasedIndex {
		return fault.New(fault.Unavailable, "logs were rewritten for an erasure while the backup began; retry")
	}
	earlier := depgraph.Of(before)
	for _, v := range st.Views {
		// The snapshot of the view may be older than the first tick of its new input.
		if earlier.Node(v.Id).ID != 0 && !slices.Equal(earlier.Inputs(v.Id), depgraph.InputsOf(v)) {
			return fault.New(fault.Unavailable, "an input of %q was widened while the backup began; retry", v.Name)
		}
		// The snapshots may precede the transfer of its state, which only a pending replacement can repeat.
		if was := earlier.Node(v.Id); len(v.Inheritance.GetSteps()) > 0 && v.Replaces == 0 && (was.ID == 0 || was.Replaces != 0) {
			return fault.New(fault.Unavailable, "%q was replaced while the backup began; retry", v.Name)
		}
	}
	return nil
}

// addReservations updates the counters in the backup's state. It must follow the cut, because the records of the tick may have numbers that were
// reserved after the tick was issued.
func (b *backup) addReservations(ctx context.Context, exact bool) error {
	latest, err := b.svc.Coord.LatestState(ctx)
	if err != nil {
		return err
	}
	st, changed := catalog.WithReservations(b.state, latest)
	if changed && exact {
		return fault.New(fault.Unavailable, "a sequence was set or dropped while the backup began; retry")
	}
	b.state = st
	return nil
}

// join connects to every node that has a primary. ctx lasts for the whole backup.
func (b *backup) join(ctx context.Context) error {
	c := b.svc.Applied.Snapshot()
	for _, p := range c.State.Partitions {
		node := ids.NodeID(p.Primary)
		if node == "" || slices.ContainsFunc(b.parts, func(x *backupPart) bool { return x.node == node }) {
			continue
		}
		part := &backupPart{node: node}
		if node == b.svc.Self {
			held, err := b.svc.holdBackup(b.id)
			if err != nil {
				return err
			}
			part.here = held
		} else {
			conn, err := b.svc.Peers.QueryConn(node)
			if err != nil {
				return err
			}
			part.reads = internalv1.NewArchivesClient(conn)
			if part.hold, err = part.reads.Hold(ctx); err != nil {
				return fault.FromGRPC(err)
			}
		}
		b.parts = append(b.parts, part)
	}
	return nil
}

// all performs a step on all nodes concurrently.
func (b *backup) all(ctx context.Context, req *internalv1.HoldRequest) ([]*internalv1.HoldResponse, error) {
	out := make([]*internalv1.HoldResponse, len(b.parts))
	var g errgroup.Group
	for i, p := range b.parts {
		g.Go(b.svc.Scope.Guarded(func() (err error) {
			if out[i], err = p.step(ctx, req); err == nil {
				return nil
			}
			name := b.svc.Applied.Snapshot().Name(string(p.node))
			return fault.Wrap(fault.KindOf(err), err, "node %q", name)
		}))
	}
	return out, g.Wait()
}

// chooseTick waits for a tick that is newer than any node's snapshot, and whose cluster state is exactly the one that this node has applied.
func (b *backup) chooseTick(ctx context.Context, newest ids.Tick) error {
	return b.svc.Applied.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		t, index := b.svc.Applied.Clock.Newest()
		if t <= newest || c.State.Index != index {
			b.svc.Applied.WantTick()
			return false, nil
		}
		b.tick, b.state = t, c.State
		return true, nil
	})
}

// end releases the local part. The remote parts end with the call's context.
func (b *backup) end() {
	for _, p := range b.parts {
		if p.here != nil {
			p.here.end()
		} else {
			_ = p.hold.CloseSend() // a broken stream has ended already
		}
	}
}

// describe returns the response for the client.
func (b *backup) describe() (*millracev1.BeginBackupResponse, error) {
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(withoutSecrets(b.state))
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "encode the catalog")
	}
	out := &millracev1.BeginBackupResponse{Id: b.id, ClusterId: b.state.ClusterId, Tick: uint64(b.tick), Catalog: raw, StoreFormat: b.format, Segments: b.state.Archive != nil}
	if plan := b.series; plan.checkpoint != nil {
		out.State, out.RefreshedViews = plan.state, plan.checkpoint.RefreshedViews
		if out.Checkpoint, err = proto.Marshal(plan.checkpoint); err != nil {
			return nil, fault.Wrap(fault.Internal, err, "encode the description of the views' state")
		}
	}
	c := b.svc.Applied.Snapshot()
	for _, l := range b.logs {
		out.Partitions = append(out.Partitions, &millracev1.BackupCut{
			Partition: l.Partition, Node: c.Name(string(b.places[l.Partition].node)), First: l.First, End: l.Last, Bytes: l.Bytes, Agreed: l.Agreed,
			LiveBytes: l.LiveBytes,
		})
	}
	return out, nil
}

// withoutSecrets returns a copy of the state without the receivers' credentials and the cluster's signing secret.
func withoutSecrets(st *internalv1.ClusterState) *internalv1.ClusterState {
	st = proto.CloneOf(st)
	if st.Access != nil {
		st.Access.Secret = nil
	}
	for _, r := range st.Receivers {
		for i, u := range r.Urls {
			r.Urls[i] = syntax.ShownURL(r.Type, u)
		}
		for name, value := range r.Options {
			if syntax.IsSecretOption(name) && value != "" {
				r.Options[name] = syntax.Masked // tells a restored cluster that the secret is missing
			}
		}
	}
	return st
}
