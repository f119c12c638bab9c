package erasure

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/changelog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/storage"
)

// Local does this node's share of a step. It serves one request at a time, so concurrent erasures share the work.
func (s *Service) Local(ctx context.Context, req *internalv1.EraseRequest) (*internalv1.EraseResponse, error) {
	ctx, cancel := s.Scope.WhileServing(ctx)
	defer cancel()
	if err := s.Applied.Reached(ctx, req.Index); err != nil {
		return nil, err
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch req.Action {
	case internalv1.EraseRequest_ACTION_FIND_OBSOLETE:
		return s.findObsolete(ctx, req)
	case internalv1.EraseRequest_ACTION_REWRITE_PRIMARIES, internalv1.EraseRequest_ACTION_REWRITE_REPLICAS:
		s.Views.ReleaseLogs()
		primariesOnly := req.Action == internalv1.EraseRequest_ACTION_REWRITE_PRIMARIES
		err := s.Logs.Eraser().Erase(ctx, req.Index, primariesOnly)
		if err == nil && !primariesOnly {
			err = s.noteRewritten(req.Index)
		}
		return &internalv1.EraseResponse{}, err
	case internalv1.EraseRequest_ACTION_PURGE:
		if err := s.purge(ctx); err != nil {
			return nil, err
		}
		// The purge has outlasted the backups whose snapshots name the old segments.
		kept, err := s.Archive.DeleteUnneeded(ctx, req.Logs)
		return &internalv1.EraseResponse{KeptSegments: uint32(kept)}, err
	}
	return nil, fault.New(fault.Unsupported, "unknown step %d of an erasure", req.Action)
}

func (s *Service) findObsolete(ctx context.Context, req *internalv1.EraseRequest) (*internalv1.EraseResponse, error) {
	c, res := s.Applied.Snapshot(), &internalv1.EraseResponse{}
	for _, log := range req.Logs {
		topic := c.Streams[ids.StreamID(log)].GetStream().GetTopic()
		for i := range int(topic.GetPartitions()) {
			p, _ := ring.TopicOf(topic).Place(i)
			if primary, _ := c.Primary(p); primary != s.Self {
				continue
			}
			set, err := s.Topics.Obsolete(ctx, changelog.Place{Log: ids.StreamID(log), View: ids.StreamID(topic.LaneOf), Partition: p}, req.Ticks)
			if err != nil {
				return nil, err
			}
			if len(set) > 0 {
				res.Obsolete = append(res.Obsolete, &internalv1.ErasedRecords{Log: log, Partition: uint32(p), Offsets: set.Encode()})
			}
			if proto.Size(res) > catalog.MaxErasureBytes {
				return nil, errTooMany
			}
		}
	}
	return res, nil
}

// purge purges both stores, unless that has happened since the logs were last rewritten.
func (s *Service) purge(ctx context.Context) error {
	c := s.Applied.Snapshot()
	if s.purged >= c.State.ErasedIndex {
		return nil
	}
	if err := s.checkDropped(c); err != nil {
		return err
	}
	// The column copy of a view that was not rebuilt still has the rows that were deleted from it. If damage is in the way, the error of Purge
	// names the remedy.
	dropErr := s.DropColumnCopies()
	for _, store := range []*storage.Store{s.LogStore, s.StateStore} {
		if err := store.Purge(ctx); err != nil {
			return err
		}
	}
	if dropErr != nil {
		return dropErr
	}
	s.purged = c.State.ErasedIndex
	return nil
}

// checkDropped fails while the state store has keys of a dropped view, which the view runtime deletes in the background.
func (s *Service) checkDropped(c *catalogcache.Snapshot) error {
	from, _ := storage.StateViewRange(0)
	end, _ := storage.StateViewRange(ids.StreamID(c.State.NextObjectId))
	it, err := s.StateStore.Iter(from, end)
	if err != nil {
		return err
	}
	defer it.Close()
	for it.SeekGE(from) {
		view, _, _, _, _ := storage.ParseStateKey(it.Key())
		if _, from = storage.StateViewRange(view); c.Views[view] == nil {
			return fault.New(fault.Unavailable, "the state of a dropped view has yet to be deleted")
		}
	}
	return it.Error()
}
