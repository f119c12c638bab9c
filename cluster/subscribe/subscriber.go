package subscribe

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// subscriber gets whole ticks in order.
type subscriber interface {
	// Change hands over part of tick's net change; last says that it was the last part.
	Change(tick ids.Tick, rows *record.Delta, last bool) error
	// Progress says that nothing changed up to tick since the last call.
	Progress(tick ids.Tick) error
}

// widening is a subscriber that takes rows with more columns behind those that it was told, once the view has them.
type widening interface{ Widens() }

// narrowing is a subscriber that continues with its original columns when columns are added. Subscribers of views do so by default, but those of
// tables end.
type narrowing interface{ Narrows() }

// selective is a widening subscriber that uses only the first columns of a table, and continues whatever happens to the others.
type selective interface{ UsedColumns() int }

// omitting is a subscriber that does not receive the computed columns of a table, and continues when they are added or dropped.
type omitting interface{ OmitsComputed() }

// replaying is a subscriber that may resume behind what it has already passed on. It must follow every version of a view: its target may have rows of
// an intermediate version, which a difference between the first and the last would not correct.
type replaying interface{ Replays() }

// eager is a subscriber that receives all progress, instead of one report in each SubscribeProgress.
type eager interface{ Eager() }

// patient is a subscriber of a view that needs changes only so often.
type patient interface{ Patience() time.Duration }

// positioned is a subscriber of a stream that keeps offsets, and therefore accepts the rows that IsPosition and IsRemoval describe.
type positioned interface{ KeepsOffsets() }

// scaledChanges passes a subscription's changes on as they are shown.
type scaledChanges struct {
	subscriber
	schema record.Schema
}

func (s *scaledChanges) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if rows != nil {
		rows = reading.Scaled(s.schema, widened(s.schema, rows))
	}
	return s.subscriber.Change(tick, rows, last)
}

// coveredChanges holds a change back until this node's catalog is as new as its tick. Rows come straight from the primaries, and could otherwise
// overtake a REVOKE that was committed before they were written.
type coveredChanges struct {
	subscriber
	ctx     context.Context
	catalog *catalogcache.Applied
}

func (c *coveredChanges) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if _, err := c.catalog.Covering(c.ctx, tick); err != nil {
		return err
	}
	return c.subscriber.Change(tick, rows, last)
}

// narrowedChanges omits the columns that were added since a subscription began, and the changes that affect only those.
type narrowedChanges struct {
	subscriber
	schema record.Schema
}

func (n *narrowedChanges) Change(tick ids.Tick, rows *record.Delta, last bool) error {
	if rows != nil && len(rows.Cols) > len(n.schema) {
		net := newNetChange(n.schema)
		net.addAll(rows)
		rows = net.delta()
	}
	return n.subscriber.Change(tick, rows, last)
}
