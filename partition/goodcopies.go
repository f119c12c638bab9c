package partition

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/series"
	"github.com/millrace/millrace/storage"
)

// fetchTimeout bounds one request for batches. A replica that does not respond may still have them.
const fetchTimeout = 10 * time.Second

// copySearch looks for good copies of some batches of one log.
type copySearch struct {
	repairer *Repairer
	hd       *hosted
	log      *replica.LogState
	heads    []logformat.Header
	copies   []replica.Replacement // one for each header; without a payload until it is found
	doubt    error                 // a source could not state whether it has a good copy
}

// findCopies returns a replacement for each batch, from this node, another replica or the archive. If one has no payload and doubt is nil, all
// sources have confirmed that they have no good copy.
func (rp *Repairer) findCopies(ctx context.Context, hd *hosted, l *replica.LogState, heads []logformat.Header) (copies []replica.Replacement, doubt error) {
	s := &copySearch{repairer: rp, hd: hd, log: l, heads: heads, copies: make([]replica.Replacement, len(heads))}
	local := rp.localCopies(hd)
	s.fill(local.get)
	local.close()
	s.askPeers(ctx)
	s.fill(func(head *logformat.Header) ([]byte, error) { return rp.archivedCopy(ctx, head) })
	s.fill(func(head *logformat.Header) ([]byte, error) { return head.Regenerate(), nil })
	for i, c := range s.copies {
		if c.Blank && s.doubt != nil {
			s.copies[i] = replica.Replacement{}
		}
	}
	return s.copies, s.doubt
}

// missing returns the indexes of the batches whose records have not been found.
func (s *copySearch) missing() (indexes []int) {
	for i, c := range s.copies {
		if c.Payload == nil || c.Blank {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// fill asks a source for each missing batch. The source updates the header, and returns nil if it has no good copy.
func (s *copySearch) fill(source func(*logformat.Header) ([]byte, error)) {
	for _, i := range s.missing() {
		head := s.heads[i]
		payload, err := source(&head)
		if err == nil && payload != nil {
			err = s.accept(i, head, payload, false)
		}
		if err != nil {
			s.doubt = cmp.Or(s.doubt, err)
			return
		}
	}
}

// accept verifies a copy of the i-th batch, and removes the erased records that no view needs.
func (s *copySearch) accept(i int, head logformat.Header, payload []byte, remote bool) (err error) {
	own := s.heads[i]
	if !own.SameBatch(head) || head.Form == logformat.Sealed || head.CheckPayload(payload) != nil {
		return fault.New(fault.Unavailable, "a copy of batch %d was damaged in transit", own.LSN)
	}
	blank := false
	if scratch := head; remote && head.Form == logformat.Recompressed {
		want, _ := scratch.Blank() // a failure means that no replica has stored one
		blank = bytes.Equal(payload, want)
	}
	if payload, err = s.log.Catalog.Masks(own.Partition, own.Stream).UpTo(s.repairer.eraser.erasable.Load()).Erase(&head, payload); err != nil {
		return err
	}
	// A copy that is less compacted could bring back a key whose tombstone this replica has removed.
	if own.Flags.Has(logformat.FlagCompacted) && !blank && (!head.Flags.Has(logformat.FlagCompacted) || min(int(head.PayloadLen), len(payload)) > int(own.PayloadLen)) {
		return fault.New(fault.Unavailable, "its copy of batch %d has yet to be compacted", own.LSN)
	}
	if s.copies[i].Payload == nil || s.copies[i].Blank {
		s.copies[i] = replica.Replacement{Header: head, Payload: payload, Blank: blank}
	}
	return nil
}

// askPeers asks all other replicas at once, so that an unreachable one delays nothing that another one has.
func (s *copySearch) askPeers(ctx context.Context) {
	asked := s.missing()
	if len(asked) == 0 {
		return
	}
	var headers [][]byte
	for _, i := range asked {
		headers = append(headers, s.heads[i].Bytes(0))
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, node := range s.repairer.cluster.otherReplicas(s.hd) {
		wg.Go(func() {
			var resp *internalv1.FetchBatchesResponse
			conn, err := s.repairer.peers.Conn(node)
			if err == nil {
				req := &internalv1.FetchBatchesRequest{To: string(node), Partition: uint32(s.log.Partition), Headers: headers}
				resp, err = internalv1.NewReplicationClient(conn).FetchBatches(ctx, req)
			}
			mu.Lock()
			defer mu.Unlock()
			if name := s.repairer.cluster.memberName(node); err != nil {
				s.doubt = fault.New(fault.Unavailable, "node %s may have a good copy, but does not respond (%v); start or upgrade it, or remove it from the cluster", name, fault.FromGRPC(err))
			} else if err := s.acceptAll(asked, resp); err != nil {
				s.doubt = fault.Wrap(fault.Unavailable, err, "node %s", name)
			}
			if len(s.missing()) == 0 {
				cancel()
			}
		})
	}
	wg.Wait()
}

func (s *copySearch) acceptAll(asked []int, resp *internalv1.FetchBatchesResponse) (first error) {
	if len(resp.Batches) != len(asked) {
		return fault.New(fault.Internal, "it returned %d batches instead of %d", len(resp.Batches), len(asked))
	}
	// Without masks, the erased records cannot be removed here. A segment log has none, and is rewritten together with its stream.
	erases := len(s.log.Catalog.Masks(s.log.Partition, s.log.Stream)) > 0
	s.hd.View(func(r *replica.Replica) { erases = erases || r.Rewriter().HasErased(logformat.OwnerOf(s.log.Stream)) })
	for n, e := range resp.Batches {
		var head logformat.Header
		switch {
		case e.Gone:
		case resp.HasErased && !erases:
			return fault.New(fault.Unavailable, "it has yet to finish an erasure")
		default:
			first = cmp.Or(first, head.Decode(e.Header))
			first = cmp.Or(first, s.accept(asked[n], head, e.Payload, true))
		}
	}
	return first
}

// localCopies reads batches of one log from this node's memory and disk, in ascending order. It works whatever the replica's state.
type localCopies struct {
	rebuilt   *rebuiltCache
	hd        *hosted
	snapshot  *storage.Snapshot
	uselessTo ids.Offset // the end of a column file from which nothing can be rebuilt
	damage    error      // the first that was met
}

func (rp *Repairer) localCopies(hd *hosted) *localCopies {
	return &localCopies{rebuilt: rp.rebuilt, hd: hd, snapshot: rp.store.Snapshot()}
}

func (c *localCopies) close() { _ = c.snapshot.Close() } // nothing was written

// get is a source for copySearch.fill.
func (c *localCopies) get(head *logformat.Header) ([]byte, error) {
	stored := *head
	payload, err := logformat.ReadPayload(c.snapshot, &stored)
	if payload != nil && stored.Form == logformat.Sealed {
		payload, err = c.unseal(&stored, payload)
	}
	if payload != nil || err != nil && fault.KindOf(err) != fault.Corrupted {
		*head = stored
		return payload, err
	}
	c.damage = cmp.Or(c.damage, err)
	c.hd.View(func(r *replica.Replica) {
		if recent := r.Recent(nil, head.Stream, head.Base); len(recent) > 0 && recent[0].SameBatch(*head) {
			*head, payload = *recent[0].Header, recent[0].Payload
		}
	})
	return payload, nil
}

// unseal is rebuiltCache.unseal for a file that may be partly damaged.
func (c *localCopies) unseal(head *logformat.Header, stub []byte) ([]byte, error) {
	if head.Base < c.uselessTo && c.rebuilt.get(head, logformat.StubChecksum(stub)) == nil {
		return nil, nil
	}
	payload, cause := c.rebuilt.unseal(c.snapshot, head, stub)
	if fault.KindOf(cause) != fault.Corrupted {
		return payload, cause
	}
	// Every batch of an ordinary column file needs the same chunks. Those of a series file need different pages.
	if at, ok := errors.AsType[*logformat.Damage](errors.Unwrap(cause)); ok && at.File {
		var f *series.File
		_, err := logformat.NextColumnFile(c.snapshot, head.Partition, head.Stream, head.Base, func(file io.ReaderAt, size int64) (err error) {
			f, err = series.Open(file, size, nil)
			return err
		})
		if f == nil && (err == nil || fault.KindOf(err) == fault.Corrupted) {
			c.uselessTo = at.Offset + 1
		}
	}
	return nil, cause
}

// archivedCopy is a source for copySearch.fill.
func (rp *Repairer) archivedCopy(ctx context.Context, head *logformat.Header) (payload []byte, err error) {
	if logformat.IsSegmentLog(head.Stream) {
		return nil, nil
	}
	defer func() {
		if fault.KindOf(err) == fault.Corrupted {
			payload, err = nil, nil
		}
	}()
	g, err := rp.tier.SegmentAt(head.Partition, head.Stream, head.End()-1)
	if g == nil || g.Name == "" {
		return nil, err
	}
	var b *tiering.Block
	if b, _, err = rp.tier.Block(ctx, g, g.BlockOf(head.End()-1), nil); err != nil {
		return nil, err
	}
	stored, payload := b.Batch(b.Search(func(o *logformat.Header) bool { return o.End() >= head.End() }))
	if !stored.SameBatch(*head) {
		return nil, nil
	}
	if *head = stored; head.Form != logformat.Sealed {
		return payload, nil
	}
	rebuilt, checksum := b.Rebuilt, logformat.StubChecksum(payload)
	if b.File != nil {
		if rebuilt, err = rp.rebuilt.rebuildArchived(b.File, head, checksum); err != nil {
			return nil, err
		}
	}
	return head.Unseal(payload, rebuilt.Payload(head.Base, checksum))
}

// FetchBatches implements internalv1.ReplicationServer.
func (s *replicationService) FetchBatches(ctx context.Context, req *internalv1.FetchBatchesRequest) (*internalv1.FetchBatchesResponse, error) {
	hd, err := s.replicas.beginCall(s.life, req.To, req.Partition)
	if err != nil {
		return nil, err
	}
	defer s.life.tasks.Done()
	heads := make([]logformat.Header, len(req.Headers))
	if len(heads) == 0 || len(heads) > repairBatches {
		return nil, fault.New(fault.Invalid, "a request must name between 1 and %d batches", repairBatches)
	}
	size := 0
	for i := range heads {
		if size >= repairBytes || heads[i].Decode(req.Headers[i]) != nil || heads[i].Partition != hd.ID() || heads[i].Stream != heads[0].Stream {
			return nil, fault.New(fault.Invalid, "header %d of the request is invalid", i)
		}
		size += int(heads[i].PayloadLen)
	}
	if err := s.providing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.providing.Release(1)
	resp := &internalv1.FetchBatchesResponse{}
	hd.View(func(r *replica.Replica) { resp.HasErased = r.Rewriter().HasErased(logformat.OwnerOf(heads[0].Stream)) })
	local := s.repairer.localCopies(hd)
	defer local.close()
	for _, head := range heads {
		payload, err := local.get(&head)
		if payload == nil && err == nil && !hd.stores(&head) { // the caller may not have the entry of the segment yet
			payload, err = s.repairer.archivedCopy(ctx, &head)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		resp.Batches = append(resp.Batches, &internalv1.LogEntry{Header: head.Bytes(0), Payload: payload, Gone: payload == nil})
	}
	_ = hd.ReportDamage(local.damage) // starts this replica's own repair
	return resp, nil
}
