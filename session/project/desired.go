package project

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// comparison is a project beside the cluster's catalog.
type comparison struct {
	*Executor
	project *internalv1.Project
	actual  *catalogcache.Snapshot
	current *inventory // the actual catalog after the renames
	desired *inventory // the current catalog with the project in place of the objects that it is responsible for

	sources  map[key]*source
	seeds    map[string][]*source // the INSERT statements, by table
	managed  map[key]bool         // the existing objects that the project may change or drop
	wanted   []object             // those that it defines, each after its inputs
	obsolete []object             // the managed ones that it lacks
	sizes    *sizes               // nil until they are needed
	access   *desiredAccess

	renames, renamed []rename          // all, and those that the actual catalog needs, in their order
	records          map[string]uint64 // ClusterState.ProjectObjects after the renames
	marks            map[uint32]bool   // see earlierMarks
}

// compare runs the statements of a project in a sandbox.
func (ex *Executor) compare(ctx context.Context, project *internalv1.Project, c *catalogcache.Snapshot) (*comparison, error) {
	all, err := ex.parse(project.Files)
	if err != nil {
		return nil, err
	}
	x := &comparison{Executor: ex, project: project, actual: c, sources: map[key]*source{}, seeds: map[string][]*source{}, managed: map[key]bool{}}
	var definitions, access []*source
	for _, s := range all {
		if first := x.sources[s.defines.key()]; first != nil {
			return nil, s.blame(fault.SQL(fault.Exists, "42P07", "%q is already defined at %s", s.defines.name, first.place()))
		}
		if s.defines.kind != "" {
			x.sources[s.defines.key()] = s
		}
		r, renames := renameOf(s)
		if renames {
			x.renames = append(x.renames, r)
		}
		if accessRank(s.parsed) > 0 {
			access = append(access, s)
		} else if !renames || r.relation != "" { // the rename of a column may also complete a definition
			definitions = append(definitions, s)
		}
	}
	if err := x.applyRenames(ctx, c); err != nil {
		return nil, err
	}
	box, err := x.withoutManaged()
	if err == nil {
		err = x.define(ctx, box, definitions)
	}
	if err != nil {
		return nil, err
	}
	x.desired = inventoryOf(box.catalog())
	for _, o := range x.desired.objects {
		if o.id >= x.current.State.NextObjectId && !x.hasRenamedChangelog(o) || o.kind == objectRules && x.sources[o.key()] != nil {
			x.wanted = append(x.wanted, o)
		}
	}
	for _, o := range x.current.objects {
		if _, stays := x.desired.byKey[o.key()]; !stays && x.managed[o.key()] && !o.implicit {
			x.obsolete = append(x.obsolete, o)
		}
	}
	x.marks = x.earlierMarks(func(object) bool { return true })
	return x, x.defineAccess(ctx, box, access)
}

// hasRenamedChangelog reports whether a desired changelog exists under another name, as it does after its relation has been renamed.
func (x *comparison) hasRenamedChangelog(o object) bool {
	if !o.implicit || x.sources[o.key()] != nil {
		return false
	}
	of := x.current.ByName[x.desired.NameOf(x.desired.Streams[ids.StreamID(o.id)].GetChangelogOf())]
	return of != nil && of.Changelog != "" && of.Changelog != o.name
}

// withoutManaged finds the objects that the project is responsible for, and returns a sandbox without them.
func (x *comparison) withoutManaged() (*Sandbox, error) {
	c := x.current.Snapshot
	var managed []uint64
	for _, o := range x.current.objects {
		s := x.sources[o.key()]
		if err := x.owns(c, o); s != nil && err != nil {
			return nil, s.blame(err)
		}
		if s != nil || x.mayDrop(o) {
			x.managed[o.key()], managed = true, append(managed, o.id)
		}
	}
	st := catalog.Without(c.State, managed)
	st.Jobs, st.RuleFiles = nil, slices.DeleteFunc(slices.Clone(st.RuleFiles), func(f *internalv1.RuleFileDef) bool { return x.managed[key{objectRules, f.Name}] })
	empty, err := catalogcache.New(st, nil, c.Time)
	if err != nil {
		return nil, err
	}
	return x.newSandbox(empty), nil
}

// mayDrop reports whether an existing object is dropped if the project lacks it. A job drops only what it was started to drop, and not what
// others have created since.
func (x *comparison) mayDrop(o object) bool {
	if x.project.Changes != nil {
		return slices.ContainsFunc(x.project.Changes, func(c *internalv1.Origin) bool { return c.Object == o.name && c.Action == auditAction(actionDrop, o) })
	}
	return !x.project.Keep && !o.implicit && x.covers(x.project, x.current.Snapshot, o) && (o.kind != syntax.ObjectSchema || len(x.project.Schemas) == 0)
}

// define runs the statements in an order in which each finds its inputs.
func (x *comparison) define(ctx context.Context, box *Sandbox, all []*source) error {
	rank := func(s *source) int {
		if s.defines.kind == "" { // ALTER TABLE must precede the views that select all columns
			return slices.Index(kinds, syntax.ObjectTable)
		}
		return slices.Index(kinds, s.defines.kind)
	}
	slices.SortStableFunc(all, func(a, b *source) int { return rank(a) - rank(b) })
	failed, errs := inRounds(ctx, all, func(s *source) error {
		if err := x.checkTarget(box.catalog(), s); err != nil {
			return s.blame(err)
		}
		if x.skipsRename(box, s) {
			return nil
		}
		if insert, ok := s.parsed.(*syntax.Insert); ok {
			return s.locate(x.addSeed(ctx, box, s, insert.Stream))
		}
		return box.attempt(func() error { return x.run(ctx, box.session, statement{text: s.text, from: s}) })
	})
	if len(failed) > 0 {
		return rootCause(failed, errs)
	}
	return nil
}

// checkTarget rejects a statement about an existing object that the project does not define. It would have no effect.
func (x *comparison) checkTarget(c *catalogcache.Snapshot, s *source) error {
	name := s.defines.name
	switch st := s.parsed.(type) {
	case *syntax.Insert:
		name = st.Stream
	case *syntax.AlterColumns:
		name = st.Name
	case *syntax.Comment:
		name = st.Name
	}
	if o := c.ByName[name]; o != nil && s.defines.key().space == "" && o.ID < x.current.State.NextObjectId {
		return fault.SQL(fault.Invalid, "42809", "%s %q belongs to the cluster or to another project", o.Kind, name)
	}
	return nil
}

func (x *comparison) addSeed(ctx context.Context, box *Sandbox, s *source, relation string) error {
	parsed, err := box.session.Parse(s.text)
	if err == nil {
		err = box.session.Check(ctx, parsed[0])
	}
	if err == nil {
		x.seeds[relation] = append(x.seeds[relation], s)
	}
	return err
}

// inRounds calls run for each item, and again for those that have failed, as long as any succeeds. It returns the rest with their errors.
func inRounds[T any](ctx context.Context, items []T, run func(T) error) (failed []T, errs []error) {
	for ; len(items) > 0; items = failed {
		failed, errs = nil, nil
		for _, item := range items {
			err := run(item)
			if _, again := errors.AsType[*obstacle](err); again || err != nil && ctx.Err() != nil {
				return []T{item}, []error{err}
			}
			if err != nil {
				failed, errs = append(failed, item), append(errs, err)
			}
		}
		if len(failed) == len(items) {
			break
		}
	}
	return failed, errs
}

// rootCause returns the error of a statement that did not fail because of another one, or describes a cycle.
func rootCause(failed []*source, errs []error) error {
	var chain []int
	at := 0
	for !slices.Contains(chain, at) {
		chain = append(chain, at)
		needed := slices.IndexFunc(failed, func(s *source) bool { return reportsMissing(errs[at], s.defines) })
		if needed < 0 {
			return errs[at]
		}
		at = needed
	}
	var names []string
	for _, i := range chain[slices.Index(chain, at):] {
		names = append(names, fmt.Sprintf("%q (%s)", failed[i].defines.name, failed[i].place()))
	}
	return failed[at].blame(fault.SQL(fault.Invalid, "42P17", "the definitions form a cycle: %s needs %q", strings.Join(names, " needs "), failed[at].defines.name))
}

// missingName finds the subject of a message about an unknown object. It only selects which error is reported.
var missingName = regexp.MustCompile(`(?:unknown [a-z ,]+|relation |schema |type |function |connection |secret |receiver |sequence )(?:"([^"]+)"|([^\s"(]+)\()`)

func reportsMissing(err error, o object) bool {
	f, ok := errors.AsType[*fault.Error](err)
	if !ok || !slices.Contains([]string{"42P01", "42883", "42704", "3F000"}, f.GetSQLState()) {
		return false
	}
	var m []string
	if all := missingName.FindAllStringSubmatch(strings.Split(f.Message, "; ")[0], -1); all != nil {
		m = all[len(all)-1] // the others name the definition that needs it
	}
	return m != nil && m[1]+m[2] == syntax.FunctionOf(o.name) && (f.GetSQLState() == "42883") == (o.kind == syntax.ObjectFunction)
}
