package catalog

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// Enums and domains are objects without rows. An enum column's declaration lists all labels, so that decoding a record needs no lookup. Adding a label
// therefore adds a schema to every stream and table with such a column.

const sqlNoLabel = "22023"

func typeIndex(st *internalv1.ClusterState, id uint64) int {
	return slices.IndexFunc(st.Types, func(t *internalv1.TypeDef) bool { return t.Id == id })
}

// EnumOf returns an enum as columns declare it, or nil if the type is a domain.
func EnumOf(t *internalv1.TypeDef) *record.Enum {
	if t.Base != "" {
		return nil
	}
	return &record.Enum{ID: t.Id, Name: t.Name, Labels: t.Labels}
}

func createType(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateType) error {
	d := c.Def
	if d == nil || d.Base != "" && len(d.Labels) > 0 || len(d.Labels) > record.MaxEnumLabels {
		return fault.New(fault.Invalid, "the type has no definition")
	}
	for i, l := range d.Labels {
		if slices.Contains(d.Labels[:i], l) {
			return fault.SQL(fault.Exists, "42710", "enum label %q already exists", l)
		}
	}
	if o, there := objectNamed(objects(w.st), d.Name); there && o.kind == kindType {
		return fault.SQL(fault.Exists, "42710", "type %q already exists", d.Name)
	}
	displaceBuiltInAlert(w, cmd, res, d.Name)
	id, done, err := newObject(w, cmd, res, kindType, d.Name, proto.Size(d), false)
	if done {
		return err
	}
	def := proto.CloneOf(d)
	def.Id = id
	w.st.Types = append(slices.Clip(w.st.Types), def)
	return nil
}

// alterType adds or renames an enum label. The order of the existing labels does not change.
func alterType(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.AlterType) error {
	o, err := objectToAlter(w.st, res, c.Name, kindType, false)
	if err != nil {
		return err
	}
	at := typeIndex(w.st, o.id)
	was := w.st.Types[at]
	res.ObjectId = o.id
	if was.Base != "" {
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is not an enum", c.Name)
	}
	place := func(label string) (int, error) {
		i := slices.Index(was.Labels, label)
		if i < 0 {
			return 0, fault.SQL(fault.Invalid, sqlNoLabel, "%q is not an existing enum label", label)
		}
		return i, nil
	}
	labels := slices.Clone(was.Labels)
	switch there := slices.Contains(labels, c.AddLabel); {
	case there && c.IfNotExists:
		res.Notice = "enum label " + quote(OneLine(c.AddLabel)) + " already exists, skipping"
		return nil
	case there:
		return fault.SQL(fault.Exists, "42710", "enum label %q already exists", c.AddLabel)
	case c.RenameLabel != "":
		i, err := place(c.RenameLabel)
		if err != nil {
			return err
		}
		if users := typeUsers(w.st, depgraph.Of(w.st), was.Id); len(users) > 0 {
			return fault.SQL(fault.Unsupported, "0A000", "cannot rename a label of %q because %s stores its values; use ADD VALUE, and UPDATE the rows", c.Name, users[0])
		}
		labels[i] = c.AddLabel
	case len(labels) >= record.MaxEnumLabels:
		return fault.New(fault.Exhausted, "enum %q has %d labels, which is the limit", c.Name, len(labels))
	default:
		i := len(labels)
		var err error
		if c.Before != "" {
			i, err = place(c.Before)
		} else if c.After != "" {
			i, err = place(c.After)
			i++
		}
		if err != nil {
			return err
		}
		if user := enumOrderUser(w.st, was); user != "" {
			return fault.SQL(fault.Unsupported, "0A000", "%s depends on the current order of the values of %q; drop it, add the value, and create it again", user, c.Name)
		}
		labels = slices.Insert(labels, i, c.AddLabel)
	}
	before := depgraph.Of(w.st)
	def := w.editType(at)
	def.Labels = labels
	return redeclareColumns(w, cmd, before, was, def)
}

// enumOrderUser describes an object whose stored plan contains the order of an enum's labels, or returns "".
func enumOrderUser(st *internalv1.ClusterState, t *internalv1.TypeDef) string {
	order := []byte(base64.StdEncoding.EncodeToString(EnumOf(t).Order().Bytes))
	for _, v := range st.Views {
		if bytes.Contains(v.Plan, order) {
			return kindWord(viewKind(v)) + " " + quote(v.Name)
		}
	}
	for _, s := range st.Streams {
		if slices.ContainsFunc(s.Stream.Checks, func(c *millracev1.Check) bool { return bytes.Contains(c.Condition, order) }) {
			return "a CHECK of " + quote(s.Stream.Name)
		}
	}
	return ""
}

// typeUsers describes the columns that have a type, one per relation.
func typeUsers(st *internalv1.ClusterState, g *depgraph.Graph, id uint64) (out []string) {
	for _, e := range slices.CompactFunc(g.To(id, depgraph.ColumnType), func(a, b depgraph.Edge) bool { return a.Dependent == b.Dependent }) {
		n := g.Node(e.Dependent)
		// Replaced rows remain for a moment after DROP COLUMN, and do not need the type.
		if n.ReplacedBy != 0 && stateHas(st, replacedRowsReleaseTypes) {
			continue
		}
		if n.Class != depgraph.TableLog { // its rows have the same columns
			out = append(out, "column "+quote(e.From.Name)+" of "+n.String())
		}
	}
	return out
}

// redeclareColumns updates all columns of a changed type. before is the graph from before the change.
func redeclareColumns(w *workingState, cmd header, before *depgraph.Graph, was, is *internalv1.TypeDef) error {
	change := func(columns []*millracev1.Column) {
		for _, c := range columns {
			if c.UserType == was.Name {
				c.UserType = is.Name
			}
			if was.Base == "" && c.Declared == EnumOf(was).Declared().String() {
				c.Declared = EnumOf(is).Declared().String()
			}
		}
	}
	for _, n := range before.Dependents(depgraph.ColumnType, was.Id) {
		switch n.Class {
		case depgraph.TableRows: // they follow their log
		case depgraph.View, depgraph.Alert:
			change(w.editView(viewIndex(w.st, n.ID)).Columns)
		case depgraph.PlainView:
			change(w.editPlainView(plainViewIndex(w.st, n.ID)).Columns)
		default:
			if err := amendColumns(w, cmd, streamIndex(w.st, n.ID), change); err != nil {
				return err
			}
		}
	}
	return nil
}

func dropTypes(w *workingState, res *internalv1.CommandResult, c *internalv1.DropTypes) error {
	drop, err := objectsToDrop(w.st, res, c.Names, kindType, sqlNoObject, c.IfExists)
	if err != nil {
		return err
	}
	return removeTypes(w, res, drop)
}

// removeTypes removes types from the state, and fails if a column still has one.
func removeTypes(w *workingState, res *internalv1.CommandResult, drop dropSet) error {
	g := depgraph.Of(w.st)
	for _, t := range w.st.Types {
		if !drop[t.Id] {
			continue
		}
		if users := typeUsers(w.st, g, t.Id); len(users) > 0 {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot drop type %q because other objects depend on it: %s", t.Name, strings.Join(users, ", ")).WithReason(ReasonDependents)
		}
		if !slices.Contains(res.Dropped, t.Name) {
			res.Dropped = append(res.Dropped, t.Name)
		}
		w.privileges.disown(access.Relation, t.Name)
		w.changed = true
	}
	w.st.Types = except(w.st.Types, drop)
	return nil
}

// renameType renames a type, and updates the columns that have it.
func renameType(w *workingState, cmd header, id uint64, to string) error {
	at := typeIndex(w.st, id)
	if at < 0 {
		return nil
	}
	before, was := depgraph.Of(w.st), w.st.Types[at]
	def := w.editType(at)
	def.Name = to
	return redeclareColumns(w, cmd, before, was, def)
}
