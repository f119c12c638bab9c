package ddl

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
)

// DryRun declares that the session changes only a private catalog, whose new objects have no rows. constants evaluates the defaults of new columns.
func (ex *Executor) DryRun(constants *txn.Reader) { ex.dry, ex.alter.reader = true, constants }

// UseCensus lets a dry run replace views. census is called only then.
func (ex *Executor) UseCensus(census func(context.Context) (stats.Census, error)) {
	ex.dryCensus = census
}

// BeginDraft makes the views of a dry run part of a deployment. The caller then rebuilds their dependents.
func (ex *Executor) BeginDraft() { ex.draft = &draft{} }

// EndDraft ends BeginDraft, and returns what the replaced views lose, by name. The caller must ask for permission.
func (ex *Executor) EndDraft() map[string][]Loss {
	losses := map[string][]Loss{}
	if s := ex.draft.succession; s != nil {
		for _, o := range s.outcomes {
			losses[o.def.Name] = o.losses
		}
	}
	ex.draft = nil
	return losses
}

// draft is what the replacements of one deployment share.
type draft struct {
	succession *succession // nil until the first replacement
}

// draftView proposes a materialized view or alert, unless the existing one computes the same rows.
func (ex *Executor) draftView(ctx context.Context, def *internalv1.ViewDef) (*internalv1.CommandResult, error) {
	c := ex.catalog.Snapshot()
	o := c.ByName[def.Name]
	if o == nil || !c.Graph.Node(o.ID).IsMaterialized() {
		return ex.tx.Propose(ctx, createViewCommand(&internalv1.CreateView{Def: def}))
	}
	old := c.Views[ids.StreamID(o.ID)]
	if same := ex.sameView(c, old, def); !same || ReplacedInput(c, o.ID) != "" {
		if keepComments(old, def); old.StartNow && def.StartNow {
			def.StartTick = cmp.Or(old.StartTick, old.CreatedTick)
		}
		return ex.draftReplacement(ctx, old, def, same)
	}
	if a := def.Alert; a != nil && !slices.Equal(o.Alert.Options(), catalogcache.AlertSettings(a).Options()) {
		alter := &internalv1.AlterAlert{Name: def.Name, SetNotify: true, Notify: a.Notify, NotifyAll: a.NotifyAll, Severity: &a.Severity, Summary: &a.Summary, Records: &a.Records}
		return ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterAlert{AlterAlert: alter}})
	}
	return &internalv1.CommandResult{}, nil
}

// DraftRebuild proposes a new plan of the stored text of a materialized view or alert, whose input has been replaced.
func (ex *Executor) DraftRebuild(ctx context.Context, view *sql.Object) error {
	c := ex.catalog.Snapshot()
	rebuilt, err := ex.replan(c, view)
	if err != nil {
		return errBreaksDependent(ReplacedInput(c, view.ID), view, err)
	}
	old := c.Views[ids.StreamID(view.ID)]
	_, err = ex.draftReplacement(ctx, old, catalog.Rebuilt(old, rebuilt), true)
	return err
}

func (ex *Executor) draftReplacement(ctx context.Context, old, def *internalv1.ViewDef, dependent bool) (*internalv1.CommandResult, error) {
	before, d := ex.catalog.Snapshot(), ex.draft
	if d.succession == nil {
		census, err := ex.dryCensus(ctx)
		if err != nil {
			return nil, err
		}
		d.succession = newSuccession(replaceQuery, census)
	}
	def, err := d.decide(before, old, def, dependent)
	if err != nil {
		return nil, err
	}
	d.succession.keepForRevert()
	res, err := ex.tx.Propose(ctx, createViewCommand(&internalv1.CreateView{Def: def}))
	if err != nil {
		return nil, err
	}
	return res, checkKeys(def.Name, before, ex.catalog.Snapshot())
}

// decide returns def with its inheritance. A view that would lose results only for the sake of new columns is continued instead.
func (d *draft) decide(c *catalogcache.Snapshot, old, def *internalv1.ViewDef, dependent bool) (*internalv1.ViewDef, error) {
	s, id, continued := d.succession, c.State.NextObjectId, proto.CloneOf(def)
	other := &succession{Census: s.Census, kind: continueQuery, equal: maps.Clone(s.equal), lossy: maps.Clone(s.lossy), outcomes: slices.Clone(s.outcomes)}
	if err := s.decide(c, old, def, id, dependent); err != nil {
		return nil, err
	}
	// A view that only selects records is computed again, because its new columns are expected in the retained ones.
	o := s.outcomes[len(s.outcomes)-1]
	if dependent || len(o.losses) == 0 || o.result == nil || !o.result.OnlyAddsColumns || len(o.result.Operators) == 0 ||
		other.decide(c, old, continued, id, false) != nil || len(other.lossesOf(def.Name)) > 0 {
		return def, nil
	}
	d.succession, other.kind = other, s.kind
	return continued, nil
}

// ReplacedInput returns the name of a replaced materialized view or alert that an object reads, or "".
func ReplacedInput(c *catalogcache.Snapshot, id uint64) string {
	for _, input := range c.Graph.Inputs(id) {
		if n := c.Graph.Node(input); n.IsMaterialized() && n.ReplacedBy != 0 {
			return n.Name
		}
	}
	return ""
}

// ColumnReaders returns the IDs of the views, policies and sinks that read a column.
func (ex *Executor) ColumnReaders(of *sql.Object, column string) (out []uint64) {
	c := ex.catalog.Snapshot()
	for _, r := range c.ReadersOf(of) {
		if !ex.alter.unaffectedBy(c, r, of, map[string]string{column: noName}) {
			out = append(out, r.ID)
		}
	}
	return out
}
