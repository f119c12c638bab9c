// Package subscribers stores the positions of the named subscribers of Sql.Subscribe, in an internal table. The runner of sinks makes views retain the
// changes after these positions, as it does for its own.
//
// A position belongs to the name of a view, as in a subscription with AFTER TICK, so it survives a replacement. The package checks who owns a
// subscriber, but no privileges.
package subscribers

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
)

const (
	// lifetime is how long a subscriber is kept without a commit.
	lifetime = 7 * 24 * time.Hour
	// maxSubscribers bounds the table, which every node reads periodically. Concurrent creations can exceed it slightly.
	maxSubscribers = 10_000
)

// Subscriber is a row of internaltable.Subscribers.
type Subscriber struct {
	View  string    `json:"view"`
	Name  string    `json:"name"`
	Owner uint64    `json:"owner"`
	Tick  ids.Tick  `json:"tick"` // the committed one; 0: it begins with a snapshot
	Held  ids.Tick  `json:"held"` // the view retains the changes after it
	Seen  time.Time `json:"seen"` // when it last committed or subscribed
}

// Store is a node's access to the subscribers. It is safe for concurrent use.
type Store struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Tables  *systable.Store
}

func (s *Store) table() systable.Table[Subscriber] {
	return systable.Of[Subscriber](s.Tables, internaltable.Subscribers)
}

func keyOf(view, name string) []systable.Condition {
	return []systable.Condition{systable.Eq("view", view), systable.Eq("name", name)}
}

// Resume returns the committed tick of a subscriber, or 0. It creates a new subscriber, so that the view retains the changes after its snapshot.
func (s *Store) Resume(ctx context.Context, role uint64, view, name string) (tick ids.Tick, err error) {
	err = s.change(ctx, role, view, name, func(row *Subscriber) {
		if tick = row.Tick; tick == 0 {
			row.Held = ids.Tick(row.Seen.UnixMicro())
		}
	})
	return tick, err
}

// Commit stores a subscriber's position. The tick 0 deletes the subscriber.
func (s *Store) Commit(ctx context.Context, role uint64, view, name string, tick ids.Tick) error {
	err := s.change(ctx, role, view, name, func(row *Subscriber) { row.Tick, row.Held = tick, tick })
	if err == nil && tick == 0 {
		_, err = s.table().Delete(ctx, keyOf(view, name)...)
	}
	return err
}

// change changes or creates a subscriber, unless it belongs to another role. set may be called several times.
func (s *Store) change(ctx context.Context, role uint64, view, name string, set func(*Subscriber)) error {
	// An older node would not retain the changes.
	if err := cmp.Or(access.CheckClientName("consumer", name), catalog.RequireUpgrade(s.Applied.State(), "a named subscriber")); err != nil {
		return err
	}
	var denied error
	update := func(row *Subscriber) {
		var owner uint64
		if owner, denied = s.Applied.Policy().UseName("subscriber", name, role, row.Owner); denied == nil {
			row.Owner, row.Seen = owner, s.Applied.Snapshot().Time()
			set(row)
		}
	}
	for {
		if changed, err := s.table().Update(ctx, update, keyOf(view, name)...); changed > 0 || err != nil {
			return cmp.Or(err, denied)
		}
		row := Subscriber{View: view, Name: name}
		update(&row)
		// If another call has created it meanwhile, the next round updates it.
		if created, err := s.create(ctx, row); created || err != nil {
			return err
		}
	}
}

func (s *Store) create(ctx context.Context, row Subscriber) (bool, error) {
	if err := s.Tables.Create(ctx, internaltable.Subscribers); err != nil {
		return false, err
	}
	count := 0
	if err := s.table().Scan(ctx, func(Subscriber) { count++ }); err != nil {
		return false, err
	}
	if count >= maxSubscribers {
		return false, fault.New(fault.Exhausted, "the cluster has reached the limit of %d named subscribers; delete some with CommitTick and the tick 0", maxSubscribers)
	}
	inserted, err := s.table().Insert(ctx, row)
	return inserted > 0, err
}

// List returns the subscribers of the existing views, ordered by name. On one node of the cluster, it also deletes those that have expired.
func (s *Store) List(ctx context.Context) (list []Subscriber, err error) {
	c := s.Applied.Snapshot()
	oldest, expired := c.Time().Add(-lifetime), false
	err = s.table().Scan(ctx, func(row Subscriber) {
		if row.Seen.Before(oldest) {
			expired = true
		} else if c.ByName[row.View] != nil {
			list = append(list, row)
		}
	})
	if err == nil && expired && c.Owns(s.Self, internaltable.Subscribers) {
		_, err = s.table().Delete(ctx, systable.Less("seen", oldest))
	}
	slices.SortFunc(list, func(a, b Subscriber) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.View, b.View)) })
	return list, err
}

// Held returns the tick after which each view with subscribers must retain its changes, by the view's name.
func (s *Store) Held(ctx context.Context) (map[string]ids.Tick, error) {
	list, err := s.List(ctx)
	held := map[string]ids.Tick{}
	for _, row := range list {
		if tick, ok := held[row.View]; !ok || row.Held < tick {
			held[row.View] = row.Held
		}
	}
	return held, err
}
