package project

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// The catalog records the objects that projects have defined. Any other object may exist nowhere else, so dropping it is a loss.
//
// Projects have no names. Each apply marks its objects with a digest of their names, and a project is the next version of the one whose mark its
// objects have. If they have several marks, or none, nothing that it lacks counts as its own.

// adoption is a value of ClusterState.ProjectObjects.
type adoption uint64

func newAdoption(project, seeds uint32) adoption { return adoption(project)<<32 | adoption(seeds) }

// project returns the mark of the last apply that defined the object.
func (a adoption) project() uint32 { return uint32(a >> 32) }

// seeds returns the digest of the object's initial rows.
func (a adoption) seeds() uint32 { return uint32(a) }

// recordedAs returns the object's key in ClusterState.ProjectObjects.
func (o object) recordedAs() string { return string(o.key().space) + ":" + o.name }

// accessRecord returns the key in ClusterState.ProjectObjects which says that a project manages the object's privileges and policies.
func (o object) accessRecord() string { return "access:" + o.recordedAs() }

func (x *comparison) adoptionOf(o object) (adoption, bool) {
	a, ok := x.records[o.recordedAs()]
	return adoption(a), ok
}

// mark returns the mark of this version of the project.
func (x *comparison) mark() (mark uint32) {
	for _, o := range x.wanted {
		mark += uint32(catalog.DigestOf(o.recordedAs()))
	}
	return mark
}

// isMarked reports whether this version of the project or an earlier one has written a record.
func (x *comparison) isMarked(record string) bool {
	a, ok := x.records[record]
	return ok && (x.marks[adoption(a).project()] || adoption(a).project() == x.mark())
}

// earlierMarks returns the marks of some of the project's objects. Unrelated projects often define the same schemas, secrets, connections and
// receivers, so those count only in a project that has nothing else.
func (x *comparison) earlierMarks(counts func(object) bool) map[uint32]bool {
	marks, shared, objects := map[uint32]bool{}, map[uint32]bool{}, x.wanted
	if len(objects) == 0 { // an empty project is the end of another, if there is only one
		objects = x.obsolete
	}
	for _, o := range objects {
		switch a, ok := x.adoptionOf(o); {
		case !ok || !counts(o):
		case o.isShared():
			shared[a.project()] = true
		default:
			marks[a.project()] = true
		}
	}
	if !slices.ContainsFunc(objects, func(o object) bool { return !o.isShared() }) {
		return shared
	}
	return marks
}

func (o object) isShared() bool {
	return slices.Contains([]syntax.ObjectKind{syntax.ObjectSchema, syntax.ObjectSecret, syntax.ObjectConnection, syntax.ObjectReceiver}, o.kind)
}

// foreignness says why an object that the plan drops is not known to belong to the project, or returns "".
func (x *comparison) foreignness(o object) string {
	switch a, adopted := x.adoptionOf(o); {
	case x.sources[o.key()] != nil, adopted && len(x.marks) == 1 && x.marks[a.project()], x.builtByEarlierRelease(o):
		return ""
	case adopted:
		return "may belong to another project"
	}
	return "no project has applied"
}

// seedDigest summarizes the INSERT statements of an object, and is 0 without any.
func (x *comparison) seedDigest(o object) (digest uint32) {
	for _, s := range x.seeds[o.name] {
		if o.hasLog() {
			digest += uint32(catalog.DigestOf(strings.Join(strings.Fields(s.text), "")))
		}
	}
	return digest
}

// adopt records the project's objects, and forgets those that no longer exist. It includes those that the plan drops, so that a failed apply can
// be repeated. For the same reason, it forgets only when the apply is done that the project has managed access.
func (x *comparison) adopt(ctx context.Context, done bool) error {
	c, recorded, stays := &internalv1.AdoptObjects{Add: map[string]uint64{}}, x.current.State.ProjectObjects, map[string]bool{}
	mark := x.mark()
	record := func(name string, seeds uint32) {
		if was, ok := recorded[name]; !ok || adoption(was) != newAdoption(mark, seeds) {
			c.Add[name] = uint64(newAdoption(mark, seeds))
		}
		stays[name] = true
	}
	for _, in := range []*inventory{x.current, inventoryOf(x.actual)} {
		for _, o := range slices.Concat(in.objects, in.securables(in.objects)) {
			stays[o.recordedAs()], stays[o.accessRecord()] = true, true
		}
	}
	for _, o := range slices.Concat(x.wanted, x.obsolete) {
		record(o.recordedAs(), x.seedDigest(o))
	}
	for _, r := range x.renamed { // the job finds the records under the old name
		for _, name := range []string{object{name: r.from}.recordedAs(), object{name: r.from}.accessRecord()} {
			if r.relation == "" && x.isMarked(name) {
				record(name, adoption(x.records[name]).seeds())
			}
		}
	}
	for _, o := range x.access.objects {
		switch marked := x.isMarked(o.accessRecord()); {
		case x.access.states(o) && !x.project.Keep, marked && (x.project.Keep || !done):
			record(o.accessRecord(), 0)
		case marked:
			stays[o.accessRecord()] = false
		}
	}
	for g := range sharedGrants(x.current.Snapshot) {
		if stays[g.recordedAs()] = true; x.isMarked(g.recordedAs()) {
			record(g.recordedAs(), 0)
		}
	}
	for g, level := range x.access.shared {
		if level != notGranted {
			record(g.recordedAs(), 0)
		}
	}
	c.Remove = slices.DeleteFunc(slices.Sorted(maps.Keys(recorded)), func(name string) bool { return stays[name] })
	if len(c.Add)+len(c.Remove) == 0 {
		return nil
	}
	// It changes no object, so it is neither audited nor awaited.
	_, err := x.Leader.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AdoptObjects{AdoptObjects: c}})
	return err
}
