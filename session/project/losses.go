package project

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// size is the amount of data in a relation.
type size struct{ rows, bytes uint64 }

func (s *size) add(more size) { s.rows, s.bytes = s.rows+more.rows, s.bytes+more.bytes }

// sizes has the statistics of the cluster's relations.
type sizes struct {
	of map[uint64]size // by ID
	stats.Census
}

func (x *comparison) census(ctx context.Context) (stats.Census, error) {
	if err := x.measure(ctx); err != nil {
		return stats.Census{}, err
	}
	return x.sizes.Census, nil
}

// measure collects the statistics once. It needs all partitions, because a missing one could hide a loss.
func (x *comparison) measure(ctx context.Context) error {
	if x.sizes != nil {
		return nil
	}
	ctx, cancel := retry.WithinDeadline(ctx, x.Tx.Timeout())
	defer cancel()
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		nodes, _ := x.Stats.All(ctx, &internalv1.StatsRequest{}, peers.AskTimeout)
		found, census := map[uint64]size{}, stats.CensusOf(x.actual, nodes)
		for _, node := range nodes {
			for _, s := range node.Streams {
				sum := found[x.current.Whole(s.Stream)]
				sum.add(size{s.Records, s.Bytes})
				found[x.current.Whole(s.Stream)] = sum
			}
		}
		if census.Missing > 0 {
			return true, fault.New(fault.Unavailable, "%d partitions are unavailable, so it is not known what would be lost; retry, or check millrace cluster status", census.Missing)
		}
		for id, v := range census.Views {
			found[id] = size{v.Rows, v.StateSize}
		}
		for _, r := range x.renamed { // a table gets new rows when a column is renamed
			if was, is := x.actual.ByName[r.relation], x.current.ByName[r.relation]; was != nil && is != nil {
				found[is.ID] = found[was.ID]
			}
		}
		x.sizes = &sizes{found, census}
		return false, nil
	})
}

// assess adds to the changes how much input they read, and what they lose.
func (m *migration) assess(ctx context.Context) error {
	for _, c := range m.changes {
		if err := m.measure(ctx); err != nil {
			return err
		}
		if c.isMaterialized() && c.action != actionDrop && c.action != actionAlter {
			next := m.box.catalog().ByName[c.name]
			def := m.box.catalog().Views[ids.StreamID(next.ID)]
			m.warnings = append(m.warnings, ddl.PartialColumnWarnings(def)...)
			if ddl.Backfills(def) {
				c.input = m.inputOf(next)
			} else {
				c.details = append(c.details, "it is built from its state")
			}
			if h := def.Inheritance; h != nil && h.ContinuedTick != nil && cmp.Or(*h.ContinuedTick, def.CreatedTick) == def.CreatedTick {
				c.details = append(c.details, "its new columns cover only later input, as with CONTINUE AS")
			}
		}
		old, existed := m.current.byKey[c.key()]
		if existed && c.action != actionAlter {
			c.losses = append(c.losses, m.lostWith(old, c.action)...)
		}
		if existed && old.key().space == "" && c.action != actionRecreate {
			m.warnings = append(m.warnings, m.current.AddedColumnWarnings(m.current.ByName[old.name], m.box.catalog().ByName[c.name])...)
		}
		if old.kind == syntax.ObjectPlainView && c.action != actionDrop && isInvoker(m.current.Snapshot, c.name) && !isInvoker(m.desired.Snapshot, c.name) {
			c.losses = append(c.losses, "its option security_invoker, which applies the privileges and policies of its readers")
		}
		if c.action == actionRecreate && (old.isQuery() || old.hasLog()) {
			loss := "its subscribers"
			if !m.statesAllRules(old) {
				loss += " and the privileges on it"
			}
			c.losses = append(c.losses, loss)
		}
		if existed && old.key().space == "" && (c.action == actionDrop || c.action == actionRecreate && !m.statesAllRules(old)) {
			c.losses = append(c.losses, m.lostRules(old)...)
		}
		if c.action == actionDrop {
			m.assessGrants(c)
		}
		// A job drops only what its first plan has listed, which may be from before the upgrade.
		if c.action != actionDrop || len(c.losses) > 0 || m.project.Changes != nil {
			continue
		}
		if why := m.foreignness(c.object); why != "" {
			c.losses = []string{"its definition, which " + why}
		}
	}
	if m.dropsProtected && len(m.current.State.Access.GetDefaults()) > 0 {
		m.warnings = append(m.warnings, "default privileges do not apply to the relations that this plan creates, because it drops a protected one; use GRANT, or enable row-level security on them")
	}
	return nil
}

// assessGrants reports the privileges that are dropped with an object. They are a loss if the object may only have been renamed in its file,
// because its successor would not have them.
func (m *migration) assessGrants(c *change) {
	var roles []string
	for _, g := range m.current.Policy.Protection(c.name).GetGrants() {
		if g.Role != 0 || c.kind != syntax.ObjectFunction { // every new function has PUBLIC's EXECUTE
			roles = append(roles, cmp.Or(m.current.Policy.RoleByID(g.Role).GetName(), "PUBLIC"))
		}
	}
	if len(roles) == 0 || c.key().space != "" || m.access.states(c.object) {
		return
	}
	slices.Sort(roles)
	grants := "the privileges of " + strings.Join(slices.Compact(roles), ", ") + " on it"
	// A job must not fail for a loss that its first plan has not listed.
	if m.project.Changes == nil && slices.ContainsFunc(m.changes, func(other *change) bool { return other.action == actionCreate && other.kind == c.kind }) {
		c.losses = append(c.losses, grants+"; ALTER ... RENAME TO would keep them")
	} else {
		c.details = append(c.details, "this ends "+grants)
	}
}

func isInvoker(c *catalogcache.Snapshot, name string) bool {
	view := c.ByName[name]
	return view != nil && view.Kind == syntax.ObjectPlainView && parser.ViewOptionsOf(view.Text).Invoker
}

// statesAllRules reports whether the project decides on all the rules that a relation has after it is recreated.
func (m *migration) statesAllRules(o object) bool {
	return m.access.exact[o.key()] && !m.project.Keep && (m.current.Policy.IsSuperuser(m.Auth.Current()) || !m.current.Policy.Protection(o.name).GetAuditReads())
}

// lostRules describes the restrictions that are dropped with a relation. A relation that takes its place does not have them.
func (m *migration) lostRules(o object) (rules []string) {
	entry := m.current.Policy.Protection(o.name)
	m.dropsProtected = m.dropsProtected || entry.GetRowSecurity() || len(entry.GetColumns()) > 0
	if entry.GetRowSecurity() {
		rules = append(rules, "its row-level security")
	}
	for _, p := range m.current.Policies(o.name) {
		rules = append(rules, fmt.Sprintf("its policy %q", p.Def.Name))
	}
	if len(entry.GetColumns()) > 0 {
		rules = append(rules, "its column privileges")
	}
	if !access.PublicExecutes(entry.GetGrants()) && !m.access.states(o) {
		rules = append(rules, "the restriction of its callers")
	}
	if entry.GetAuditReads() {
		rules = append(rules, "the audit of its reads")
	}
	return rules
}

// inputOf estimates what the backfill of a view reads. An input that is rebuilt too counts with its present size.
func (m *migration) inputOf(view *sql.Object) *size {
	total, c := &size{}, m.box.catalog()
	if def := c.Views[ids.StreamID(view.ID)]; def.StartNow && def.StartTick == 0 {
		return total
	}
	for _, id := range c.Graph.Inputs(view.ID) {
		name := c.Graph.Node(id).Name
		if s := c.Streams[ids.StreamID(id)]; s != nil {
			id = c.LogOf(s.Stream).Id
		} else if old := m.current.ByName[name]; old != nil {
			id = old.ID
		}
		if m.Auth.Sees(name) {
			total.add(m.sizes.of[id])
		}
	}
	return total
}

// lostWith describes the data that cannot be recovered once an object is dropped or rebuilt.
func (m *migration) lostWith(o object, action string) (losses []string) {
	c := m.current
	switch o.kind {
	case syntax.ObjectStream:
		if c.ByName[o.name].Topic == "" {
			losses = []string{fmt.Sprintf("all its records (%d now)", m.sizes.of[o.id].rows)}
		}
	case syntax.ObjectTable:
		losses = []string{fmt.Sprintf("all its rows (%d now)", m.sizes.of[o.id].rows)}
	case syntax.ObjectQueue:
		losses = []string{"the state of its jobs, and its dead letters"}
		if c.Queue(o.name).GetPaused() && action == actionRecreate {
			losses = append(losses, "its pause, so that workers receive jobs again")
		}
	case syntax.ObjectSink:
		losses = []string{"its position"}
	case syntax.ObjectSequence:
		losses = []string{"its current value"}
	case syntax.ObjectReceiver:
		losses = []string{"its credentials, which a dump does not have"}
	case syntax.ObjectView, syntax.ObjectAlert:
		was := c.Views[ids.StreamID(o.id)]
		if action == actionRebuild {
			losses = m.describeLosses(m.viewLosses[o.name])
		} else {
			losses = m.describeLosses(ddl.Irreplaceable(c.Snapshot, was, m.sizes.Census))
		}
		if next := m.box.catalog().ByName[o.name]; next != nil && next.Plan != nil {
			if is := m.box.catalog().Views[ids.StreamID(next.ID)]; is.StartNow && is.StartTick == 0 {
				losses = append(losses, "all its rows, because the new version has start = 'now'")
			}
		}
		if len(losses) > 0 && action == actionRebuild {
			for _, q := range c.QueuesOn(o.id) {
				losses = append(losses, fmt.Sprintf("the unfinished jobs that queue %q has for those rows", q.Name))
			}
		}
		if action != actionRebuild && (c.ByName[o.name].Changelog != "" || c.HasTopic(was.Id)) {
			losses = append(losses, "its recorded changes")
		}
	}
	return losses
}

// describeLosses names the results that a view loses, with the cause of removed rows.
func (m *migration) describeLosses(losses []ddl.Loss) (texts []string) {
	for _, loss := range losses {
		if loss.Removed == 0 {
			texts = append(texts, loss.What)
			continue
		}
		why := "retention or TRUNCATE"
		if retention := m.current.Streams[ids.StreamID(loss.Removed)].GetStream().GetRetentionUs(); retention > 0 {
			why = "a retention of " + periodText(retention)
		}
		texts = append(texts, fmt.Sprintf("what it has computed from the rows that %s has removed from %q", why, m.current.NameOf(loss.Removed)))
	}
	return texts
}
