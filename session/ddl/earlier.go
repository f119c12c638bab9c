package ddl

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// A continued view remembers its earlier definitions, so that a rehearsal can apply each to its own ticks. The oldest are forgotten beyond these
// bounds.
const (
	maxEarlier      = 16
	maxEarlierBytes = 256 << 10
)

// earlierDefinitions returns ViewInheritance.Earlier for the view that takes over the state of old by some steps.
func earlierDefinitions(c *catalogcache.Snapshot, old *internalv1.ViewDef, steps []byte) []*internalv1.EarlierDefinition {
	def := &internalv1.ViewDef{
		Id: old.Id, Name: old.Name, Plan: old.Plan, CreatedTick: old.CreatedTick, StartNow: old.StartNow, StartTick: old.StartTick, Inputs: slices.Clone(old.Inputs),
		Inheritance: &internalv1.ViewInheritance{PlannedTick: catalog.PlannedTick(old), ContinuedTick: new(old.Inheritance.GetContinuedTick())},
	}
	for _, id := range depgraph.InputsOf(old) {
		if c.Views[ids.StreamID(id)] != nil {
			def.Inputs = append(def.Inputs, &internalv1.ViewInput{Planned: id, View: id})
		}
	}
	h := &internalv1.ViewInheritance{Earlier: append(catalog.EarlierDefinitions(old), &internalv1.EarlierDefinition{Def: proto.CloneOf(def), Steps: steps})}
	// Replaced inputs are dropped soon, so all definitions read their successors.
	for _, e := range h.Earlier {
		for _, in := range e.Def.Inputs {
			if next := c.Newest(in.View); !reusesNames(c, in.View, next) {
				in.View = next
			}
		}
	}
	for len(h.Earlier) > maxEarlier || proto.Size(h) > maxEarlierBytes {
		h.Earlier = h.Earlier[1:]
	}
	return h.Earlier
}

// reusesNames reports whether some name denotes different columns in two versions of a table's rows.
func reusesNames(c *catalogcache.Snapshot, old, next uint64) bool {
	now := columnIdentities(plannedColumns(c, next, 0))
	for name, was := range columnIdentities(plannedColumns(c, old, 0)) {
		if is, ok := now[name]; ok && is != was {
			return true
		}
	}
	return false
}
