package commits

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/streamv1"
)

// This file decides which transactions commit as one. The partitions accept or refuse a group as a whole, so a transaction that is likely to
// conflict stays out.

const (
	// MaxMemberRows and maxMemberBytes bound the rows of a group's member, and maxMembers the members of a group.
	MaxMemberRows  = 32
	maxMemberBytes = 4 << 10
	maxMembers     = 64
	// maxSinceSpread bounds the difference between the snapshots of a group's members, in microseconds. The oldest applies to all their rows.
	maxSinceSpread ids.Tick = 1_000_000
	// maxRecentKeys bounds each of the two generations of knownRows, apart from the rows of one member.
	maxRecentKeys = 1 << 13
)

// Row holds the arguments of Set.AddRow.
type Row struct {
	Table      *streamv1.Stream
	Since      ids.Tick
	Key, Value []byte
}

// CanGroup reports whether Groups.Commit accepts the writes of a Set that was given the rows. The transaction must be small, consist of nothing
// else, and change several rows. A single row commits faster than a group.
func CanGroup(rows []Row, writes []Write) bool {
	if len(rows) < 2 || len(rows) > MaxMemberRows {
		return false
	}
	records, size := 0, 0
	for _, w := range writes {
		for _, b := range w.Batches {
			records += int(b.Count)
		}
	}
	for _, r := range rows {
		size += len(r.Key) + len(r.Value)
	}
	return records == len(rows) && size <= maxMemberBytes && !slices.ContainsFunc(rows, func(r Row) bool { return r.Since == 0 })
}

// rowKey identifies a row as precisely as a primary's conflict detection does.
type rowKey struct{ table, hash uint64 }

func keysOf(rows []Row) []rowKey {
	keys := make([]rowKey, len(rows))
	for i, r := range rows {
		keys[i] = rowKey{r.Table.Id, logformat.KeyHash(r.Key)}
	}
	return keys
}

// rowChange is the last known change of a row.
type rowChange struct {
	tick    ids.Tick
	certain bool // this node has committed it; otherwise a failed commit suggests it
}

// knownRows remembers which rows this node's transactions are writing, and have recently written. A row that it does not know may still conflict.
type knownRows struct {
	writing    map[rowKey]int // the number of members that are under way with each row
	young, old map[rowKey]rowChange
}

func (r *knownRows) begin(keys []rowKey) {
	if r.writing == nil {
		r.writing = map[rowKey]int{}
	}
	for _, k := range keys {
		r.writing[k]++
	}
}

func (r *knownRows) end(keys []rowKey, change rowChange) {
	if r.young == nil || len(r.young) >= maxRecentKeys {
		r.young, r.old = map[rowKey]rowChange{}, r.young
	}
	for _, k := range keys {
		if r.writing[k]--; r.writing[k] == 0 {
			delete(r.writing, k)
		}
		r.young[k] = change
	}
}

func (r *knownRows) isWriting(keys []rowKey) bool {
	return slices.ContainsFunc(keys, func(k rowKey) bool { return r.writing[k] > 0 })
}

// changed returns the last change of a row, or the zero value.
func (r *knownRows) changed(k rowKey) rowChange {
	if change, ok := r.young[k]; ok {
		return change
	}
	return r.old[k]
}

// refuses reports whether a member is certain to conflict.
func (r *knownRows) refuses(m *member) bool {
	for i, k := range m.keys {
		if change := r.changed(k); change.certain && change.tick > m.rows[i].Since {
			return true
		}
	}
	return false
}

// groupPlan is a group that is being formed.
type groupPlan struct {
	members []*member
	tables  tableSpans
}

// tableSpan summarizes some changed rows of one table.
type tableSpan struct {
	table          uint64
	schema         uint32
	oldest, newest ids.Tick // of their snapshots
	changed        ids.Tick // their newest known change
}

type tableSpans []tableSpan

func (ts tableSpans) find(table uint64) int {
	return slices.IndexFunc(ts, func(t tableSpan) bool { return t.table == table })
}

// with returns the summary of the rows of both. ok is false if they are unlikely to commit under one condition, or cannot share a batch.
func (ts tableSpans) with(more tableSpans) (all tableSpans, ok bool) {
	all, ok = slices.Clone(ts), true
	for _, s := range more {
		at := all.find(s.table)
		if at < 0 {
			all = append(all, s)
			continue
		}
		t := &all[at]
		t.oldest, t.newest, t.changed = min(t.oldest, s.oldest), max(t.newest, s.newest), max(t.changed, s.changed)
		ok = ok && t.schema == s.schema
	}
	return all, ok && !slices.ContainsFunc(all, func(t tableSpan) bool { return t.changed > t.oldest || t.newest-t.oldest > maxSinceSpread })
}

// planGroups divides members into groups of at most limit, in the order of their arrival. The members must change different rows.
func planGroups(members []*member, limit int, known *knownRows) (plans []*groupPlan) {
	for _, m := range members {
		spans := make(tableSpans, len(m.rows))
		for i, r := range m.rows {
			spans[i] = tableSpan{r.Table.Id, r.Table.Schema, r.Since, r.Since, known.changed(m.keys[i]).tick}
		}
		if !slices.ContainsFunc(plans, func(p *groupPlan) bool { return len(p.members) < limit && p.admit(m, spans) }) {
			tables, _ := tableSpans{}.with(spans)
			plans = append(plans, &groupPlan{members: []*member{m}, tables: tables})
		}
	}
	return plans
}

// admit adds a member if it fits.
func (p *groupPlan) admit(m *member, spans tableSpans) bool {
	tables, ok := p.tables.with(spans)
	if ok {
		p.members, p.tables = append(p.members, m), tables
	}
	return ok
}

// merge returns the rows of all members, and the lowest tick at which they may commit. A batch has one snapshot, so all rows of a table get the
// oldest. That condition implies those of the members.
func (p *groupPlan) merge() (rows []Row, seen ids.Tick) {
	rows = make([]Row, 0, 2*len(p.members))
	for _, m := range p.members {
		seen = max(seen, m.seen)
		for _, r := range m.rows {
			r.Since = p.tables[p.tables.find(r.Table.Id)].oldest
			rows = append(rows, r)
		}
	}
	return rows, seen
}
