package catalog

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A sequence is an object without rows. Column defaults refer to it in the canonical form of NextvalOf, from which package depgraph derives
// their edges.

// NextvalOf returns the canonical call of nextval for a sequence. schema is empty for public.
func NextvalOf(schema, name string) string {
	text := plainName(name)
	if schema != "" {
		text = plainName(schema) + "." + text
	}
	return "nextval('" + strings.ReplaceAll(text, "'", "''") + "'::regclass)"
}

// plainName quotes an identifier if necessary.
func plainName(name string) string {
	if name != "" && (name[0] < '0' || name[0] > '9') && !strings.ContainsFunc(name, func(r rune) bool { return r != '_' && (r < 'a' || r > 'z') && (r < '0' || r > '9') }) {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// nextvalOf is NextvalOf for a stored name.
func nextvalOf(st *internalv1.ClusterState, name string) string {
	schema := schemaPrefix(st, name)
	return NextvalOf(strings.TrimSuffix(schema, "."), strings.TrimPrefix(name, schema))
}

func sequenceIndex(st *internalv1.ClusterState, id uint64) int {
	return slices.IndexFunc(st.Sequences, func(s *internalv1.SequenceDef) bool { return s.Id == id })
}

func createSequence(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateSequence) error {
	if err := checkSequence(c.Def); err != nil {
		return err
	}
	displaceBuiltInAlert(w, cmd, res, c.Def.Name)
	id, done, err := newObject(w, cmd, res, kindSequence, c.Def.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	return addSequence(w, id, c.Def)
}

func addSequence(w *workingState, id uint64, from *internalv1.SequenceDef) error {
	def := proto.CloneOf(from)
	def.Id, def.NumbersSet, def.Next, def.Exhausted, def.Taken = id, 0, def.Start, false, false
	w.st.Sequences = append(slices.Clip(w.st.Sequences), def)
	return checkSequenceOwner(w.st, def)
}

// addColumnSequences creates the sequences of new columns. As in PostgreSQL, a name that is in use gets a numeric suffix.
func addColumnSequences(w *workingState, cmd header, log uint64, defs []*internalv1.SequenceDef) error {
	for _, d := range defs {
		if err := checkSequence(d); err != nil {
			return err
		}
		def, objs := proto.CloneOf(d), objects(w.st)
		for i := 1; ; i++ {
			if _, taken := objectNamed(objs, def.Name); !taken && indexNamed(w.st, def.Name) == nil {
				break
			}
			def.Name = d.Name + strconv.Itoa(i)
		}
		def.OwnedBy = log
		id := w.ids.take()
		w.privileges.own(cmd.By, access.Relation, def.Name)
		if err := addSequence(w, id, def); err != nil {
			return err
		}
	}
	return nil
}

func checkSequence(d *internalv1.SequenceDef) error {
	if d == nil || d.Increment == 0 || d.Min >= d.Max || d.Start < d.Min || d.Start > d.Max {
		return fault.New(fault.Invalid, "the sequence has no valid range")
	}
	return nil
}

// checkSequenceOwner rejects a sequence whose owning column does not exist.
func checkSequenceOwner(st *internalv1.ClusterState, def *internalv1.SequenceDef) error {
	if def.OwnedBy == 0 {
		return nil
	}
	at := streamIndex(st, def.OwnedBy)
	if at < 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table that owns sequence %q was dropped concurrently", def.Name)
	}
	if s := st.Streams[at].Stream; !slices.ContainsFunc(s.Columns, func(c *millracev1.Column) bool { return c.Name == def.OwnedColumn }) {
		return fault.SQL(fault.NotFound, sqlUndefinedColumn, "column %q of relation %q does not exist", OneLine(def.OwnedColumn), s.Name)
	}
	return nil
}

func alterSequence(w *workingState, res *internalv1.CommandResult, c *internalv1.AlterSequence) error {
	o, err := objectToAlter(w.st, res, c.Name, kindSequence, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	if err := checkSequence(c.Def); err != nil {
		return err
	}
	def := w.editSequence(sequenceIndex(w.st, o.id))
	def.Type, def.Start, def.Increment, def.Min, def.Max, def.Cycle = c.Def.Type, c.Def.Start, c.Def.Increment, c.Def.Min, c.Def.Max, c.Def.Cycle
	def.OwnedBy, def.OwnedColumn = c.Def.OwnedBy, c.Def.OwnedColumn
	if c.Restart {
		def.Next, def.Taken = c.Def.Next, false
	}
	if def.Next < def.Min || def.Next > def.Max {
		return fault.SQL(fault.Invalid, "22023", "RESTART value (%d) is not between MINVALUE (%d) and MAXVALUE (%d)", def.Next, def.Min, def.Max)
	}
	def.Exhausted = false
	def.NumbersSet++ // invalidates the values that nodes have cached
	res.ObjectId = o.id
	return checkSequenceOwner(w.st, def)
}

// steps returns how many values of a sequence remain after the next one.
func steps(s *internalv1.SequenceDef) uint64 {
	// Unsigned arithmetic keeps the distance and the step from overflowing.
	if s.Increment < 0 {
		return (uint64(s.Next) - uint64(s.Min)) / -uint64(s.Increment)
	}
	return (uint64(s.Max) - uint64(s.Next)) / uint64(s.Increment)
}

// advanceSequences skips the values that lost nodes may have allocated, but at most half of those that remain.
func advanceSequences(w *workingState) {
	for at, s := range w.st.Sequences {
		if s.Taken && !s.Exhausted {
			w.editSequence(at).Next += int64(min(numberGap, steps(s)/2)) * s.Increment
		}
	}
}

// takeSequence allocates up to count values of a sequence, and fewer at its end.
func takeSequence(w *workingState, res *internalv1.CommandResult, at int, count uint32) error {
	s := w.st.Sequences[at]
	if s.Exhausted {
		if s.Increment > 0 {
			return fault.SQL(fault.Exhausted, "2200H", "nextval: reached maximum value of sequence %q (%d)", s.Name, s.Max)
		}
		return fault.SQL(fault.Exhausted, "2200H", "nextval: reached minimum value of sequence %q (%d)", s.Name, s.Min)
	}
	left := steps(s)
	n := min(uint64(max(count, 1)), min(left, math.MaxUint32-1)+1)
	res.FirstNumber, res.Numbers = s.Next, uint32(n)
	consumeValues(w.editSequence(at), n, left)
	return nil
}

// consumeValues advances a sequence by n values. left is the result of steps.
func consumeValues(def *internalv1.SequenceDef, n, left uint64) {
	def.Taken = true
	switch {
	case n <= left:
		def.Next += int64(n) * def.Increment
	case def.Cycle && def.Increment > 0:
		def.Next = def.Min
	case def.Cycle:
		def.Next = def.Max
	default:
		def.Next, def.Exhausted = def.Next+int64(n-1)*def.Increment, true
	}
}

// setSequence implements setval. If taken is true, the sequence continues after the value.
func setSequence(w *workingState, at int, next int64, taken bool) error {
	def := w.editSequence(at)
	if next < def.Min || next > def.Max {
		return fault.SQL(fault.Invalid, "22003", "setval: value %d is out of bounds for sequence %q (%d..%d)", next, def.Name, def.Min, def.Max)
	}
	def.Next, def.Exhausted, def.Taken = next, false, false
	def.NumbersSet++
	if taken {
		consumeValues(def, 1, steps(def))
	}
	return nil
}

func dropSequences(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.DropSequences) error {
	drop, err := objectsToDrop(w.st, res, c.Names, kindSequence, sqlUndefined, c.IfExists)
	if err != nil {
		return err
	}
	return removeSequences(w, cmd, res, drop, 0, c.Cascade)
}

// removeSequences removes the sequences among the dropped objects. With cascade, it also removes the defaults that use them. altered is the log of a
// table whose columns the caller changes and checks, or 0.
func removeSequences(w *workingState, cmd header, res *internalv1.CommandResult, drop dropSet, altered uint64, cascade bool) error {
	g := depgraph.Of(w.st)
	for _, s := range w.st.Sequences {
		if !drop[s.Id] {
			continue
		}
		if err := detachSequence(w, cmd, g, s, altered, cascade); err != nil {
			return err
		}
		if !slices.Contains(res.Dropped, s.Name) {
			res.Dropped = append(res.Dropped, s.Name)
		}
		w.privileges.disown(access.Relation, s.Name)
		w.changed = true
	}
	w.st.Sequences = except(w.st.Sequences, drop)
	return nil
}

// detachSequence removes the defaults that use a sequence, or fails without cascade. The sequence of an identity column cannot be dropped.
func detachSequence(w *workingState, cmd header, g *depgraph.Graph, s *internalv1.SequenceDef, altered uint64, cascade bool) error {
	if at := streamIndex(w.st, s.OwnedBy); at >= 0 && s.OwnedBy != altered {
		if t := w.st.Streams[at].Stream; slices.ContainsFunc(t.Columns, func(c *millracev1.Column) bool { return c.Identity != 0 && c.Name == s.OwnedColumn }) {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot drop sequence %q because column %q of table %q requires it; drop the column instead", s.Name, s.OwnedColumn, t.Name).
				WithReason(ReasonDependents)
		}
	}
	for _, e := range defaultsUsing(w.st, cmd, g, s) {
		switch {
		case e.Dependent == altered:
		case !cascade:
			return fault.SQL(fault.Conflict, sqlDependents, "cannot drop sequence %q because the default value of column %q of table %q depends on it; use CASCADE", s.Name, e.From.Name, g.Node(e.Dependent).Name).
				WithReason(ReasonDependents)
		default:
			if err := rewriteDefault(w, cmd, e, ""); err != nil {
				return err
			}
		}
	}
	return nil
}

// defaultsUsing returns the edges from column defaults to a sequence.
func defaultsUsing(st *internalv1.ClusterState, cmd header, g *depgraph.Graph, s *internalv1.SequenceDef) []depgraph.Edge {
	return slices.DeleteFunc(g.To(s.Id, depgraph.Nextval), func(e depgraph.Edge) bool {
		return !cmd.has(defaultsFollowAdoptedSequences) && e.Name != nextvalOf(st, s.Name)
	})
}

// rewriteDefault replaces the call of nextval that an edge stands for. An empty call removes the whole default.
func rewriteDefault(w *workingState, cmd header, e depgraph.Edge, call string) error {
	at := streamIndex(w.st, e.Dependent)
	columns := w.st.Streams[at].Stream.Columns
	i := slices.IndexFunc(columns, func(c *millracev1.Column) bool { return c.Name == e.From.Name })
	if !strings.Contains(columns[i].Default, e.Name) { // the default has several calls
		return nil
	}
	return amendColumns(w, cmd, at, func(next []*millracev1.Column) {
		if next[i].Default = strings.ReplaceAll(next[i].Default, e.Name, call); call == "" {
			next[i].Default = ""
		}
	})
}

// renameSequence renames a sequence, and updates the defaults that use it.
func renameSequence(w *workingState, cmd header, id uint64, to string) error {
	at := sequenceIndex(w.st, id)
	if at < 0 {
		return nil
	}
	defaults := defaultsUsing(w.st, cmd, depgraph.Of(w.st), w.st.Sequences[at])
	w.editSequence(at).Name = to
	for _, e := range defaults {
		if err := rewriteDefault(w, cmd, e, nextvalOf(w.st, to)); err != nil {
			return err
		}
	}
	return nil
}

// noIdentity reports whether a change is DROP IDENTITY.
func noIdentity(ch *internalv1.ColumnChange) bool {
	set, ok := ch.What.(*internalv1.ColumnChange_SetIdentity)
	return ok && set.SetIdentity == millracev1.Identity_IDENTITY_UNSPECIFIED
}

// moveSequences applies dropped and renamed columns to the sequences that they own.
func moveSequences(w *workingState, cmd header, res *internalv1.CommandResult, log uint64, changes []*internalv1.ColumnChange) error {
	drop := dropSet{}
	for _, ch := range changes {
		for at, s := range w.st.Sequences {
			switch {
			case s.OwnedBy != log || s.OwnedColumn != ch.Column:
			case ch.GetDrop(), noIdentity(ch):
				drop[s.Id] = true
			case ch.GetRename() != "":
				w.editSequence(at).OwnedColumn = ch.GetRename()
			}
		}
	}
	return removeSequences(w, cmd, res, drop, log, false)
}
