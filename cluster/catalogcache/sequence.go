package catalogcache

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// NumberSource tells how numbers grow, and how often they were set.
func (c *Snapshot) NumberSource(of uint64) (step int64, set uint32) {
	if q := c.SequenceByID(of); q != nil {
		return q.Increment, q.NumbersSet
	}
	return 1, c.Streams[ids.StreamID(of)].GetNumbersSet()
}

// SequenceByID returns the sequence with an id; nil: there is none.
func (c *Snapshot) SequenceByID(id uint64) *internalv1.SequenceDef {
	i, there := slices.BinarySearchFunc(c.State.Sequences, id, func(s *internalv1.SequenceDef, id uint64) int { return cmp.Compare(s.Id, id) })
	if !there {
		return nil
	}
	return c.State.Sequences[i]
}

// NumbersOf returns whose numbers a column gets that INSERT numbers: those of a sequence of its own, or of the table, by its log.
func (c *Snapshot) NumbersOf(log uint64, column string) uint64 {
	for _, s := range c.State.Sequences {
		if s.OwnedBy == log && s.OwnedColumn == column {
			return s.Id
		}
	}
	return log
}

// HasSequence returns an error unless there is a sequence of a name.
func (c *Snapshot) HasSequence(name string) error {
	if c.Sequences[name] != nil {
		return nil
	}
	if o := c.ByName[name]; o != nil {
		return fault.SQL(fault.Invalid, "42809", "%q is %s, not a sequence", name, o.Kind.One())
	}
	return fault.SQL(fault.NotFound, "42P01", "sequence %q does not exist", name)
}

// BesideTable is the stored name of a column's sequence, which is in the table's schema.
func (c *Snapshot) BesideTable(table, column string) string {
	schema, name := c.Split(table)
	return syntax.StoredName(schema, syntax.OwnedName(name, column, "seq"))
}

// SequencesAmong returns which of the names are sequences by themselves. The others stand for the numbers of a table, which are for who
// may insert into that.
func (c *Snapshot) SequencesAmong(names []string) (out []string, err error) {
	for _, q := range c.State.Sequences {
		if slices.Contains(names, q.Name) {
			out = append(out, q.Name)
		}
	}
	for _, name := range names {
		if c.Sequences[name] == nil && !slices.ContainsFunc(c.Relations(), func(r pgcatalog.Relation) bool { return strings.TrimSuffix(r.Stored(), r.Name)+r.OwnSequence() == name }) {
			return nil, fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", name)
		}
	}
	return out, nil
}
