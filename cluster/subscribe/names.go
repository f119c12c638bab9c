package subscribe

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views"
)

// A client resumes a subscription with a name and a tick. The changes after that tick fit its rows only if the name has kept its meaning.

// CheckResume rejects a subscription after a tick at which a name had another meaning. after is 0 for a new subscription. It returns the
// first tick at which a snapshot can be resumed.
func CheckResume(c *catalogcache.Snapshot, name string, after ids.Tick) (ids.Tick, error) {
	last := catalog.LastTickOfOtherMeaning(c.State, name)
	switch {
	case last == 0:
		return 0, nil
	case after > 0 && after <= last:
		return 0, fault.SQL(fault.NotFound, "72000", "%q had another definition, or was the name of another relation, at tick %d; subscribe again without AFTER TICK", name, after).
			WithReason(views.ReasonTickNotRetained)
	}
	return last + 1, nil
}

// CheckNameNotTaken ends a subscription to a renamed relation once another one has its former name. CheckResume could not recognize its later ticks.
func CheckNameNotTaken(c *catalogcache.Snapshot, name string, id uint64) error {
	if named := c.ByName[name]; named == nil || named.ID == id {
		return nil
	}
	now := c.Graph.Node(c.Newest(id)).Name
	if now == "" || now == name { // it was dropped or replaced
		return nil
	}
	return fault.SQL(fault.Conflict, "0A000", "%q was renamed to %q, and another relation now has its name; subscribe again without AFTER TICK", name, now).
		WithReason(ReasonColumnsChanged)
}
