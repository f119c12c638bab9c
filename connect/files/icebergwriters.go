package files

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// Each sink keeps its state in table properties named millrace.ID.SUFFIX.
const (
	propertyTick     = "tick"     // the table has all changes up to this tick
	propertyEpoch    = "epoch"    // of the newest writer
	propertyName     = "name"     // of the sink
	propertyKeyed    = "keyed"    // "true" if the sink deletes rows by key
	propertySnapshot = "snapshot" // the ID of the sink's last snapshot
	propertySequence = "sequence" // snapshots up to this sequence number are accounted for in propertyShared
	propertyDropped  = "dropped"
)

// propertyShared is "true" once the table has had rows of more than one writer. No sink may then replace its contents.
const propertyShared = "millrace.shared"

// Keys in a snapshot's summary. Earlier releases wrote no summaryID.
const (
	summarySink = "millrace.sink"
	summaryID   = "millrace.sink-id"
	summaryTick = "millrace.tick"
)

func sinkProperty(id, suffix string) string { return "millrace." + id + "." + suffix }

func (t *icebergTable) property(suffix string) string { return sinkProperty(t.id, suffix) }

// number returns a numeric property of this sink, or 0.
func (t *icebergTable) number(m *tableMetadata, suffix string) int64 {
	n, _ := strconv.ParseInt(m.Properties[t.property(suffix)], 10, 64)
	return n
}

// committed reports whether this sink, or a predecessor of the same name, committed a snapshot.
func (t *icebergTable) committed(m *tableMetadata, s *snapshot) bool {
	id := s.Summary[summaryID]
	return id == t.id || s.Summary[summarySink] == t.name && m.Properties[sinkProperty(id, propertyEpoch)] == ""
}

// shared reports whether the table may have rows that this sink did not write.
func (t *icebergTable) shared(m *tableMetadata) bool { return sharedFor(m, t.id, t.name) }

func sharedFor(m *tableMetadata, id, name string) bool {
	if m.Properties[propertyShared] == "true" {
		return true
	}
	since, err := strconv.ParseInt(m.Properties[sinkProperty(id, propertySequence)], 10, 64)
	own := func(s *snapshot) bool {
		return s.Summary[summaryID] == id || s.Summary[summaryID] == "" && s.Summary[summarySink] == name
	}
	if first := slices.IndexFunc(m.Snapshots, own); err != nil && first >= 0 { // an earlier release wrote the table
		since = m.Snapshots[first].Sequence
	}
	return slices.ContainsFunc(m.Snapshots, func(s *snapshot) bool {
		operation := s.Summary["operation"] // compaction and deletion add no rows
		return s.Sequence > since && !own(s) && operation != "replace" && operation != "delete"
	})
}

// join decides whether a new sink may write the table, and adds the consequences to u.
//
// A sink with a key deletes and replaces rows, so it needs the table for itself. It may continue the table of a dropped sink with the same name.
func (t *icebergTable) join(m *tableMetadata, u *tableUpdate) error {
	shared, inherited := m.Properties[propertyShared] == "true", false
	for key := range m.Properties {
		id, ok := strings.CutSuffix(strings.TrimPrefix(key, "millrace."), "."+propertyEpoch)
		if !ok || key != sinkProperty(id, propertyEpoch) {
			continue
		}
		name, dropped := cmp.Or(m.Properties[sinkProperty(id, propertyName)], lastSinkName(m)), m.Properties[sinkProperty(id, propertyDropped)] == "true"
		// Names are unique within a cluster, so a namesake from the same cluster has been dropped even if it could not record that.
		if name == t.name && (dropped || path.Dir(id) == path.Dir(t.id)) {
			shared, inherited, dropped = shared || sharedFor(m, id, name), true, true
		}
		switch {
		case dropped:
			for _, suffix := range []string{propertyTick, propertyEpoch, propertyName, propertyKeyed, propertySnapshot, propertySequence, propertyDropped} {
				u.remove = append(u.remove, sinkProperty(id, suffix))
			}
		case len(t.key) > 0 || m.Properties[sinkProperty(id, propertyKeyed)] == "true":
			return fault.New(fault.Conflict, "sink %q already writes the table %s, and a sink with a key cannot share a table; write to another table", name, m.Location)
		default:
			shared = true
		}
	}
	shared = shared || !inherited && m.current() != nil
	if shared && len(t.key) > 0 {
		return fault.New(fault.Conflict, "the table %s has rows of another writer, which this sink would delete; write to another table, or %s", m.Location, t.removal())
	}
	if shared {
		u.set[propertyShared] = "true"
	}
	return nil
}

// position returns the tick that the table's current snapshot reflects, and this sink's last snapshot in it. After a rollback, the tick is older than the property.
func (t *icebergTable) position(m *tableMetadata) (tick uint64, snapshotID int64, err error) {
	tick, snapshotID = uint64(t.number(m, propertyTick)), t.number(m, propertySnapshot)
	last, s := m.snapshot(snapshotID), m.current()
	if last == nil {
		return tick, snapshotID, nil
	}
	rolledBack := false
	for steps := len(m.Snapshots); s != nil && steps > 0; steps-- { // a malformed file may have a cycle
		if s == last {
			return tick, snapshotID, nil
		}
		if rolledBack = s.Sequence < last.Sequence; rolledBack && t.committed(m, s) {
			tick, err = strconv.ParseUint(s.Summary[summaryTick], 10, 64)
			return tick, s.ID, err
		}
		if s.Parent == 0 {
			return 0, 0, nil
		}
		s = m.snapshot(s.Parent)
	}
	switch {
	case m.current() == nil: // CREATE OR REPLACE TABLE
		return 0, 0, nil
	case rolledBack:
		return 0, 0, fault.New(fault.Conflict, "the table %s was rolled back to an unknown point; make snapshot %d current again, or %s", m.Location, last.ID, t.removal())
	}
	return tick, snapshotID, nil // snapshots in between have expired
}
