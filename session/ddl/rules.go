package ddl

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/rules"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// CreateRules stores a rule file. It first creates an alert for each name among the alerting rules, so that no rule ever runs without one. An
// alert that an interrupted statement leaves behind has no instances, and repeating the statement completes the work.
func (ex *Executor) CreateRules(ctx context.Context, st *syntax.CreateRules, out result.Output) (string, error) {
	const tag = "CREATE RULES"
	if err := ex.beginRules(ctx, tag); err != nil {
		return "", err
	}
	def := &internalv1.RuleFileDef{Name: st.Name, Stream: cmp.Or(st.Stream, sample.DefaultStream), Content: st.Content}
	create := &internalv1.CreateRules{Def: def, Replace: st.Replace}
	if err := catalog.CheckRules(ex.catalog.State(), create); err != nil {
		return "", err
	}
	groups, err := rules.Parse(def)
	if err != nil {
		return "", err
	}
	statements, err := ex.ruleObjects(def, groups, st.Notify)
	for _, table := range []string{internaltable.RuleAlerts, internaltable.RuleGroups} {
		if err == nil {
			err = ex.alter.node.MakeInternal(ctx, table)
		}
	}
	for i := 0; i < len(statements) && err == nil; i++ {
		err = ex.runText(ctx, statements[i])
	}
	if err != nil {
		return "", err
	}
	removed := removedRules(ex.catalog.State(), st.Name, groups)
	err = ex.changeRules(ctx, &internalv1.Command{Op: &internalv1.Command_CreateRules{CreateRules: create}}, st.Name, out)
	if err == nil && len(removed) > 0 {
		err = out.Notice("01000", fmt.Sprintf("replacing rule file %q has removed the rules %s; to keep them, load the earlier file under another name", st.Name, strings.Join(removed, ", ")))
	}
	return tag, err
}

// removedRules returns the names of the rules in a stored file that its new groups lack.
func removedRules(st *internalv1.ClusterState, file string, groups []*rules.Group) []string {
	at, found := catalog.RuleFile(st, file)
	if !found {
		return nil
	}
	former, _ := rules.Parse(st.RuleFiles[at]) // an invalid file has no running rules
	names := map[string]bool{}
	for _, g := range former {
		for _, r := range g.Rules {
			names[r.Name()] = true
		}
	}
	for _, g := range groups {
		for _, r := range g.Rules {
			delete(names, r.Name())
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// DropRules drops a rule file, and the alerts that no other file has.
func (ex *Executor) DropRules(ctx context.Context, st *syntax.DropRules, out result.Output) (string, error) {
	const tag = "DROP RULES"
	if err := ex.beginRules(ctx, tag); err != nil {
		return "", err
	}
	drop := &internalv1.DropRules{Name: st.Name, IfExists: st.IfExists}
	return tag, ex.changeRules(ctx, &internalv1.Command{Op: &internalv1.Command_DropRules{DropRules: drop}}, st.Name, out)
}

func (ex *Executor) beginRules(ctx context.Context, tag string) error {
	if ex.tx.InBlock() {
		return fault.SQL(fault.Invalid, "25001", "%s cannot run inside a transaction block", tag)
	}
	if err := ex.tx.BeginDDL(tag); err != nil {
		return err
	}
	return cmp.Or(ex.tx.CommitBeforeDDL(ctx), ex.catalog.Sync(ctx))
}

// ruleObjects returns the statements that give a rule file its stream and its alerts, and lists the alerts in its definition.
func (ex *Executor) ruleObjects(def *internalv1.RuleFileDef, groups []*rules.Group, notify []string) (statements []string, err error) {
	c := ex.catalog.Snapshot()
	if o := c.ByName[def.Stream]; o == nil && def.Stream == autoschema.PlainName(def.Stream) {
		statements = append(statements, autoschema.CreateMetrics(def.Stream))
	} else if o == nil || !storesSamples(o) {
		return nil, fault.SQL(fault.Invalid, "42809", "rules need a JSON stream with the columns time, name, value and labels, which %q is not", def.Stream)
	}
	severities := map[string]int{} // the highest of each alert's rules
	for _, g := range groups {
		for _, r := range g.Rules {
			severity := slices.Index(syntax.Severities, r.Labels["severity"])
			if severity < 0 {
				severity = slices.Index(syntax.Severities, syntax.DefaultSeverity)
			}
			if name := rules.AlertName(r.Alert); name != "" {
				severities[name] = max(severities[name], severity)
			}
		}
	}
	def.Alerts = slices.Sorted(maps.Keys(severities))
	for _, name := range def.Alerts {
		severity, quoted := syntax.Severities[severities[name]], syntax.NameText(name)
		options := "severity = " + syntax.LiteralText(severity)
		if notify != nil {
			options += ", notify = " + syntax.LiteralText(syntax.NameList(notify))
		}
		switch o := c.ByName[name]; {
		case o == nil:
			statements = append(statements, fmt.Sprintf("CREATE ALERT IF NOT EXISTS %s WITH (prometheus = true, %s) AS %s", quoted, options, rules.AlertQuery(name)))
		case !c.Views[ids.StreamID(o.ID)].GetAlert().GetPrometheus():
			return nil, fault.SQL(fault.Exists, "42P07", "an alerting rule needs the name of %s %q; rename one of them", o.Kind, name)
		case notify != nil || o.Alert.Severity != severity:
			statements = append(statements, fmt.Sprintf("ALTER ALERT %s SET (%s)", quoted, options))
		}
	}
	return statements, nil
}

func storesSamples(o *sql.Object) bool {
	missing := func(column string) bool { return o.Columns.Index(column) < 0 }
	return o.Kind == syntax.ObjectStream && o.Stream.Format == formats.JSON && !slices.ContainsFunc([]string{"time", "name", "value", "labels"}, missing)
}

// changeRules proposes a change of a file, and then drops those of its former alerts that no file has now.
func (ex *Executor) changeRules(ctx context.Context, cmd *internalv1.Command, file string, out result.Output) error {
	var former []string
	before := ex.catalog.State()
	if at, found := catalog.RuleFile(before, file); found {
		former = before.RuleFiles[at].Alerts
	}
	res, err := ex.tx.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	c := ex.catalog.Snapshot()
	for _, name := range former {
		used := slices.ContainsFunc(c.State.RuleFiles, func(f *internalv1.RuleFileDef) bool { return slices.Contains(f.Alerts, name) })
		if o := c.ByName[name]; used || o == nil || !c.Views[ids.StreamID(o.ID)].GetAlert().GetPrometheus() {
			continue
		}
		if failure := ex.runText(ctx, "DROP ALERT IF EXISTS "+syntax.NameText(name)); failure != nil {
			err = cmp.Or(err, out.Notice("01000", fmt.Sprintf("alert %q has no rule any more, but was not dropped: %v", name, failure)))
		}
	}
	return cmp.Or(err, result.SendNotices(res, out))
}

// runText runs a statement as the session's role. Its names are those of the schema public.
func (ex *Executor) runText(ctx context.Context, text string) error {
	parsed, err := parser.Parse(text)
	if err == nil {
		_, err = ex.session.RunNested(ctx, parsed[0], result.Rows(nil))
	}
	return err
}
