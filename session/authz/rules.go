package authz

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/sql/syntax"
)

// rule authorizes a statement before it is planned. Privileges on the relations that it reads and changes are checked during planning; see
// resolve.Plan.
type rule func(*Principal, syntax.Statement) error

func statementRule[T syntax.Statement](check func(*Principal, T) error) rule {
	return func(pr *Principal, st syntax.Statement) error { return check(pr, st.(T)) }
}

// byPlan is the rule of a statement that is authorized entirely during planning. free is the rule of one that affects only its session, or
// authorizes itself.
func byPlan(*Principal, syntax.Statement) error { return nil }

func free(*Principal, syntax.Statement) error { return nil }

// rules has the rule of each statement type. A type without a rule is denied.
var rules = map[reflect.Type]rule{
	reflect.TypeFor[*syntax.Select]():           byPlan,
	reflect.TypeFor[*syntax.Insert]():           byPlan,
	reflect.TypeFor[*syntax.Update]():           byPlan,
	reflect.TypeFor[*syntax.Delete]():           byPlan,
	reflect.TypeFor[*syntax.Truncate]():         byPlan,
	reflect.TypeFor[*syntax.Erase]():            free, // it authorizes itself, because its stream may read a topic of another owner
	reflect.TypeFor[*syntax.LockTable]():        statementRule((*Principal).mayLock),
	reflect.TypeFor[*syntax.Merge]():            byPlan,
	reflect.TypeFor[*syntax.WithChanges]():      byPlan,
	reflect.TypeFor[*syntax.ExplainStatement](): byPlan,
	reflect.TypeFor[*syntax.Subscribe]():        byPlan,
	reflect.TypeFor[*syntax.Trace]():            byPlan,

	reflect.TypeFor[*syntax.CreateStream](): statementRule(func(pr *Principal, st *syntax.CreateStream) error {
		return cmp.Or(pr.mayCreate(st.Name, false), pr.mayConnect(st.Connector))
	}),
	reflect.TypeFor[*syntax.CreateTable](): statementRule(func(pr *Principal, st *syntax.CreateTable) error {
		if st.Connector == nil {
			return pr.mayCreateTemporary(st.Name, false)
		}
		return cmp.Or(pr.mayCreate(st.Name, false), pr.mayConnect(st.Connector))
	}),
	reflect.TypeFor[*syntax.CreateSink](): statementRule(func(pr *Principal, st *syntax.CreateSink) error {
		return cmp.Or(pr.mayCreate(st.Name, false), pr.MayRead(st.Reads), pr.mayConnect(st.Connector))
	}),
	reflect.TypeFor[*syntax.CreateTableAs](): statementRule(func(pr *Principal, st *syntax.CreateTableAs) error { return pr.mayCreateTemporary(st.Name, false) }),
	reflect.TypeFor[*syntax.CreateView]():    statementRule(func(pr *Principal, st *syntax.CreateView) error { return pr.mayCreate(st.Name, st.Replace) }),
	reflect.TypeFor[*syntax.CreatePlainView](): statementRule(func(pr *Principal, st *syntax.CreatePlainView) error {
		if st.Metric {
			return pr.mayCreateMetric(st)
		}
		return pr.mayCreateTemporary(st.Name, st.Replace)
	}),
	reflect.TypeFor[*syntax.CreateAlert]():     statementRule(func(pr *Principal, st *syntax.CreateAlert) error { return pr.mayCreate(st.Name, st.Replace) }),
	reflect.TypeFor[*syntax.CreateSchema]():    statementRule(func(pr *Principal, _ *syntax.CreateSchema) error { return pr.mayCreate("", false) }),
	reflect.TypeFor[*syntax.DropSchema]():      statementRule(func(pr *Principal, st *syntax.DropSchema) error { return pr.ownsSchema(st.Names...) }),
	reflect.TypeFor[*syntax.RenameSchema]():    statementRule(func(pr *Principal, st *syntax.RenameSchema) error { return pr.ownsSchema(st.Name) }),
	reflect.TypeFor[*syntax.CreateEnum]():      statementRule(func(pr *Principal, st *syntax.CreateEnum) error { return pr.mayCreate(st.Name, false) }),
	reflect.TypeFor[*syntax.CreateDomain]():    statementRule(func(pr *Principal, st *syntax.CreateDomain) error { return pr.mayCreate(st.Name, false) }),
	reflect.TypeFor[*syntax.CreateFunction]():  statementRule((*Principal).mayCreateFunction),
	reflect.TypeFor[*syntax.DropFunction]():    free, // these three authorize themselves after resolving the function
	reflect.TypeFor[*syntax.AlterFunction]():   free,
	reflect.TypeFor[*syntax.CommentFunction](): free,
	reflect.TypeFor[*syntax.AlterEnum]():       statementRule(func(pr *Principal, st *syntax.AlterEnum) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.CreateSequence]():  statementRule(func(pr *Principal, st *syntax.CreateSequence) error { return pr.mayCreate(st.Name, false) }),
	reflect.TypeFor[*syntax.CreateIndex]():     statementRule(func(pr *Principal, st *syntax.CreateIndex) error { return pr.Owns(st.On) }),

	reflect.TypeFor[*syntax.AlterAlert]():       statementRule(func(pr *Principal, st *syntax.AlterAlert) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.AlterConnector]():   statementRule((*Principal).mayResume),
	reflect.TypeFor[*syntax.AlterColumns]():     statementRule(func(pr *Principal, st *syntax.AlterColumns) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.RenameConstraint](): statementRule(func(pr *Principal, st *syntax.RenameConstraint) error { return pr.Owns(st.Table) }),
	reflect.TypeFor[*syntax.AlterSequence]():    statementRule(func(pr *Principal, st *syntax.AlterSequence) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.AlterReplacement](): statementRule(func(pr *Principal, st *syntax.AlterReplacement) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.RebuildView]():      statementRule(func(pr *Principal, st *syntax.RebuildView) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.ChangeView]():       statementRule(func(pr *Principal, st *syntax.ChangeView) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.ControlView]():      statementRule((*Principal).mayControlView),
	reflect.TypeFor[*syntax.SetViewOptions]():   statementRule(func(pr *Principal, st *syntax.SetViewOptions) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.AlterPartitions]():  statementRule(func(pr *Principal, st *syntax.AlterPartitions) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.Rename]():           statementRule((*Principal).MayRename),
	reflect.TypeFor[*syntax.Comment]():          statementRule((*Principal).mayComment),
	reflect.TypeFor[*syntax.Silence]():          statementRule(func(pr *Principal, st *syntax.Silence) error { return pr.Owns(st.Alert) }),
	reflect.TypeFor[*syntax.Drop]():             statementRule((*Principal).mayDrop),

	reflect.TypeFor[*syntax.CreateDashboard](): statementRule((*Principal).mayCreateDashboard),
	reflect.TypeFor[*syntax.AlterDashboard]():  statementRule((*Principal).mayAlterDashboard),

	reflect.TypeFor[*syntax.CreateQueue](): statementRule(func(pr *Principal, st *syntax.CreateQueue) error {
		return cmp.Or(pr.mayCreate(st.Name, false), pr.MayRead(st.On))
	}),
	reflect.TypeFor[*syntax.AlterQueue](): statementRule(func(pr *Principal, st *syntax.AlterQueue) error { return pr.Owns(st.Name) }),
	reflect.TypeFor[*syntax.Receive]():    statementRule((*Principal).mayRunReceive),
	reflect.TypeFor[*syntax.ChangeJobs](): statementRule((*Principal).mayRunChangeJobs),
	reflect.TypeFor[*syntax.ReportJobs](): free, // it authorizes itself, because its receipts name the queues

	reflect.TypeFor[*syntax.CreateReceiver]():   superusers,
	reflect.TypeFor[*syntax.CreateRules]():      superusers, // rules run with the privileges of the node
	reflect.TypeFor[*syntax.DropRules]():        superusers,
	reflect.TypeFor[*syntax.CreateSecret]():     superusers,
	reflect.TypeFor[*syntax.CreateConnection](): superusers,

	reflect.TypeFor[*syntax.ChangeResourceGroup](): statementRule(func(pr *Principal, st *syntax.ChangeResourceGroup) error {
		return pr.catalog.Policy().Superuser(pr.Current(), st.Verb+" RESOURCE GROUP")
	}),

	reflect.TypeFor[*syntax.CreateRole]():     free,
	reflect.TypeFor[*syntax.AlterRole]():      free,
	reflect.TypeFor[*syntax.DropRole]():       free,
	reflect.TypeFor[*syntax.GrantRoles]():     free,
	reflect.TypeFor[*syntax.Grant]():          free,
	reflect.TypeFor[*syntax.ChangeOwner]():    free,
	reflect.TypeFor[*syntax.ReassignOwned]():  free,
	reflect.TypeFor[*syntax.DropOwned]():      free,
	reflect.TypeFor[*syntax.CreateToken]():    free,
	reflect.TypeFor[*syntax.ChangePolicy]():   free,
	reflect.TypeFor[*syntax.SetProtection]():  free,
	reflect.TypeFor[*syntax.ChangeProvider](): free,

	reflect.TypeFor[*syntax.VerifyView](): statementRule((*Principal).mayVerifyView),
	reflect.TypeFor[*syntax.Verify]():     statementRule((*Principal).mayVerify),
	reflect.TypeFor[*syntax.Resync]():     statementRule((*Principal).mayResync),

	reflect.TypeFor[*syntax.TestReceiver]():    superusers,
	reflect.TypeFor[*syntax.CancelJob]():       statementRule((*Principal).mayCancelJob),
	reflect.TypeFor[*syntax.CancelStatement](): free, // these two authorize themselves after asking the node that knows the owner
	reflect.TypeFor[*syntax.ResetOffsets]():    free,

	reflect.TypeFor[*syntax.Show]():     statementRule((*Principal).mayShow),
	reflect.TypeFor[*syntax.Describe](): statementRule((*Principal).mayDescribe),

	reflect.TypeFor[*syntax.Project]():          free, // each statement of the project has its own rule
	reflect.TypeFor[*syntax.Provided]():         free,
	reflect.TypeFor[*syntax.VacuumFull]():       free, // as in PostgreSQL, it skips the tables of other owners
	reflect.TypeFor[*syntax.InsertCall]():       byPlan,
	reflect.TypeFor[*syntax.DoBlock]():          free, // the nested statement has its own rule
	reflect.TypeFor[*syntax.SetConstraints]():   free,
	reflect.TypeFor[*syntax.Set]():              free,
	reflect.TypeFor[*syntax.Transaction]():      free,
	reflect.TypeFor[*syntax.Copy]():             free, // the copied statement has its own rule
	reflect.TypeFor[*syntax.DeclareCursor]():    free, // likewise
	reflect.TypeFor[*syntax.PrepareStatement](): free,
	reflect.TypeFor[*syntax.ExecutePrepared]():  free,
	reflect.TypeFor[*syntax.Fetch]():            free,
	reflect.TypeFor[*syntax.CloseCursor]():      free,
	reflect.TypeFor[*syntax.Deallocate]():       free,
	reflect.TypeFor[*syntax.Discard]():          free,
	reflect.TypeFor[*syntax.Listen]():           free, // as in PostgreSQL, channels have no privileges
	reflect.TypeFor[*syntax.Unlisten]():         free,
	reflect.TypeFor[*syntax.Notify]():           free,
}

func superusers(pr *Principal, st syntax.Statement) error {
	return pr.catalog.Policy().Superuser(pr.Current(), StatementTag(st))
}

// StatementTag returns the name of a statement for messages and the audit log.
func StatementTag(st syntax.Statement) string {
	if report, ok := st.(*syntax.ReportJobs); ok {
		return string(report.Verb)
	}
	if change, ok := st.(*syntax.ChangeJobs); ok {
		return string(change.Verb)
	}
	if project, ok := st.(*syntax.Project); ok {
		return project.Tag()
	}
	name := reflect.TypeOf(st).Elem().Name()
	out := make([]byte, 0, len(name)+2)
	for i := range len(name) {
		if i > 0 && 'A' <= name[i] && name[i] <= 'Z' {
			out = append(out, ' ')
		}
		out = append(out, name[i]&^0x20) // upper case
	}
	return string(out)
}

// Authorize applies the statement's rule. A role that has been dropped or has expired may only end its transaction.
func (pr *Principal) Authorize(ctx context.Context, st syntax.Statement) error {
	if _, ends := st.(*syntax.Transaction); ends {
		return nil
	}
	if err := pr.catalog.Policy().Standing(pr.Login); err != nil {
		return err
	}
	check := rules[reflect.TypeOf(st)]
	if check == nil {
		return fault.New(fault.Denied, "permission denied: statement type %T has no authorization rule", st)
	}
	err := check(pr, st)
	if _, missing := err.(errUnknownObject); missing { // this node's catalog may lag
		if err := pr.catalog.Sync(ctx); err != nil {
			return err
		}
		if err = check(pr, st); err == (errUnknownObject{}) { // the statement reports a better error
			err = nil
		}
	}
	return err
}

// mayCreateMetric requires INSERT on the default metrics stream, because a metric adds series to the queries and rules on it.
func (pr *Principal) mayCreateMetric(st *syntax.CreatePlainView) error {
	if pr.catalog.Snapshot().ByName[sample.DefaultStream] == nil {
		return cmp.Or(pr.mayCreate(st.Name, st.Replace), pr.mayCreate(sample.DefaultStream, false))
	}
	return cmp.Or(pr.mayCreate(st.Name, st.Replace), pr.Check(access.Insert, access.Object{Class: access.Relation, Name: sample.DefaultStream, Kind: "stream"}))
}

// mayControlView lets the owner pause and resume a view, but not escape the limits of its resource group.
func (pr *Principal) mayControlView(st *syntax.ControlView) error {
	if st.Action == syntax.SetViewGroup {
		return pr.catalog.Policy().Superuser(pr.Current(), "changing the resource group of a view")
	}
	return pr.Owns(st.Name)
}

func (pr *Principal) mayDrop(st *syntax.Drop) error {
	c := pr.catalog.Snapshot()
	return checkEach(st.Names, func(name string) (err error) {
		switch st.Kind {
		case syntax.ObjectToken: // authorized by the statement
		case syntax.ObjectReceiver, syntax.ObjectSecret:
			err = pr.catalog.Policy().Superuser(pr.Current(), "DROP "+string(st.Kind))
		case syntax.ObjectConnection:
			err = pr.catalog.Policy().Owns(pr.Current(), access.Object{Class: access.Connection, Name: name})
		case syntax.ObjectDashboard:
			err = pr.ownsDashboard(name)
		case syntax.ObjectQueue:
			err = pr.mayDropQueue(name)
		case syntax.ObjectSilence:
			err = errUnknownObject{}
			for _, q := range c.State.Silences {
				if strconv.FormatUint(q.Id, 10) == name {
					err = pr.Owns(q.Alert)
				}
			}
		case syntax.ObjectIndex:
			err = errUnknownObject{}
			for _, v := range c.State.Views {
				if !catalogcache.Hidden(v) && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == name }) {
					err = pr.Owns(v.Name)
				}
			}
		default:
			err = pr.Owns(name)
		}
		return err
	})
}

// shownToMonitors lists the SHOW statements about the whole cluster, which require pg_monitor.
var shownToMonitors = []string{"nodes", "problems", "groups", "group", "subscribers", "backups", "usage", "resource groups"}

func (pr *Principal) mayShow(st *syntax.Show) error {
	if slices.Contains(shownToMonitors, st.What) {
		return pr.catalog.Policy().Monitor(pr.Current(), "SHOW "+strings.ToUpper(st.What))
	}
	if (st.What == "partitions" || st.What == "readers") && !pr.Sees(st.Name) {
		return pr.MayRead(st.Name)
	}
	if st.What == "secrets" || st.What == "receivers" || st.What == "identity providers" {
		return pr.catalog.Policy().Superuser(pr.Current(), "SHOW "+strings.ToUpper(st.What))
	}
	return nil
}

// mayDescribe allows every role to see columns, as PostgreSQL does. A definition requires ownership or SELECT.
func (pr *Principal) mayDescribe(st *syntax.Describe) error {
	switch {
	case st.Kind == syntax.ObjectFunction:
		return nil
	case st.Kind == syntax.ObjectReceiver || st.Kind == syntax.ObjectSecret:
		return pr.catalog.Policy().Superuser(pr.Current(), "SHOW CREATE "+string(st.Kind))
	case st.Kind == syntax.ObjectConnection:
		return pr.catalog.Policy().Check(pr.Current(), access.Usage, access.Object{Class: access.Connection, Name: st.Name})
	case st.Kind == syntax.ObjectDashboard:
		return pr.mayUseDashboard(access.Select, st.Name)
	case st.Create:
		if pr.Owns(st.Name) == nil { // even if the owner has lost its privileges on the sources
			return nil
		}
		return pr.MayQuery(st.Name)
	}
	return nil
}

func (pr *Principal) mayCreateFunction(st *syntax.CreateFunction) error {
	if err := pr.mayCreate(st.Name, false); err != nil {
		return err
	}
	if st.JavaScript {
		if err := pr.catalog.Policy().CreateJavaScript(pr.Current()); err != nil {
			return err
		}
	}
	if def, _ := pr.catalog.Snapshot().Function(st.Signature()); def != nil && st.Replace {
		return pr.Owns(def.Name)
	}
	return nil
}

// mayRenameIndex allows the owner of a relation to rename its indexes and its primary key.
func (pr *Principal) mayRenameIndex(name string) error {
	c := pr.catalog.Snapshot()
	if table := c.Keys[name]; table != "" {
		return pr.Owns(table)
	}
	for _, v := range c.State.Views {
		if !catalogcache.Hidden(v) && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == name }) {
			return pr.Owns(v.Name)
		}
	}
	return errUnknownObject{}
}

// mayLock requires, as PostgreSQL does, a privilege to change existing rows for a lock that makes others wait. The other modes need any privilege.
func (pr *Principal) mayLock(st *syntax.LockTable) error {
	oneOf := []access.Privilege{access.Update, access.Delete, access.Truncate}
	if st.Mode == syntax.LockNothing {
		oneOf = append([]access.Privilege{access.Select, access.Insert}, oneOf...)
	}
	return checkEach(st.Names, func(name string) error {
		on, err := pr.relation(name)
		if err != nil || slices.ContainsFunc(oneOf, func(p access.Privilege) bool {
			return pr.Check(p, on) == nil || fault.HasReason(pr.Check(p, on), access.ReasonRowSecurity)
		}) {
			return err
		}
		return pr.Check(oneOf[0], on)
	})
}

// ownsSchema requires ownership of existing schemas.
func (pr *Principal) ownsSchema(names ...string) error {
	return checkEach(names, func(name string) error {
		switch c := pr.catalog.Snapshot(); {
		case name == syntax.PublicSchema:
			return checkEach(c.Public(), pr.Owns)
		case c.Schemas[name] == nil:
			return errUnknownObject{}
		}
		return pr.catalog.Policy().Owns(pr.Current(), SchemaObject(name))
	})
}

func (pr *Principal) mayComment(st *syntax.Comment) error {
	if st.Kind == syntax.ObjectSchema && st.Name != syntax.PublicSchema {
		return pr.ownsSchema(st.Name)
	}
	return pr.Owns(st.Name)
}

// MayRename requires ownership, and CREATE on the schema that the object moves to.
func (pr *Principal) MayRename(st *syntax.Rename) error {
	if st.Kind == syntax.ObjectIndex {
		return pr.mayRenameIndex(st.Name)
	}
	if err := pr.Owns(st.Name); err != nil || st.Schema == "" {
		return err
	}
	return pr.catalog.Policy().Check(pr.Current(), access.Create, SchemaObject(st.Schema))
}
