package postgres

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// This file compares a table's stored layout with the server's catalog. It does no I/O.

// verdict says how a table continues after changes to the upstream definition.
type verdict struct {
	stop     error         // changes were lost, so the table needs RESYNC
	fail     error         // the table can continue once the user has applied the remedy
	alter    record.Schema // columns to add or widen in Millrace
	refresh  string        // why rows may have changed without WAL, so that a new snapshot is needed
	attached []member      // new partitions, which stop the table unless they are empty
}

// The OIDs of the types that store and print strings identically.
const (
	textOID    = 25
	varcharOID = 1043
)

func sameRepresentation(a, b uint32) bool {
	return a == b || (a == textOID || a == varcharOID) && (b == textOID || b == varcharOID)
}

// compareStorage finds changes to the table's identity, publication and partitions.
func (v *verdict) compareStorage(s *state, u *upstream, changesOnly bool) {
	old := s.Layout
	switch {
	case !slices.ContainsFunc(old.Membership, func(path string) bool { return slices.Contains(u.Membership, path) }):
		v.stop = u.wrong("", "was removed from the publication and added again, so changes may be missing")
		return
	case old.PublicationVersion != u.PublicationVersion:
		v.refresh = "the publication was altered"
	}
	rewritten := false
	for _, was := range old.Members {
		now := u.member(was.OID)
		if now == nil || now.Link != was.Link {
			v.stop = u.wrong("", "lost its partition %s, and PostgreSQL does not publish the removal of those rows", was.Name)
			return
		}
		rewritten = rewritten || now.File != was.File
	}
	var added []member
	for _, now := range u.Members {
		if old.member(now.OID) == nil {
			added = append(added, now)
			rewritten = rewritten || now.File != 0 && now.File != now.OID // a table's first file is named after its OID
		}
	}
	if slices.ContainsFunc(added, func(m member) bool { return slices.Contains(u.Attached, m.OID) }) {
		v.attached = added
	}
	// TRUNCATE is in the log, and VACUUM FULL and CLUSTER change no row. The catalog cannot tell them from truncating a single partition, or from
	// SET UNLOGGED and SET LOGGED, which the server forbids only for a table that a publication lists.
	switch {
	case !rewritten:
	case s.Snapshot != nil && s.Snapshot.Started:
		v.refresh = "the table was rewritten during its snapshot" // the progress refers to heap pages
	case u.partitioned():
		v.refresh = "a partition was truncated or rewritten"
	case !u.Publication.Listed && !changesOnly:
		v.refresh = "the table was truncated or rewritten"
	default:
		for _, now := range u.Columns {
			if was := old.columnNumber(now.Num); now.Captured && (was == nil || was.Version != now.Version) {
				v.refresh = "the table was rewritten when column " + quote(now.Name) + " was added or altered"
			}
		}
	}
}

// compareColumns matches the Millrace table's columns with the upstream ones, and sets Captured and Added in u.
// Unless continuing is set, the table has no stored layout or is about to get a complete snapshot, possibly of another upstream table.
func (v *verdict) compareColumns(t connect.CapturedTable, s *state, u *upstream, continuing bool) {
	old := s.Layout
	for _, f := range t.Columns {
		now := u.column(f.Name)
		if now == nil || now.Generated {
			v.fail = missingColumn(t, f.Name, old, u)
			return
		}
		var was *attribute
		if old != nil {
			was = old.column(f.Name)
		}
		from := now.field()
		now.Captured, now.Narrow = true, !holds(f, from)
		// A column that was declared narrower than upstream stays so until the upstream type changes, or RESYNC is run.
		changed := was != nil && was.Type != now.Type && (f.Type == from.Type || was.field().Type != from.Type)
		if resync := t.Position == "" && !continuing && s.Synced; now.Narrow && (changed || resync && f.Type == from.Type && f.Declared.Enum == nil) {
			v.alter = append(v.alter, from)
		} else if !reads(f, from) {
			v.fail = wrongType(t, f, u)
			return
		}
		if continuing {
			v.compareColumn(old, u, was, now)
		}
		if continuing && was != nil && was.Narrow && !now.Narrow && !changesOnly(t) {
			v.refresh = "column " + quote(f.Name) + " now fits values that may have become dead letters"
		}
	}
	if old == nil || slices.ContainsFunc(old.Columns, func(a attribute) bool { return !a.Generated && t.Columns.Index(a.Name) < 0 && u.column(a.Name) != nil }) {
		return // the table captures selected columns
	}
	for _, a := range u.Columns {
		published := u.Publication == nil || u.Publication.Columns == nil || slices.Contains(u.Publication.Columns, a.Num)
		if !a.Captured && !a.Generated && published && (a.Num > old.LastColumn || old.OID != u.OID) {
			v.alter = append(v.alter, a.field())
		}
	}
}

// compareColumn decides whether the values that Millrace has stored for a column are still correct.
func (v *verdict) compareColumn(old *layout, u *upstream, was, now *attribute) {
	name := quote(now.Name)
	switch {
	case was != nil && was.Captured && was.Num != now.Num:
		v.stop = u.wrong("", "has replaced its column %s with another one of the same name", name)
	case now.Num > old.LastColumn:
		now.Added = true
		if now.Default {
			v.refresh = "column " + name + " was added with a default"
		}
		for num := old.LastColumn + 1; num < now.Num; num++ {
			if u.columnNumber(num) == nil {
				v.refresh = "the log may contain an earlier column with the name " + name
			}
		}
	case was == nil || !was.Captured:
		v.refresh = "column " + name + " was added or renamed in Millrace"
	case !sameRepresentation(was.TypeOID, now.TypeOID):
		v.refresh = "the type of column " + name + " was changed"
	case !slices.Equal(was.Labels, now.Labels) && slices.ContainsFunc(was.Labels, func(label string) bool { return !slices.Contains(now.Labels, label) }):
		v.refresh = "the enum or composite type of column " + name + " was altered"
	default:
		now.Added = was.Added
	}
}

func missingColumn(t connect.CapturedTable, name string, old *layout, u *upstream) error {
	if old != nil && old.OID == u.OID && old.column(name) != nil {
		if now := u.columnNumber(old.column(name).Num); now != nil && now.Name != name {
			return u.wrong(fmt.Sprintf("rename it back, or run ALTER TABLE %s RENAME COLUMN %s TO %s in Millrace", quote(t.Name), quote(name), quote(now.Name)),
				"has renamed its column %s to %s", quote(name), quote(now.Name))
		}
	}
	if slices.Contains(t.Key, name) {
		return u.wrong("drop the table in Millrace and create it again", "no longer has the column %s, which is part of the primary key in Millrace", quote(name))
	}
	return u.wrong(fmt.Sprintf("run ALTER TABLE %s DROP COLUMN %s in Millrace", quote(t.Name), quote(name)), "has no column %s that can be captured", quote(name))
}

func wrongType(t connect.CapturedTable, f record.Field, u *upstream) error {
	a := u.column(f.Name)
	remedy := fmt.Sprintf("change the type back, or run ALTER TABLE %s DROP COLUMN %s; ALTER TABLE %[1]s ADD COLUMN %[2]s %s in Millrace", quote(t.Name), quote(f.Name), a.field().TypeName())
	if slices.Contains(t.Key, f.Name) {
		remedy = "change the type back, or drop the table in Millrace and create it again"
	}
	return u.wrong(remedy, "has column %s of type %s, but its type in Millrace is %s", quote(f.Name), a.Type, f.TypeName())
}

// describes reports whether a Relation message shows exactly the layout's columns.
func (l *layout) describes(rel *relation) bool {
	rest := rel.columns
	for _, a := range l.Columns {
		if len(rest) > 0 && rest[0].name == a.Name && rest[0].typeOID == a.TypeOID && rest[0].mod == a.Mod {
			rest = rest[1:]
		} else if !a.Generated {
			return false
		}
	}
	return len(rest) == 0
}

// identifies reports whether the changes that follow a Relation message carry the old key whenever it is needed.
func (rel *relation) identifies(key []string) bool {
	var identity []string
	for _, c := range rel.columns {
		if c.identity {
			identity = append(identity, c.name)
		}
	}
	return rel.full || sameNames(identity, key)
}

// bind returns the index of each Millrace column in the tuples that follow a Relation message, or -1 for a column that was added later. The message may be
// older than the layout, but not newer. The result is nil if the message could assign a value to the wrong column.
func (l *layout) bind(rel *relation, columns record.Schema) []int {
	indexes := make([]int, len(columns))
	next, inStep := 0, true // inStep: the message has had the same columns as the layout so far
	for _, a := range l.Columns {
		at := slices.IndexFunc(rel.columns, func(c relationColumn) bool { return c.name == a.Name })
		switch {
		case a.Generated && at < 0:
			continue
		case !a.Captured:
			if inStep = inStep && (at == next || next == len(rel.columns)); inStep && at >= 0 {
				next++
			}
			continue
		case at < 0 && a.Added && inStep && next == len(rel.columns):
		case at < next || !sameRepresentation(rel.columns[at].typeOID, a.TypeOID):
			return nil
		default:
			inStep, next = inStep && at == next, at+1
		}
		indexes[columns.Index(a.Name)] = at
	}
	return indexes
}
