package governor

import (
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// Recomputer plans recomputations.
type Recomputer interface {
	// RestoreKeys starts to compute the keys again that a view has set aside.
	RestoreKeys(ctx context.Context, view uint64) error
}

// RestoreKeys brings back the keys that views have set aside, until ctx ends. It tries once for each higher memory limit of a view.
func (s *Service) RestoreKeys(ctx context.Context, sql Recomputer) error {
	rounds := s.Chores.Every(roundInterval)
	defer rounds.Stop()
	for tried := map[ids.StreamID]int64{}; ; { // the last limit, by view
		select {
		case <-ctx.Done():
			return nil
		case <-rounds.C:
		}
		c := s.Applied.Snapshot()
		if c == nil || len(c.Incomplete) == 0 {
			continue
		}
		maps.DeleteFunc(tried, func(id ids.StreamID, _ int64) bool { return c.Views[id] == nil })
		for id, def := range c.Views {
			limit := s.Views.MemoryLimit(id)
			if limit <= tried[id] || !s.keysMayFit(c, def, limit) {
				continue
			}
			err := sql.RestoreKeys(ctx, def.Id)
			if fault.Retryable(err) || fault.HasReason(err, catalog.ReasonBeingReplaced) {
				continue
			}
			if tried[id] = limit; err != nil && ctx.Err() == nil {
				s.Log.Warn("cannot bring back the keys that a view has set aside", "view", def.Name, "error", err)
			}
		}
	}
}

// keysMayFit reports whether a view has a higher limit than any of its keys has exceeded. The primary of the first key decides.
func (s *Service) keysMayFit(c *catalogcache.Snapshot, def *internalv1.ViewDef, limit int64) bool {
	if len(def.AsideKeys) == 0 || def.Pause != nil || catalogcache.Hidden(def) || catalog.Pending(c.State, def.Id) != nil {
		return false
	}
	primary, _ := c.Primary(ids.PartitionID(def.AsideKeys[0].Partition))
	return primary == s.Self && !slices.ContainsFunc(def.AsideKeys, func(k *internalv1.AsideKey) bool { return k.LimitBytes >= limit })
}
