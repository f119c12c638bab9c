package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/millrace/millrace/test/faults/chaos/check"
	"github.com/millrace/millrace/test/faults/chaos/cluster"
	"github.com/millrace/millrace/test/faults/chaos/load"
)

// failover is the fault that ends a run: the standby takes over from the last backup that was completed during the other faults.
const failover = "failover"

// failOver starts the standby, and checks that it has exactly the original cluster's logs up to its tick, and the views that follow from them.
func failOver(ctx context.Context, standby *cluster.Standby, l *load.Load, found *check.Findings, log map[uint32][]check.Record, table map[uint32][]check.Change, out io.Writer) {
	tick, err := standby.FailOver(ctx)
	if err != nil {
		found.Add("recovery", "the failover: %v", err)
		return
	}
	n := standby.Nodes()[0]
	events, err := insistRead(ctx, n, found, load.ReadAll)
	var changes map[uint32][]check.Change
	if err == nil && l.HasTable() {
		changes, err = insistRead(ctx, n, found, load.ReadTable)
	}
	if err != nil {
		found.Add("recovery", "the standby's logs: %v", err)
		return
	}
	fmt.Fprintf(out, "the standby has %d events, up to tick %d\n", len(slices.Concat(slices.Collect(maps.Values(events))...)), tick)
	checkCut(found, "events", tick, log, events, func(r check.Record) uint64 { return r.Tick })
	checkCut(found, "table", tick, table, changes, func(c check.Change) uint64 { return c.Tick })
	answers, why := l.AskStandby(ctx, standby.Cluster, tick, finishPatience)
	if why != "" {
		found.Add("recovery", "the standby: %s", why)
	}
	answers.Judge(events, changes, l.Widenings...)
}

// checkCut compares the standby's log with the part of the original up to a tick.
func checkCut[R comparable](found *check.Findings, name string, tick uint64, original, restored map[uint32][]R, tickOf func(R) uint64) {
	for p, all := range original {
		want := slices.DeleteFunc(slices.Clone(all), func(r R) bool { return tickOf(r) > tick })
		if !slices.Equal(restored[p], want) {
			found.Add("standby", "partition %d of the %s has %d records, which differ from the %d up to tick %d", p, name, len(restored[p]), len(want), tick)
		}
	}
}
