package ddl

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
)

// A column can be dropped or renamed while views read other columns of its relation. The catalog does not record which columns a view reads, so the
// view is planned with and without the column. Equal plans mean that it does not read the column.

// noName replaces the name of a column that will be dropped. No identifier contains a zero byte, so nothing can refer to it.
const noName = "\x00"

// namesAfter returns the new names of the columns that changes drop or rename.
func namesAfter(changes []*internalv1.ColumnChange) map[string]string {
	out := map[string]string{}
	for _, ch := range changes {
		switch {
		case ch.GetDrop(), ch.GetBecome() != "":
			out[ch.Column] = noName + ch.Column
		case ch.GetRename() != "":
			out[ch.Column] = ch.GetRename()
		}
	}
	return out
}

// unaffectedBy reports whether a view has the same plan after columns of its input are renamed. A sink reads all columns but the hidden ones.
func (al *Alterer) unaffectedBy(c *catalogcache.Snapshot, r catalogcache.Reader, of *sql.Object, names map[string]string) bool {
	if r.View == nil {
		for column := range names {
			if !record.IsComputed(column) {
				return false
			}
		}
		return true
	}
	now, err := compile.Fingerprint(r.View, al.node.Names(c))
	if err != nil {
		return false
	}
	after := c.WithNames(of, names)
	view := after.ByName[r.Name]
	if view == nil || view.ID != r.ID {
		view = cmp.Or(after.Objects[ids.StreamID(r.ID)], after.PolicyView(r.ID))
	}
	then, err := compile.Fingerprint(view, al.node.Names(after))
	return err == nil && bytes.Equal(now, then)
}

// renamedPolicy returns the new conditions of a reader, if it is a policy that can follow the rename of a column. Otherwise it returns nil.
func (al *Alterer) renamedPolicy(c *catalogcache.Snapshot, r catalogcache.Reader, of *sql.Object, from, to string) *internalv1.ChangePolicy {
	view := c.PolicyView(r.ID)
	if view == nil || to == "" {
		return nil
	}
	def := c.State.PlainViews[slices.IndexFunc(c.State.PlainViews, func(v *internalv1.PlainViewDef) bool { return v.Id == r.ID })]
	after := c.WithNames(of, map[string]string{from: to})
	return compile.RenameInPolicy(view, def.Policy, of.ID, from, to, view.PinCatalog(al.node.Names(c)), after.PolicyView(r.ID).PinCatalog(al.node.Names(after)))
}

// unaffected returns the views and sinks that read a relation, but none of the columns that changes drop or rename.
func (al *Alterer) unaffected(c *catalogcache.Snapshot, relation string, changes []*internalv1.ColumnChange) []*internalv1.ViewText {
	names := namesAfter(changes)
	of, ok := c.Lookup(relation)
	if !ok || len(names) == 0 {
		return nil
	}
	var out []*internalv1.ViewText
	var texts map[uint64]string
	if at := slices.IndexFunc(changes, func(ch *internalv1.ColumnChange) bool { return ch.GetRename() != "" }); at >= 0 && len(names) == 1 {
		texts = al.renamedViews(c, of, changes[at].Column, changes[at].GetRename())
	}
	for _, r := range c.ReadersOf(of) {
		if text, follows := texts[r.ID]; follows {
			if out = append(out, &internalv1.ViewText{Object: r.ID, Digest: catalog.DigestOf(r.View.Text)}); text != r.View.Text {
				out[len(out)-1].Sql = text
			}
		} else if renamed := al.renamedPolicy(c, r, of, changes[0].Column, changes[0].GetRename()); renamed != nil && len(changes) == 1 {
			out = append(out, &internalv1.ViewText{Object: r.ID, Digest: catalog.DigestOf(r.View.Text), Renamed: renamed})
		} else if al.unaffectedBy(c, r, of, names) {
			text := ""
			if r.View != nil {
				text = r.View.Text
			}
			out = append(out, &internalv1.ViewText{Object: r.ID, Digest: catalog.DigestOf(text)})
		}
	}
	return out
}

// readersOfColumns returns the dependents of the columns that changes drop with CASCADE. Without CASCADE, a dependent is an error (2BP01).
func (al *Alterer) readersOfColumns(c *catalogcache.Snapshot, relation string, changes []define.ColumnChange) (gone []string, err error) {
	of, ok := c.Lookup(relation)
	if !ok {
		return nil, nil
	}
	for _, ch := range changes {
		name, verb := ch.Rename, "rename"
		switch {
		case ch.Drop:
			name, verb = noName, "drop"
		case ch.Become != nil:
			name, verb = noName, "change the type of"
		}
		if name == "" || of.Columns.Index(ch.Column) < 0 || of.Columns.Index(name) >= 0 { // the catalog reports the error
			continue
		}
		var users []string
		texts := al.renamedViews(c, of, ch.Column, ch.Rename)
		for _, r := range c.ReadersOf(of) {
			if texts[r.ID] != "" || al.unaffectedBy(c, r, of, map[string]string{ch.Column: name}) || len(changes) == 1 && al.renamedPolicy(c, r, of, ch.Column, ch.Rename) != nil {
				continue
			}
			users = append(users, fmt.Sprintf("%s %q", r.What(), c.ShortName(r.Name)))
			if ch.Cascade && !slices.Contains(gone, r.Name) {
				gone = append(gone, r.Name)
			}
		}
		if log := c.ByName[of.Changelog]; log != nil && log.Columns.Index(ch.Column) >= 0 {
			users = append(users, fmt.Sprintf("stream %q", c.ShortName(log.Name)))
			if ch.Cascade && !slices.Contains(gone, log.Name) {
				gone = append(gone, log.Name)
			}
		}
		if len(users) > 0 && !ch.Cascade {
			hint := "drop the dependent objects first"
			if ch.Drop {
				hint += ", or use CASCADE"
			}
			return nil, fault.SQL(fault.Conflict, "2BP01", "cannot %s column %q of %q because %s %s it; %s", verb, ch.Column, c.ShortName(relation),
				strings.Join(users, ", "), map[bool]string{true: "reads", false: "read"}[len(users) == 1], hint).WithReason(catalog.ReasonDependents)
		}
	}
	return gone, nil
}
