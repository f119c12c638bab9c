package project

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

// A rename in a project applies if the cluster has the old name and lacks the new one. It can therefore stay in the files, for clusters of any age.
// The project is compared with the catalog after its renames.

// rename is a statement that renames a relation, or one of its columns.
type rename struct {
	*source
	relation string // "" unless a column is renamed
	from, to string
}

func renameOf(s *source) (rename, bool) {
	switch st := s.parsed.(type) {
	case *syntax.Rename:
		return rename{source: s, from: st.Name, to: st.To}, true
	case *syntax.AlterColumns:
		if len(st.Actions) == 1 && st.Actions[0].What == syntax.ActionRename {
			return rename{s, st.Name, st.Actions[0].Name, st.Actions[0].To}, true
		}
	}
	return rename{}, false
}

// has reports whether a catalog has a relation or a column with a name, depending on what r renames.
func (r rename) has(in *inventory, name string) bool {
	if r.relation == "" {
		return in.byKey[key{name: name}].id != 0
	}
	return in.byKey[key{name: r.relation}].hasLog() && column(in.ByName[r.relation], name) != nil
}

func (r rename) isPending(in *inventory) bool { return r.has(in, r.from) && !r.has(in, r.to) }

// isSuperseded reports whether another statement renames the result of r.
func (x *comparison) isSuperseded(r rename) bool {
	return slices.ContainsFunc(x.renames, func(next rename) bool { return next.relation == r.relation && next.from == r.to })
}

// applyRenames sets the current catalog to c after the renames that it needs.
func (x *comparison) applyRenames(ctx context.Context, c *catalogcache.Snapshot) error {
	x.current, x.records = inventoryOf(c), maps.Clone(c.State.ProjectObjects)
	for _, r := range x.renames {
		switch {
		case r.relation != "":
		case x.sources[key{name: r.from}] != nil:
			return r.blame(fault.SQL(fault.Invalid, "42P07", "%q is renamed, but the project defines it at %s; use the new name there, or remove the rename once it has been applied",
				r.from, x.sources[key{name: r.from}].place()))
		case x.sources[key{name: r.to}] == nil && !x.isSuperseded(r):
			return r.blame(fault.SQL(fault.NotFound, "42P01", "%q is renamed to %q, which the project does not define", r.from, r.to))
		}
	}
	var box *Sandbox
	for rest := slices.Clone(x.renames); ; {
		at := slices.IndexFunc(rest, func(r rename) bool { return r.isPending(x.current) })
		if at < 0 {
			break
		}
		if box == nil {
			box = x.newSandbox(c)
		}
		r := rest[at]
		if err := x.run(ctx, box.session, statement{text: r.text, from: r.source}); err != nil {
			return err
		}
		x.current, x.renamed, rest = inventoryOf(box.catalog()), append(x.renamed, r), slices.Delete(rest, at, at+1)
		for _, record := range []func(object) string{object.recordedAs, object.accessRecord} {
			if was, ok := x.records[record(object{name: r.from})]; ok && r.relation == "" {
				x.records[record(object{name: r.to})] = was
			}
		}
	}
	return nil
}

// skipsRename reports whether a statement renames a column that the definition of its relation already has under a later name.
func (x *comparison) skipsRename(box *Sandbox, s *source) bool {
	r, ok := renameOf(s)
	if !ok {
		return false
	}
	in := inventoryOf(box.catalog())
	return in.ByName[r.relation] != nil && !r.has(in, r.from) && (r.has(in, r.to) || x.isSuperseded(r))
}

// noteRenames puts the renames at the start of the plan.
func (m *migration) noteRenames(context.Context) error {
	var changes []*change
	marks := m.earlierMarks(func(o object) bool {
		return !slices.ContainsFunc(m.renamed, func(r rename) bool { return r.relation == "" && r.to == o.name })
	})
	for _, r := range m.renamed {
		c := &change{object: m.current.byKey[key{name: r.relation}], action: actionRename, details: []string{fmt.Sprintf("its column %q becomes %q", r.from, r.to)}}
		if r.relation == "" {
			name := r.to
			for _, next := range m.renamed {
				if next.relation == "" && next.from == name {
					name = next.to
				}
			}
			c.object, c.details = m.current.byKey[key{name: name}], []string{fmt.Sprintf("%q becomes %q", r.from, r.to)}
			if was, ok := m.adoptionOf(c.object); ok && len(marks) > 0 && !marks[was.project()] {
				c.losses = []string{"its old name, which may belong to another project"}
			}
		}
		changes = append(changes, c)
	}
	m.changes = append(changes, m.changes...)
	return nil
}
