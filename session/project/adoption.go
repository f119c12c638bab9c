package project

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/proto/internalv1"
)

// The catalog records the objects that projects have defined. Any other object may exist nowhere else, so dropping it is a loss.

// recordedAs returns the object's key in ClusterState.ProjectObjects.
func (o object) recordedAs() string { return string(o.key().space) + ":" + o.name }

// isForeign reports whether no project is known to have defined an object.
func (x *comparison) isForeign(o object) bool {
	_, adopted := x.current.State.ProjectObjects[o.recordedAs()]
	return !adopted && x.sources[o.key()] == nil && catalog.Upgraded(x.current.State)
}

// seedDigest summarizes the INSERT statements of an object, and is 0 without any.
func (x *comparison) seedDigest(o object) (digest uint64) {
	for _, s := range x.seeds[o.name] {
		if o.hasLog() {
			digest += catalog.DigestOf(strings.Join(strings.Fields(s.text), ""))
		}
	}
	return digest
}

// adopt records the project's objects, and forgets those that no longer exist.
func (x *comparison) adopt(ctx context.Context) error {
	c, recorded, stays := &internalv1.AdoptObjects{Add: map[string]uint64{}}, x.current.State.ProjectObjects, map[string]bool{}
	for _, o := range x.wanted {
		if digest, ok := recorded[o.recordedAs()]; !ok || digest != x.seedDigest(o) {
			c.Add[o.recordedAs()] = x.seedDigest(o)
		}
	}
	for _, o := range slices.Concat(x.wanted, x.current.objects) {
		stays[o.recordedAs()] = true
	}
	c.Remove = slices.DeleteFunc(slices.Sorted(maps.Keys(recorded)), func(name string) bool { return stays[name] })
	if len(c.Add)+len(c.Remove) == 0 || !catalog.Upgraded(x.current.State) {
		return nil
	}
	// It changes no object, so it is neither audited nor awaited.
	_, err := x.Leader.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AdoptObjects{AdoptObjects: c}})
	return err
}
