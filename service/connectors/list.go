package connectors

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Connected is a source or sink with its status.
type Connected struct {
	Sink   bool
	Name   string
	By     *internalv1.Connector
	Reads  string // the object that a sink reads
	Node   string // the name of the node that runs it, if any reports it
	Status *internalv1.ConnectorStatus

	Pausing bool // it is paused, but a node has not stopped it yet
}

// Kind returns "source" or "sink", as in metrics and problems.
func (x *Connected) Kind() string {
	if x.Sink {
		return "sink"
	}
	return "source"
}

// Behind returns the connector's lag in microseconds, or -1 if it is unknown.
func (x *Connected) Behind(now time.Time) int64 {
	if x.Sink && x.Status.Tick > 0 && x.Status.BehindUs <= 0 && x.Status.State != connect.Running {
		return max(now.UnixMicro()-int64(x.Status.Tick), 0) // the lag grows while no node runs the sink
	}
	return x.Status.BehindUs
}

// ConnectedIn lists the sources and the sinks of a catalog, ordered by name and without their status.
func ConnectedIn(c *catalogcache.Snapshot) (sources, sinks []*Connected) {
	for _, s := range c.Connected() {
		sources = append(sources, &Connected{Name: s.Stream.Name, By: s.Connector, Status: &internalv1.ConnectorStatus{Object: s.Stream.Id}})
	}
	for _, s := range c.State.Sinks {
		sinks = append(sinks, &Connected{Sink: true, Name: s.Name, By: s.Connector, Reads: c.NameOf(s.Reads), Status: &internalv1.ConnectorStatus{Object: s.Id}})
	}
	byName := func(a, b *Connected) int { return cmp.Compare(a.Name, b.Name) }
	slices.SortFunc(sources, byName)
	slices.SortFunc(sinks, byName)
	return sources, sinks
}
