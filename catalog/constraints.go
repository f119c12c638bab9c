package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// UNIQUE constraints and foreign keys are stored with a table's log, which survives ALTER. The index of a UNIQUE constraint is stored with the rows.

// maxReferences bounds the foreign keys of one table.
const maxReferences = 100

const sqlDuplicateObject = "42710"

// addKeys adds constraints to a table. The proposer has validated the existing rows.
func addKeys(w *workingState, res *internalv1.CommandResult, log uint64, uniques []*internalv1.UniqueDef, references []*internalv1.ForeignKeyDef) error {
	if len(uniques)+len(references) == 0 {
		return nil
	}
	at := streamIndex(w.st, log)
	def := editStream(w.st.Streams[at])
	for _, u := range uniques {
		if err := addUnique(w, res, def, u); err != nil {
			return err
		}
	}
	for _, r := range references {
		if err := addReference(w.st, w.ids, def, r); err != nil {
			return err
		}
	}
	setStream(w, at, def)
	return nil
}

func constraintExists(def *internalv1.StreamDef, name string) error {
	if def.KeyName == name && name != "" || slices.ContainsFunc(def.Stream.Checks, func(c *millracev1.Check) bool { return c.Name == name }) ||
		slices.ContainsFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return u.Name == name }) ||
		slices.ContainsFunc(def.References, func(r *internalv1.ForeignKeyDef) bool { return r.Name == name }) {
		return fault.SQL(fault.Exists, sqlDuplicateObject, "constraint %q for relation %q already exists", name, def.Stream.Name)
	}
	return nil
}

// checkColumnsExist returns an error if a column is missing, because a concurrent ALTER has dropped it.
func checkColumnsExist(s *streamv1.Stream, columns []string) error {
	for _, name := range columns {
		if !slices.ContainsFunc(s.Columns, func(c *millracev1.Column) bool { return c.Name == name }) {
			return fault.SQL(fault.NotFound, sqlUndefinedColumn, "column %q of relation %q does not exist", OneLine(name), s.Name)
		}
	}
	if len(columns) == 0 {
		return fault.New(fault.Invalid, "a constraint requires at least one column")
	}
	return nil
}

func addUnique(w *workingState, res *internalv1.CommandResult, def *internalv1.StreamDef, u *internalv1.UniqueDef) error {
	if err := constraintExists(def, u.Name); err != nil {
		return err
	}
	if u.Primary && addedKey(def) != nil {
		return fault.SQL(fault.Invalid, sqlBadTable, "multiple primary keys for table %q are not allowed", def.Stream.Name)
	}
	if err := checkColumnsExist(def.Stream, slices.Concat(u.Columns, u.Where.GetColumns())); err != nil {
		return err
	}
	rows := RowsOf(w.st, def.Stream.Id)
	id := w.ids.take()
	err := createIndex(w, res, &internalv1.CreateIndex{On: rows.Name, Object: rows.Id, Def: &internalv1.IndexDef{Name: schemaPrefix(w.st, rows.Name) + u.Name, Columns: u.Columns, Order: u.Order}})
	if err != nil {
		return err
	}
	u = proto.CloneOf(u)
	u.Id, u.Index = id, res.ObjectId
	def.Uniques = append(def.Uniques, u)
	return nil
}

func addReference(st *internalv1.ClusterState, ids objectIDs, def *internalv1.StreamDef, r *internalv1.ForeignKeyDef) error {
	if err := constraintExists(def, r.Name); err != nil {
		return err
	}
	if err := checkColumnsExist(def.Stream, r.Columns); err != nil {
		return err
	}
	if len(def.References) >= maxReferences {
		return fault.New(fault.Exhausted, "table %q has %d foreign keys, which is the limit", def.Stream.Name, maxReferences)
	}
	r = proto.CloneOf(r)
	to := def
	if r.Table == 0 || r.Table == def.Stream.Id {
		r.Table = def.Stream.Id
	} else if at := streamIndex(st, r.Table); at >= 0 {
		to = st.Streams[at]
	} else {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table that %q references was dropped concurrently", r.Name)
	}
	if !uniqueIn(to, r.Keys, nil) || len(r.Keys) != len(r.Columns) {
		return fault.SQL(fault.Invalid, "42830", "there is no unique constraint matching given keys for referenced table %q", to.Stream.Name)
	}
	r.Id = ids.take()
	def.References = append(def.References, r)
	return nil
}

// uniqueIn reports whether the columns are the primary key, or have a UNIQUE constraint that is not listed in without.
func uniqueIn(to *internalv1.StreamDef, columns []string, without []string) bool {
	same := func(key []string) bool {
		return len(key) == len(columns) && !slices.ContainsFunc(key, func(name string) bool { return !slices.Contains(columns, name) })
	}
	return same(to.Stream.PrimaryKey) || slices.ContainsFunc(to.Uniques, func(u *internalv1.UniqueDef) bool {
		return !slices.Contains(without, u.Name) && u.Where == nil && same(u.Columns)
	})
}

func changeConstraints(w *workingState, res *internalv1.CommandResult, c *internalv1.ChangeConstraints) error {
	at := streamIndex(w.st, c.Log)
	if at < 0 || len(w.st.Streams[at].Stream.PrimaryKey) == 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table was dropped concurrently")
	}
	if len(c.Drop) > 0 {
		if err := dropKeys(w, at, c.Drop, c.Cascade); err != nil {
			return err
		}
	}
	if len(c.Validated) > 0 {
		def := editStream(w.st.Streams[at])
		for i, r := range def.References {
			if slices.Contains(c.Validated, r.Name) {
				def.References[i] = proto.CloneOf(r)
				def.References[i].Unchecked = false
			}
		}
		setStream(w, at, def)
	}
	if c.To != "" {
		if err := renameConstraint(w, streamIndex(w.st, c.Log), c.Rename, c.To); err != nil {
			return err
		}
	}
	return addKeys(w, res, c.Log, c.AddUniques, c.AddReferences)
}

// dropKeys drops constraints of a table by name. Dropping a UNIQUE constraint that foreign keys refer to requires cascade, which drops them too.
func dropKeys(w *workingState, at int, names []string, cascade bool) error {
	def := editStream(w.st.Streams[at])
	log := def.Stream.Id
	dropped := func(name string) bool { return slices.Contains(names, name) }
	for _, name := range names {
		if !slices.ContainsFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return u.Name == name }) &&
			!slices.ContainsFunc(def.References, func(r *internalv1.ForeignKeyDef) bool { return r.Name == name }) {
			return fault.SQL(fault.NotFound, "42704", "constraint %q of relation %q does not exist", OneLine(name), def.Stream.Name)
		}
	}
	def.References = slices.DeleteFunc(slices.Clone(def.References), func(r *internalv1.ForeignKeyDef) bool { return dropped(r.Name) })
	var indexes []uint64
	for _, u := range def.Uniques {
		if dropped(u.Name) {
			indexes = append(indexes, u.Index)
		}
	}
	if len(indexes) > 0 {
		err := dropReferences(w, def, func(r *internalv1.ForeignKeyDef) bool { return r.Table == log && !uniqueIn(def, r.Keys, names) }, cascade, func(by string) error {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot drop constraint %q of table %q because %s depends on it; drop that first, or use CASCADE",
				names[0], def.Stream.Name, by).WithReason(ReasonDependents)
		})
		if err != nil {
			return err
		}
		def.Uniques = slices.DeleteFunc(slices.Clone(def.Uniques), func(u *internalv1.UniqueDef) bool { return dropped(u.Name) })
	}
	setStream(w, streamIndex(w.st, log), def)
	for i, v := range w.st.Views {
		if v.Table == log && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return slices.Contains(indexes, ix.Id) }) {
			e := w.editView(i)
			e.Indexes = slices.DeleteFunc(slices.Clone(e.Indexes), func(ix *internalv1.IndexDef) bool { return slices.Contains(indexes, ix.Id) })
		}
	}
	return nil
}

// dropReferences drops the foreign keys for which gone is true. Without cascade, it returns the error of refuse for the first one instead. own is a
// definition that the caller is modifying and has not stored yet.
func dropReferences(w *workingState, own *internalv1.StreamDef, gone func(*internalv1.ForeignKeyDef) bool, cascade bool, refuse func(by string) error) error {
	for i, s := range w.st.Streams {
		if own != nil && s.Stream.Id == own.Stream.Id {
			s = own
		}
		at := slices.IndexFunc(s.References, gone)
		switch {
		case at < 0:
			continue
		case !cascade:
			return refuse("constraint " + quote(s.References[at].Name) + " of table " + quote(s.Stream.Name))
		}
		def := s
		if s != own {
			def = editStream(s)
		}
		def.References = slices.DeleteFunc(slices.Clone(def.References), gone)
		if s != own {
			setStream(w, i, def)
		}
	}
	return nil
}

// dropReferencesTo drops the foreign keys that refer to dropped tables, or fails without cascade.
func dropReferencesTo(w *workingState, g *depgraph.Graph, drop dropSet, cascade bool) error {
	for _, log := range drop.ids() {
		if g.Node(log).Class != depgraph.TableLog {
			continue
		}
		for _, e := range g.To(log, depgraph.ForeignKey) {
			switch {
			case drop[e.Dependent]:
				continue
			case !cascade:
				return fault.SQL(fault.Conflict, sqlDependents, "cannot drop %v because constraint %q of %v depends on it; drop that first, or use CASCADE",
					g.Node(log), e.From.Name, g.Node(e.Dependent)).WithReason(ReasonDependents)
			}
			at := streamIndex(w.st, e.Dependent)
			def := editStream(w.st.Streams[at])
			def.References = slices.DeleteFunc(def.References, func(r *internalv1.ForeignKeyDef) bool { return r.Table == log })
			setStream(w, at, def)
		}
	}
	return nil
}

// constraintOfIndex returns the table and the constraint of an index, or nil.
func constraintOfIndex(st *internalv1.ClusterState, name string) (*internalv1.StreamDef, *internalv1.UniqueDef) {
	for _, v := range st.Views {
		for _, ix := range v.Indexes {
			if ix.Name != name || v.Table == 0 {
				continue
			}
			s := st.Streams[streamIndex(st, v.Table)]
			if i := slices.IndexFunc(s.Uniques, func(u *internalv1.UniqueDef) bool { return u.Index == ix.Id }); i >= 0 {
				return s, s.Uniques[i]
			}
		}
	}
	return nil, nil
}

// dropUniqueIndex drops an index of CREATE UNIQUE INDEX. It rejects the index of a constraint. ok is false if the index is not unique.
func dropUniqueIndex(w *workingState, name string) (ok bool, err error) {
	s, u := constraintOfIndex(w.st, name)
	if u == nil {
		return false, nil
	}
	if !u.Bare {
		return true, fault.SQL(fault.Conflict, sqlDependents, "cannot drop index %q because constraint %q of table %q requires it; use ALTER TABLE ... DROP CONSTRAINT", name, u.Name, s.Stream.Name).
			WithReason(ReasonDependents)
	}
	return true, dropKeys(w, streamIndex(w.st, s.Stream.Id), []string{u.Name}, false)
}

// dropKeysOf drops the constraints on a column. It fails if a foreign key refers to the column.
func dropKeysOf(w *workingState, def *internalv1.StreamDef, column string) error {
	log := def.Stream.Id
	err := dropReferences(w, nil, func(r *internalv1.ForeignKeyDef) bool { return r.Table == log && slices.Contains(r.Keys, column) }, false, func(by string) error {
		return fault.SQL(fault.Conflict, sqlDependents, "cannot drop column %q of table %q because %s depends on it; drop that first", column, def.Stream.Name, by).WithReason(ReasonDependents)
	})
	def.Uniques = slices.DeleteFunc(slices.Clone(def.Uniques), func(u *internalv1.UniqueDef) bool {
		return slices.Contains(u.Columns, column) || slices.Contains(u.Where.GetColumns(), column)
	})
	def.References = slices.DeleteFunc(slices.Clone(def.References), func(r *internalv1.ForeignKeyDef) bool { return slices.Contains(r.Columns, column) })
	return err
}

// renameInKeys renames a column in its table's constraints and in the foreign keys that refer to it.
func renameInKeys(w *workingState, def *internalv1.StreamDef, from, to string) error {
	if i := slices.IndexFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return slices.Contains(u.Where.GetColumns(), from) }); i >= 0 {
		return fault.SQL(fault.Unsupported, "0A000", "column %q is used in the predicate of unique index %q; drop the index, rename the column, and create the index again", from, def.Uniques[i].Name)
	}
	renamed := func(columns []string) []string {
		out := slices.Clone(columns)
		if i := slices.Index(out, from); i >= 0 {
			out[i] = to
		}
		return out
	}
	def.Uniques, def.References = slices.Clone(def.Uniques), slices.Clone(def.References)
	for i, u := range def.Uniques {
		def.Uniques[i] = proto.CloneOf(u)
		def.Uniques[i].Columns = renamed(u.Columns)
	}
	keys := func(s *internalv1.StreamDef) {
		s.References = slices.Clone(s.References)
		for i, r := range s.References {
			if r.Table == def.Stream.Id {
				s.References[i] = proto.CloneOf(r)
				s.References[i].Keys = renamed(r.Keys)
			}
		}
	}
	for i, r := range def.References {
		def.References[i] = proto.CloneOf(r)
		def.References[i].Columns = renamed(r.Columns)
	}
	keys(def)
	for i, s := range w.st.Streams {
		if s.Stream.Id != def.Stream.Id && slices.ContainsFunc(s.References, func(r *internalv1.ForeignKeyDef) bool { return r.Table == def.Stream.Id }) {
			other := editStream(s)
			keys(other)
			setStream(w, i, other)
		}
	}
	return nil
}

// indexesAfter returns the indexes that a table's rows have after its columns have changed.
func indexesAfter(old, rows *internalv1.ViewDef, changes []*internalv1.ColumnChange) []*internalv1.IndexDef {
	was := &internalv1.ViewDef{Indexes: old.Indexes}
	for _, ch := range changes {
		to := ch.GetRename()
		if to == "" {
			continue
		}
		was.Indexes = slices.Clone(was.Indexes)
		for i, ix := range was.Indexes {
			if at := slices.Index(ix.Columns, ch.Column); at >= 0 {
				was.Indexes[i] = proto.CloneOf(ix)
				was.Indexes[i].Columns[at] = to
			}
		}
	}
	return keptIndexes(was, rows)
}
