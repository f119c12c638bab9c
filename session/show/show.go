package show

import (
	"context"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

func (ex *Executor) Show(ctx context.Context, st *syntax.Show, out result.Output) (string, error) {
	if ex.ShowsObjects(st.What) {
		if err := ex.reader.RequireMinTick(ctx); err != nil {
			return "", err
		}
	}
	var t *result.Table
	var err error
	switch st.What {
	case "streams":
		t, err = ex.showStreams(ctx, out)
	case "tables":
		t, err = ex.showTables(ctx, out)
	case "topics":
		t, err = ex.showTopics(ctx)
	case "groups":
		t, err = ex.showGroups(ctx)
	case "group":
		t, err = ex.showGroup(ctx, st.Name)
	case "subscribers":
		t, err = ex.showSubscribers(ctx)
	case "views":
		t, err = ex.showViews(ctx)
	case "indexes":
		t, err = ex.showIndexes(ctx)
	case "nodes":
		t, err = ex.showNodes(ctx)
	case "backups":
		t, err = ex.showBackups(ctx, out)
	case "statements":
		t, err = ex.showStatements(ctx, out)
	case "usage":
		t, err = ex.showUsage(ctx, out)
	case "resource groups":
		t, err = ex.showResourceGroups(ctx)
	case "queues":
		t = ex.showQueues(ctx)
	case "rules":
		t, err = ex.showRules(ctx)
	case "targets":
		t, err = ex.showTargets(ctx, st.Name)
	case "metrics":
		t = ex.showMetrics()
	case "erasures":
		t, err = ex.showErasures(ctx)
	case "jobs":
		t, err = ex.showJobs(ctx)
	case "subjects":
		t, err = ex.showSubjects(ctx)
	case "subject":
		t, err = ex.showSubject(ctx, st.Name)
	case "partitions":
		t, err = ex.showPartitions(ctx, st.Name)
	case "readers":
		t, err = ex.showReaders(ctx, st.Name, out)
	case "alerts":
		t, err = ex.showAlerts(ctx)
	case "receivers":
		t, err = ex.showReceivers(ctx)
	case "dashboards":
		t = ex.showDashboards()
	case "silences":
		t, err = ex.showSilences(ctx)
	case "problems":
		t, err = ex.showProblems(ctx)
	case "sources":
		t, err = ex.showSources(ctx)
	case "sinks":
		t, err = ex.showSinks(ctx)
	case "connections":
		t, err = ex.showConnections(ctx)
	case "secrets":
		t, err = ex.showSecrets(ctx)
	case "roles":
		t = ex.showRoles()
	case "grants":
		t, err = ex.showGrants(st)
	case "tokens":
		t = ex.showTokens()
	case "identity providers":
		t = ex.showProviders(ctx)
	case "policies":
		t = ex.showProtection()
	case "all":
		t = result.NewTable(showFields(st.What)...)
		err = ex.showSettings(t)
	default:
		t = result.NewTable(showFields(st.What)...)
		var v string
		if v, err = ex.settings.ShowSetting(st.What); err == nil {
			t.Add(v)
		}
	}
	if err != nil {
		return "", err
	}
	ex.hideRows(st.What, t)
	return "SHOW", t.Write(out)
}

// ShowsObjects is false for settings, and for the statements that diagnose a node that has lost its leader.
func (ex *Executor) ShowsObjects(what string) bool {
	switch what {
	case "all", "nodes", "problems", "statements", "usage":
		return false
	}
	_, err := ex.settings.ShowSetting(what)
	return err != nil
}

// showFields returns the columns of a SHOW statement.
func showFields(what string) record.Schema {
	switch what {
	case "streams":
		return record.Schema{result.Text("name"), result.Text("format"), result.Text("key"), result.BigInt("records"), result.BigInt("bytes"), result.BigInt("dead"),
			result.BigInt("local_bytes"), result.BigInt("archived_bytes"), result.BigInt("partitions"), result.BigInt("disk_bytes")}
	case "tables":
		return record.Schema{result.Text("name"), result.Text("format"), result.Text("key"), result.BigInt("rows"), result.BigInt("records"), result.BigInt("bytes"), result.BigInt("dead"), result.BigInt("state_bytes"),
			result.BigInt("partitions")}
	case "topics":
		return record.Schema{result.Text("name"), result.Text("kind"), result.BigInt("partitions"), result.BigInt("records"), result.BigInt("bytes"), {Name: "retention", Type: record.IntervalT},
			result.BigInt("retention_bytes"), result.Text("cleanup_policy")}
	case "groups":
		return record.Schema{result.Text("name"), result.Text("state"), result.BigInt("members"), result.BigInt("partitions"), result.BigInt("lag"), {Name: "last_commit", Type: record.TimestampTZ}}
	case "group":
		return record.Schema{result.Text("topic"), result.BigInt("partition"), result.BigInt("committed"), result.BigInt("end"), result.BigInt("lag"), result.Text("member"), result.Text("client"), result.Text("host"),
			{Name: "last_commit", Type: record.TimestampTZ}}
	case "views":
		return record.Schema{result.Text("name"), result.Text("state"), {Name: "progress", Type: record.Double}, result.BigInt("tick"), result.BigInt("lag_ms"),
			result.BigInt("rows"), result.BigInt("errors"), result.Text("last_error"), result.BigInt("late"), result.BigInt("state_bytes"), result.Text("waits_for"), result.BigInt("partitions"),
			{Name: "verified_at", Type: record.TimestampTZ}, result.Text("verification")}
	case "indexes":
		return record.Schema{result.Text("name"), result.Text("relation"), result.Text("columns"), result.Text("state"), result.BigInt("bytes")}
	case "subscribers":
		return subscribersFields
	case "nodes":
		return nodesFields
	case "backups":
		return backupsFields
	case "statements":
		return statementsFields
	case "usage":
		return usageFields
	case "resource groups":
		return resourceGroupsFields
	case "queues":
		return queuesFields
	case "rules":
		return rulesFields
	case "targets":
		return targetsFields
	case "metrics":
		return metricsFields
	case "erasures":
		return erasuresFields
	case "jobs":
		return jobsFields
	case "subjects":
		return subjectsFields
	case "subject":
		return subjectFields
	case "partitions":
		return partitionsFields
	case "readers":
		return readersFields
	case "alerts":
		return record.Schema{result.Text("name"), result.Text("state"), result.BigInt("firing"), result.BigInt("pending"), result.BigInt("silenced"), result.Text("severity"), result.Text("receivers"), result.Text("summary"), result.Text("why")}
	case "receivers":
		return record.Schema{result.Text("name"), result.Text("type"), result.Text("url"), {Name: "last_told", Type: record.TimestampTZ}, result.Text("last_error")}
	case "silences":
		return record.Schema{result.BigInt("id"), result.Text("alert"), result.Text("condition"), {Name: "until", Type: record.TimestampTZ}, result.Text("comment")}
	case "problems":
		return record.Schema{result.Text("problem"), result.Text("object"), result.Text("severity"), result.Text("text"), result.Text("advice")}
	case "dashboards":
		return dashboardsFields
	case "sources":
		return sourcesFields
	case "sinks":
		return sinksFields
	case "connections":
		return connectionsFields
	case "secrets":
		return secretsFields
	case "roles":
		return rolesFields
	case "grants":
		return grantsFields
	case "tokens":
		return tokensFields
	case "identity providers":
		return providersFields
	case "policies":
		return protectionFields
	case "all":
		return record.Schema{result.Text("name"), result.Text("setting"), result.Text("description")}
	}
	return record.Schema{result.Text(what)}
}

var (
	describeFields = record.Schema{result.Text("column"), result.Text("type"), result.Text("note")}
	createFields   = record.Schema{result.Text("name"), result.Text("create_sql")}
	explainFields  = record.Schema{result.Text("plan")}

	explainJSONFields = record.Schema{{Name: "QUERY PLAN", Type: record.JSONB}} // PostgreSQL's column name, which tools rely on
)

// SHOW and the console apply one rule, access.Policy.Sees: a role sees the objects on which it has some privilege, and members of pg_monitor see all.

// listedRelation names the column by which each SHOW statement identifies the relation that a row is about.
var listedRelation = map[string]string{
	"streams": "name", "tables": "name", "topics": "name", "views": "name", "alerts": "name", "sources": "name", "sinks": "name",
	"indexes": "relation", "silences": "alert",
}

// hideRows removes the rows of SHOW what that are about relations which the session's role may not see.
func (ex *Executor) hideRows(what string, t *result.Table) {
	column, listed := listedRelation[what]
	if !listed || ex.catalog.Policy().Monitor(ex.auth.Current(), "") == nil {
		return
	}
	names, kept := &t.Rows.Cols[t.Fields.Index(column)], record.NewDelta(t.Fields, 0)
	for i := range t.Rows.N {
		if ex.auth.Sees(string(names.At(i))) {
			kept.AppendRow(t.Rows, i, 1)
		}
	}
	t.Rows = kept
}

func (ex *Executor) showSettings(t *result.Table) error {
	for _, name := range ex.settings.SettingNames() {
		v, err := ex.settings.ShowSetting(name)
		if err != nil {
			return err
		}
		t.Add(name, v, "")
	}
	return nil
}

// Columns returns the result columns of a SHOW, DESCRIBE or EXPLAIN statement.
func Columns(st syntax.Statement) record.Schema {
	switch st := st.(type) {
	case *syntax.ExplainStatement:
		if st.JSON {
			return explainJSONFields
		}
		return explainFields
	case *syntax.Describe:
		if st.Create {
			return createFields
		}
		return describeFields
	case *syntax.Show:
		return showFields(st.What)
	}
	return nil
}
