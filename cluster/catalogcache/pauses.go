package catalogcache

import (
	"cmp"
	"fmt"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// indexIncomplete maps each relation whose rows may lack keys, through any number of views and changelogs, to the view that sets them aside.
// It returns nil if there is none.
func (c *Snapshot) indexIncomplete() (out map[uint64]*internalv1.ViewDef) {
	for _, def := range c.incompleteViews() {
		if out == nil {
			out = map[uint64]*internalv1.ViewDef{}
		}
		out[def.Id] = def
		for _, reader := range c.Graph.Affected(depgraph.Input, def.Id) {
			out[reader.ID] = cmp.Or(out[reader.ID], def)
		}
	}
	return out
}

// PausedReaders returns the paused views that hold the records of a stream: those that read it, and the paused inputs of those that read it.
func (c *Snapshot) PausedReaders(stream uint64) (out []*internalv1.ViewDef) {
	var readers map[uint64]bool
	for _, def := range c.PausedViews() {
		if def.Pause.Released {
			continue
		}
		if readers == nil {
			readers = c.ScannersOf(stream)
		}
		holds := readers[def.Id]
		for _, n := range c.Graph.Readers(def.Id) {
			holds = holds || readers[n.ID]
		}
		if holds {
			out = append(out, def)
		}
	}
	return out
}

// ScannersOf returns the IDs of the views that read the log of a stream, directly or through a stream that is another name for it.
func (c *Snapshot) ScannersOf(stream uint64) map[uint64]bool {
	out := map[uint64]bool{}
	for _, def := range c.State.Views {
		for _, id := range c.Graph.Scanned(def.Id) {
			if s := c.Streams[ids.StreamID(id)]; s != nil && (id == stream || s.Stream.Log == stream) {
				out[def.Id] = true
			}
		}
	}
	return out
}

// OwnerOfView returns the ID of the role that owns a view or table, or 0.
func (c *Snapshot) OwnerOfView(def *internalv1.ViewDef) uint64 {
	return c.Policy.Owner(access.Object{Class: access.Relation, Name: def.Name})
}

// GroupOfRole returns the name of a role's resource group.
func (c *Snapshot) GroupOfRole(role uint64) string {
	return cmp.Or(c.Policy.RoleByID(role).GetResourceGroup(), resource.DefaultGroup)
}

// GroupOfView returns the name of a view's resource group. A view that was restored by itself may name one that does not exist.
func (c *Snapshot) GroupOfView(def *internalv1.ViewDef) string {
	if def.ResourceGroup == resource.DefaultGroup || catalog.ResourceGroup(c.State, def.ResourceGroup) != nil {
		return def.ResourceGroup
	}
	return c.GroupOfRole(c.OwnerOfView(def))
}

// Hold returns how long a view holds its input while it is paused or has failed, or 0 if its resource group does not set that.
func (c *Snapshot) Hold(def *internalv1.ViewDef) time.Duration {
	return time.Duration(catalog.ResourceGroup(c.State, c.GroupOfView(def)).GetLimits()[resource.OptionHold]) * time.Microsecond
}

// RevertPeriod returns how long a replaced view is kept for REVERT.
func (c *Snapshot) RevertPeriod(def *internalv1.ViewDef) time.Duration {
	return cmp.Or(c.Hold(def), resource.DefaultHold)
}

// IncompleteCause returns the view whose excluded keys affect a relation, alert, sink or queue, or nil. The catalog records that a view is incomplete
// before the first key is set aside.
func (c *Snapshot) IncompleteCause(id uint64) *internalv1.ViewDef {
	def := c.Incomplete[id]
	if def == nil && len(c.Incomplete) > 0 { // a new sink or queue does not rebuild the index
		for _, input := range c.Graph.Inputs(id) {
			def = cmp.Or(def, c.Incomplete[input])
		}
	}
	return def
}

// IncompleteWarning returns the warning for a reader of an object, or "" if its result is complete.
func (c *Snapshot) IncompleteWarning(id uint64) string {
	if def := c.IncompleteCause(id); def != nil {
		return fmt.Sprintf("the result may be incomplete, because view %q has set keys aside; SHOW VIEWS reports the cause", def.Name)
	}
	return ""
}
