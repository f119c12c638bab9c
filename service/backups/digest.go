package backups

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// Digest implements millracev1.BackupServer.
func (s *Service) Digest(ctx context.Context, req *millracev1.DigestRequest) (*millracev1.DigestResponse, error) {
	if req.Backup == "" { // the objects may be newer than this node's catalog
		known := func(c *catalogcache.Snapshot) bool {
			return !slices.ContainsFunc(req.Objects, func(name string) bool { return !c.Known(name) })
		}
		if _, err := s.Applied.Lookup(ctx, known); err != nil {
			return nil, err
		}
	}
	st, tick, logs := s.Applied.Snapshot().State, ids.Tick(req.Tick), []*internalv1.ArchivedLog(nil)
	if req.Backup != "" {
		b, err := s.find(req.Backup)
		if err != nil {
			return nil, err
		}
		st, tick, logs = b.state, b.tick, b.logs
	} else if tick == 0 {
		tick, _ = s.Applied.Clock.Newest()
	}
	out := &millracev1.DigestResponse{Tick: uint64(tick)}
	objects := digestible(st, req.Objects)
	for _, name := range req.Objects {
		if !slices.ContainsFunc(objects, func(o *millracev1.ObjectDigest) bool { return o.Name == name }) {
			return nil, fault.New(fault.NotFound, "table, view or stream %q does not exist", name)
		}
	}
	var views []uint64
	for _, o := range objects {
		switch {
		case o.Kind == kindStream:
		case req.StreamsOnly:
			o.Why = "a continuous backup counts rows only once in each --state-every"
		default:
			views = append(views, o.Id)
		}
	}
	if req.Backup != "" { // a backup is complete even without the digest of a view that is still backfilling
		late := s.lateViews(ctx, views, tick)
		views = slices.DeleteFunc(views, func(v uint64) bool { return late[v] })
		for _, o := range objects {
			if late[o.Id] {
				o.Why = "it had not reached the backup's tick; SHOW VIEWS shows whether it is backfilling or has failed"
			}
		}
	}
	var answers []*internalv1.ArchiveDigestResponse
	if len(views) > 0 || logs == nil {
		var err error
		if answers, err = s.digests(ctx, &internalv1.ArchiveDigestRequest{Tick: uint64(tick), Views: views}); err != nil {
			return nil, err
		}
	}
	if logs == nil { // without a backup, count the live logs
		for _, a := range answers {
			logs = append(logs, &internalv1.ArchivedLog{Streams: a.Streams})
		}
	}
	records := recordCounts(st, logs)
	next := 0 // index in the answers, which contain only the requested views, in order
	for _, o := range objects {
		switch {
		case o.Kind == kindStream:
			// Earlier releases left a stream's digest empty and counted only its first lane. The rehearsal tells their counts apart by this.
			o.Rows, o.Digest = records[o.Id], binary.BigEndian.AppendUint64(nil, records[o.Id])
		case o.Why == "":
			digestOf(o, answers, next)
			next++
		}
	}
	out.Objects = objects
	return out, nil
}

// logReaders returns, for each log, the streams whose records it holds. A topic with more partitions than the cluster has several logs (lanes), and
// further streams may read a topic's logs with columns of their own.
func logReaders(st *internalv1.ClusterState) map[uint64][]uint64 {
	readers := make(map[uint64][]uint64, len(st.Streams))
	isStream := make(map[uint64]bool, len(st.Streams))
	for _, d := range st.Streams {
		isStream[d.Stream.Id] = true
	}
	for _, d := range st.Streams {
		log, stream := cmp.Or(d.Stream.Log, d.Stream.Id), cmp.Or(d.Stream.Topic.GetLaneOf(), d.Stream.Id)
		if isStream[stream] { // otherwise it is the change log of a view, which no view reads
			readers[log] = append(readers[log], stream)
		}
	}
	return readers
}

// recordCounts returns the number of records of each stream.
func recordCounts(st *internalv1.ClusterState, logs []*internalv1.ArchivedLog) map[uint64]uint64 {
	readers, counts := logReaders(st), map[uint64]uint64{}
	for _, l := range logs {
		for _, x := range l.Streams {
			for _, stream := range readers[x.Stream] {
				counts[stream] += x.End - x.Start
			}
		}
	}
	return counts
}

// digestOf adds up the nodes' digests of the i-th requested view. The sums do not depend on how the rows are distributed.
func digestOf(o *millracev1.ObjectDigest, answers []*internalv1.ArchiveDigestResponse, i int) {
	var a, b uint64
	for _, answer := range answers {
		d := answer.Views[i]
		o.Rows, a, b, o.Why = o.Rows+d.Rows, a+d.Sum, b+d.Sum2, cmp.Or(o.Why, d.Why)
	}
	if o.Why != "" { // a part of the view is missing
		o.Rows = 0
		return
	}
	o.Digest = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, a), b)
}

// digestTimeout is how long a backup waits, in total, for views to reach its tick. A backfill may take hours.
const digestTimeout = 10 * time.Second

// lateViews returns the views that do not reach a tick in time on every node.
func (s *Service) lateViews(ctx context.Context, views []uint64, tick ids.Tick) map[uint64]bool {
	ctx, cancel := context.WithTimeout(ctx, digestTimeout)
	defer cancel()
	var mu sync.Mutex
	late := map[uint64]bool{}
	var g errgroup.Group
	g.SetLimit(64)
	for _, node := range s.Applied.Snapshot().Primaries() {
		for _, v := range views {
			g.Go(s.Scope.Guarded(func() error {
				if _, err := s.Gateway.AskProgress(ctx, node, &internalv1.ProgressRequest{Object: v, View: true, MinTick: uint64(tick)}); err != nil {
					mu.Lock()
					defer mu.Unlock()
					late[v] = true
				}
				return nil
			}))
		}
	}
	_ = g.Wait() // failures are recorded in late
	return late
}

const kindStream = "stream"

// digestible returns the objects that have records or rows, ordered by ID. If names is not empty, it returns only those.
func digestible(st *internalv1.ClusterState, names []string) []*millracev1.ObjectDigest {
	var out []*millracev1.ObjectDigest
	add := func(id uint64, name, kind string) {
		if len(names) == 0 || slices.Contains(names, name) {
			out = append(out, &millracev1.ObjectDigest{Id: id, Name: name, Kind: kind})
		}
	}
	own := map[uint64]bool{} // internal tables keep changing, even in a restored cluster
	for _, s := range st.Streams {
		if own[s.Stream.Id] = s.Internal; !s.Internal && len(s.Stream.PrimaryKey) == 0 && !catalogcache.IsLane(s) {
			add(s.Stream.Id, s.Stream.Name, kindStream)
		}
	}
	for _, v := range st.Views {
		switch {
		case catalogcache.Hidden(v) || own[v.Table]:
		case v.Table != 0:
			add(v.Id, v.Name, "table")
		case v.Alert != nil:
			add(v.Id, v.Name, "alert")
		default:
			add(v.Id, v.Name, "view")
		}
	}
	slices.SortFunc(out, func(a, b *millracev1.ObjectDigest) int { return cmp.Compare(a.Id, b.Id) })
	return out
}

// digests collects the digests of all primaries. It returns Unavailable if a partition has moved meanwhile.
func (s *Service) digests(ctx context.Context, req *internalv1.ArchiveDigestRequest) ([]*internalv1.ArchiveDigestResponse, error) {
	c := s.Applied.Snapshot()
	nodes := c.Primaries()
	answers := make([]*internalv1.ArchiveDigestResponse, len(nodes))
	g, gctx := errgroup.WithContext(ctx)
	for i, node := range nodes {
		g.Go(s.Scope.Guarded(func() (err error) {
			if node == s.Self {
				answers[i], err = s.digestHere(gctx, req)
				return err
			}
			conn, err := s.Peers.QueryConn(node)
			if err == nil {
				answers[i], err = internalv1.NewArchivesClient(conn).Digest(gctx, req)
			}
			return fault.FromGRPC(err)
		}))
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	var led []uint32
	for _, a := range answers {
		led = append(led, a.Partitions...)
	}
	slices.Sort(led)
	if len(led) != c.Partitions() || len(slices.Compact(led)) != c.Partitions() {
		return nil, fault.New(fault.Unavailable, "partitions have moved while their rows were counted; retry").WithRetryAfter(retry.Soon)
	}
	return answers, nil
}

// digestHere computes the digests of the partitions whose primary is here.
func (s *Service) digestHere(ctx context.Context, req *internalv1.ArchiveDigestRequest) (*internalv1.ArchiveDigestResponse, error) {
	c := s.Applied.Snapshot()
	out := &internalv1.ArchiveDigestResponse{}
	for p := range c.Partitions() {
		if node, _ := c.Primary(ids.PartitionID(p)); node == s.Self {
			out.Partitions = append(out.Partitions, uint32(p))
			out.Streams = archivedStreams(out.Streams, s.Logs.Streams(ids.PartitionID(p)))
		}
	}
	for _, v := range req.Views {
		d := &internalv1.ViewDigest{}
		for _, p := range out.Partitions {
			if err := s.digestRows(ctx, ids.StreamID(v), ids.PartitionID(p), ids.Tick(req.Tick), d); err != nil {
				if ctx.Err() != nil {
					return nil, err
				}
				d.Why = err.Error()
				break
			}
		}
		out.Views = append(out.Views, d)
	}
	return out, nil
}

// digestRows adds a view's rows in one partition to d. The sum is independent of their order and placement.
func (s *Service) digestRows(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, d *internalv1.ViewDigest) error {
	var row []byte
	var cols []int
	return s.Views.Reader().Read(ctx, view, p, tick, nil, func(delta *record.Delta) error {
		for len(cols) < len(delta.Cols) {
			cols = append(cols, len(cols))
		}
		for i := range delta.N {
			times := uint64(1)
			if delta.Weights != nil {
				times = uint64(delta.Weights[i])
			}
			row = record.AppendRow(row[:0], delta, cols, i)
			h := sha256.Sum256(row)
			d.Rows += times
			d.Sum += times * binary.BigEndian.Uint64(h[:])
			d.Sum2 += times * binary.BigEndian.Uint64(h[8:])
		}
		return ctx.Err()
	})
}
