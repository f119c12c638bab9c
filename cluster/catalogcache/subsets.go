package catalogcache

import (
	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Work that runs periodically, or after each change, uses the lists in this file instead of all definitions. Each is ordered by ID, and must not be
// modified.

// subsets is shared by successive snapshots.
type subsets struct {
	aliases, changeStreams, connected, generated, lanes, referring catalog.Subset[*internalv1.StreamDef]
	alerts, hidden, incomplete, linked, paused, tables             catalog.Subset[*internalv1.ViewDef]
}

func (c *Snapshot) subset() *subsets {
	if c.subsets == nil { // the snapshot did not come from New
		return &subsets{}
	}
	return c.subsets
}

// Aliases returns the streams and lanes that read the records of another log.
func (c *Snapshot) Aliases() []*internalv1.StreamDef {
	return c.subset().aliases.Of(c.State.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Log != 0 })
}

// ChangeStreams returns the streams that record the changes of a view or table.
func (c *Snapshot) ChangeStreams() []*internalv1.StreamDef {
	return c.subset().changeStreams.Of(c.State.Streams, func(s *internalv1.StreamDef) bool { return s.ChangelogOf != 0 })
}

// Connected returns the streams and the logs of tables that have a connector.
func (c *Snapshot) Connected() []*internalv1.StreamDef {
	return c.subset().connected.Of(c.State.Streams, func(s *internalv1.StreamDef) bool { return s.Connector != nil && !IsLane(s) })
}

// Generated returns the streams whose records the cluster generates.
func (c *Snapshot) Generated() []*internalv1.StreamDef {
	return c.subset().generated.Of(c.State.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Source != nil })
}

// Lanes returns the further logs of streams, and the logs of the views' Kafka topics.
func (c *Snapshot) Lanes() []*internalv1.StreamDef {
	return c.subset().lanes.Of(c.State.Streams, IsLane)
}

// referring returns the logs of the tables that have foreign keys.
func (c *Snapshot) referring() []*internalv1.StreamDef {
	return c.subset().referring.Of(c.State.Streams, func(s *internalv1.StreamDef) bool { return len(s.References) > 0 })
}

// Alerts returns the alerts that have a name.
func (c *Snapshot) Alerts() []*internalv1.ViewDef {
	return c.subset().alerts.Of(c.State.Views, func(v *internalv1.ViewDef) bool { return v.Alert != nil && !Hidden(v) })
}

// HiddenViews returns the pending replacements and the replaced views, including those of tables.
func (c *Snapshot) HiddenViews() []*internalv1.ViewDef {
	return c.subset().hidden.Of(c.State.Views, Hidden)
}

// PausedViews returns the views that the catalog has paused, without the views above them.
func (c *Snapshot) PausedViews() []*internalv1.ViewDef {
	return c.subset().paused.Of(c.State.Views, func(v *internalv1.ViewDef) bool { return v.Pause != nil })
}

func (c *Snapshot) incompleteViews() []*internalv1.ViewDef {
	return c.subset().incomplete.Of(c.State.Views, func(v *internalv1.ViewDef) bool { return v.Incomplete != "" })
}

// linkedViews returns the views whose objects point to other objects.
func (c *Snapshot) linkedViews() []*internalv1.ViewDef {
	return c.subset().linked.Of(c.State.Views, func(v *internalv1.ViewDef) bool { return len(v.Reads) > 0 || v.Widening != nil })
}

// tableRows returns all versions of the rows of all tables.
func (c *Snapshot) tableRows() []*internalv1.ViewDef {
	return c.subset().tables.Of(c.State.Views, func(v *internalv1.ViewDef) bool { return v.Table != 0 })
}
