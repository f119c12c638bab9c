package session

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/admin"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/connectorddl"
	"github.com/millrace/millrace/session/project"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/show"
	"github.com/millrace/millrace/session/tracing"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/lineage"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// Do runs one statement and returns its tag. An error aborts an open transaction.
func (s *Session) Do(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	if err := s.tx.CheckNotFailed(st); err != nil {
		return "", err
	}
	if s.tx.IsOpen() { // a query that is read through a cursor may have called pg_notify
		if err := s.tx.FlushNotifications(ctx); err != nil {
			return "", err
		}
	}
	began := time.Now()
	s.beginStatement(st)
	if !s.timed {
		s.backend.Began(st, began)
		defer s.noteIdle()
	}
	if s.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.timeout, errStatementTimeout)
		defer cancel()
	}
	if err := reportIgnored(st, out); err != nil {
		return "", err
	}
	var watched *result.Tracker
	if s.followed = s.tx.Followed; s.followed || s.tx.IsImplicit() {
		watched = &result.Tracker{Output: out}
		out = watched
	}
	tag, err := s.runTracked(ctx, st, out)
	if err = s.reader.ReportWarnings(out, err); err == nil {
		err = s.tx.FlushNotifications(ctx)
	}
	s.tx.RecordImplicit(st, tag, watched != nil && watched.Started)
	if err = s.tx.SendWarnings(out, err); err != nil {
		if context.Cause(ctx) == errStatementTimeout || s.timeout > 0 && fault.KindOf(err) == fault.Deadline && time.Until(began.Add(s.timeout)) < s.timeout/10+deadlineSkew {
			err = statementTimeout(err)
		}
		err = s.auth.RedactViolation(err)
		s.srv.cfg.Auditor.Refused(s.auth.Current(), authz.StatementTag(st), "", err)
		s.tx.Fail()
	}
	if err == nil {
		err = s.temp.OnCommit(ctx)
	}
	if s.protocol != ProtocolPG && !s.tx.InBlock() { // each statement commits, but local settings last for the request
		if err != nil {
			s.EndSettings(false)
		}
		s.atBegin = nil
	}
	s.locks.ReleaseTransaction()
	if _, endless := st.(*syntax.Subscribe); !endless && s.protocol != "" && !s.timed {
		s.srv.cfg.Metrics.Statement(s.protocol, statementKind(st), began, err)
	}
	return tag, err
}

// reportIgnored notifies the client of the clauses of a statement that have no effect.
func reportIgnored(st syntax.Statement, out result.Output) error {
	for _, n := range syntax.Ignored(st) {
		if err := out.Notice(n.State, n.Message); err != nil {
			return err
		}
	}
	return nil
}

// deadlineSkew is how much earlier a statement's deadline may expire on another node. Internal waits also end a tenth earlier.
const deadlineSkew = 50 * time.Millisecond

var errStatementTimeout = fault.SQL(fault.Deadline, "57014", "canceling statement due to statement timeout")

// statementTimeout returns PostgreSQL's error for a timeout. It adds the cause if the statement was waiting for a large change to be applied,
// or leaves a job running.
func statementTimeout(cause error) error {
	if fault.KindOf(cause) == fault.Deadline && fault.HasReason(cause, views.ReasonNotReadable) {
		return fault.SQL(fault.Deadline, "57014", "%v: %v", errStatementTimeout, cause).WithReason(views.ReasonNotReadable)
	}
	if fault.HasReason(cause, jobs.ReasonContinues) {
		return fault.SQL(fault.Deadline, "57014", "%v: %v", errStatementTimeout, cause).WithReason(jobs.ReasonContinues)
	}
	return errStatementTimeout
}

// prepare returns a statement's parameters and columns. The columns are nil if it returns no rows.
func (s *Session) prepare(ctx context.Context, st syntax.Statement, given []record.Type) (*compile.Description, error) {
	s.beginStatement(st)
	if err := s.catchUp(ctx, st); err != nil {
		return nil, err
	}
	st, err := s.names.Rebind(ctx, st)
	if err != nil {
		return nil, err
	}
	if err := s.auth.Authorize(ctx, st); err != nil {
		return nil, err
	}
	switch st.(type) {
	case *syntax.Receive, *syntax.ReportJobs, *syntax.ChangeJobs:
		return s.queues.Describe(ctx, st, given)
	}
	// Drivers prepare a statement before they set what its policies read.
	d, err := resolve.Plan(ctx, s.names, func(c sql.Catalog) (*compile.Description, error) {
		return s.srv.cfg.Statements.Prepare(st, given, resolve.DenyingRows(c))
	})
	if err != nil {
		return nil, err
	}
	switch st := st.(type) {
	case *syntax.ExplainStatement, *syntax.Show, *syntax.Describe:
		d.Output = show.Columns(st)
	case *syntax.Verify:
		d.Output = connectorddl.VerifyFields
	case *syntax.Trace:
		d.Output = lineage.Columns(st)
	case *syntax.VerifyView:
		d.Output = verifyViewFields
	case *syntax.Project:
		d.Output = project.Columns(st)
	case *syntax.ResetOffsets:
		d.Output = admin.ResetFields
	case *syntax.Subscribe:
		if st.Query == nil {
			sub, err := planSubscription(ctx, s, st)
			if err != nil {
				return nil, err
			}
			d.Output = sub.Columns
		}
		d.Output = changeFields(d.Output)
	}
	return d, nil
}

// RunNested authorizes and runs a statement, without the timeout, metrics and error handling of Do.
func (s *Session) RunNested(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	if err := cmp.Or(s.catchUp(ctx, st), s.awaitErasures(ctx, st)); err != nil {
		return "", err
	}
	st, err := s.names.Rebind(ctx, st)
	if err == nil {
		err = s.auth.Authorize(ctx, st)
	}
	if err != nil {
		return "", err
	}
	ctx = s.reader.LimitMemory(ctx)
	if err := s.tx.JoinImplicit(ctx, st); err != nil {
		return "", err
	}
	switch st.(type) {
	case *syntax.Insert, *syntax.Update, *syntax.Delete, *syntax.Merge, *syntax.WithChanges, *syntax.CreateTableAs:
		if err := s.writer.Throttle(ctx); err != nil {
			return "", err
		}
	}
	if s.tx.NeedsRowLocks(st) {
		return s.writer.WithLocks(ctx, st, out, s.dispatch)
	}
	return s.dispatch(ctx, st, out)
}

// dispatch runs queries, DML and the statements about the session, and passes all others to dispatchDDL.
func (s *Session) dispatch(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	switch st := st.(type) {
	case *syntax.Select:
		return s.reader.Query(ctx, st, out)
	case *syntax.Trace:
		return s.tracer().Trace(ctx, st, out)
	case *syntax.Insert:
		return s.writer.Insert(ctx, st, out)
	case *syntax.Truncate:
		return s.writer.Truncate(ctx, st, out)
	case *syntax.Merge:
		return s.writer.Merge(ctx, st, out)
	case *syntax.WithChanges:
		return s.writer.WithChanges(ctx, st, out)
	case *syntax.Transaction:
		return s.tx.Execute(ctx, st, out)
	case *syntax.SetConstraints:
		return s.tx.SetConstraints(ctx, st, out)
	case *syntax.LockTable:
		return s.locks.LockTables(ctx, st)
	case *syntax.Show:
		return s.show.Show(ctx, st, out)
	case *syntax.Describe:
		return s.show.Describe(ctx, st, out)
	case *syntax.ExplainStatement:
		effects, err := s.ddl.ExplainChange(ctx, st.Statement)
		if err != nil {
			return "", err
		}
		return s.show.Explain(ctx, st, effects, out)
	case *syntax.Update, *syntax.Delete:
		return s.writer.Change(ctx, st, out)
	case *syntax.InsertCall:
		return s.insertCall(ctx, st, out)
	case *syntax.DoBlock:
		return s.doBlock(ctx, st, out)
	case *syntax.Subscribe:
		return s.subscribe(ctx, st, out)
	case *syntax.Set:
		return s.setStatement(st, out)
	case *syntax.Receive:
		return s.queues.Receive(ctx, st, out)
	case *syntax.ChangeJobs:
		return s.queues.Change(ctx, st, out)
	case *syntax.ReportJobs:
		return s.queues.Report(ctx, st)
	case *syntax.Notify:
		return "NOTIFY", s.listener.Notify(ctx, st.Channel, st.Payload)
	case *syntax.Listen:
		return "LISTEN", s.listener.Listen(ctx, txn.Subscription{Channel: st.Channel})
	case *syntax.Unlisten:
		return "UNLISTEN", s.listener.Listen(ctx, txn.Subscription{Channel: st.Channel, Unlisten: true})
	case *syntax.Copy, *syntax.DeclareCursor, *syntax.Fetch, *syntax.CloseCursor, *syntax.PrepareStatement, *syntax.ExecutePrepared, *syntax.Deallocate, *syntax.Discard:
		return "", result.ErrNeedsConnection
	}
	tag, err := s.dispatchDDL(ctx, st, out)
	if err == nil && s.names.Locale != nil {
		err = result.Warn(out, compile.DefinitionWarnings(st, s.catalog.Snapshot(), s.names.Locale))
	}
	return tag, err
}

func (s *Session) tracer() *tracing.Executor {
	return &tracing.Executor{Catalog: s.catalog, Stats: s.srv.cfg.Census, Names: s.names, Reader: s.reader}
}

// dispatchDDL runs the statements about relations, schemas, types, functions and alerts, and passes all others to dispatchAdmin.
func (s *Session) dispatchDDL(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	switch st := st.(type) {
	case *syntax.CreateStream:
		return s.ddl.CreateStream(ctx, st, out)
	case *syntax.CreateTable:
		return s.ddl.CreateTable(ctx, st, out)
	case *syntax.CreateTableAs:
		return s.ddl.CreateTableAs(ctx, st, out)
	case *syntax.CreateView:
		return s.ddl.CreateView(ctx, st, out)
	case *syntax.CreatePlainView:
		return s.ddl.CreatePlainView(ctx, st, out)
	case *syntax.CreateAlert:
		return s.ddl.CreateAlert(ctx, st, out)
	case *syntax.AlterAlert:
		return s.ddl.AlterAlert(ctx, st, out)
	case *syntax.CreateReceiver:
		return s.ddl.CreateReceiver(ctx, st, out)
	case *syntax.CreateDashboard:
		return s.ddl.CreateDashboard(ctx, st, out)
	case *syntax.AlterDashboard:
		return s.ddl.AlterDashboard(ctx, st, out)
	case *syntax.Silence:
		return s.ddl.Silence(ctx, st, out)
	case *syntax.CreateSchema:
		return s.ddl.CreateSchema(ctx, st, out)
	case *syntax.DropSchema:
		return s.ddl.DropSchema(ctx, st, out)
	case *syntax.RenameSchema:
		return s.ddl.RenameSchema(ctx, st, out)
	case *syntax.CreateEnum:
		return s.ddl.CreateEnum(ctx, st, out)
	case *syntax.AlterEnum:
		return s.ddl.AlterEnum(ctx, st, out)
	case *syntax.CreateDomain:
		return s.ddl.CreateDomain(ctx, st, out)
	case *syntax.CreateSequence:
		return s.ddl.CreateSequence(ctx, st, out)
	case *syntax.AlterSequence:
		return s.ddl.AlterSequence(ctx, st, out)
	case *syntax.CreateFunction:
		return s.ddl.CreateFunction(ctx, st, out)
	case *syntax.AlterFunction:
		return s.ddl.AlterFunction(ctx, st, out)
	case *syntax.DropFunction:
		return s.ddl.DropFunction(ctx, st, out)
	case *syntax.CommentFunction:
		return s.ddl.CommentFunction(ctx, st, out)
	case *syntax.Comment:
		return s.ddl.Comment(ctx, st, out)
	case *syntax.Rename:
		return s.ddl.Rename(ctx, st, out)
	case *syntax.AlterPartitions:
		return s.ddl.AlterPartitions(ctx, st, out)
	case *syntax.AlterReplacement:
		return s.ddl.AlterReplacement(ctx, st, out)
	case *syntax.SetViewOptions:
		return s.ddl.SetViewOptions(ctx, st, out)
	case *syntax.RebuildView:
		return s.ddl.RebuildView(ctx, st, out)
	case *syntax.ChangeView:
		return s.ddl.ChangeView(ctx, st, out)
	case *syntax.ControlView:
		return s.ddl.ControlView(ctx, st, out)
	case *syntax.Drop:
		return s.ddl.Drop(ctx, st, out)
	case *syntax.Provided:
		return s.ddl.Provided(ctx, st, out)
	case *syntax.Erase:
		return s.ddl.Erase(ctx, st, s.srv.cfg.Erasures, out)
	case *syntax.VacuumFull:
		return s.ddl.VacuumFull(ctx, st, out)
	case *syntax.AlterColumns:
		return s.alter.AlterRelation(ctx, st, out)
	case *syntax.RenameConstraint:
		return s.alter.RenameConstraint(ctx, st, out)
	case *syntax.CreateIndex:
		return s.alter.CreateIndex(ctx, st, out)
	}
	return s.dispatchAdmin(ctx, st, out)
}

// dispatchAdmin runs the statements about connectors, queues, rules, roles, privileges and administration.
func (s *Session) dispatchAdmin(ctx context.Context, st syntax.Statement, out result.Output) (string, error) {
	switch st := st.(type) {
	case *syntax.CreateSecret:
		return s.connectors.CreateSecret(ctx, st, out)
	case *syntax.CreateConnection:
		return s.connectors.CreateConnection(ctx, st, out)
	case *syntax.CreateSink:
		return s.connectors.CreateSink(ctx, st, out)
	case *syntax.AlterConnector:
		return s.connectors.AlterConnector(ctx, st, out)
	case *syntax.Verify:
		return s.connectors.Verify(ctx, st, out)
	case *syntax.VerifyView:
		return s.verifyView(ctx, st, out)
	case *syntax.Resync:
		if st.Kind == syntax.ObjectView {
			return s.resyncView(ctx, st, out)
		}
		return s.connectors.Resync(ctx, st, out)
	case *syntax.CreateQueue:
		return s.queues.Create(ctx, st, out)
	case *syntax.AlterQueue:
		return s.queues.Alter(ctx, st, out)
	case *syntax.CreateRules:
		return s.ddl.CreateRules(ctx, st, out)
	case *syntax.DropRules:
		return s.ddl.DropRules(ctx, st, out)
	case *syntax.CreateRole:
		return s.roles.CreateRole(ctx, st, out)
	case *syntax.AlterRole:
		return s.roles.AlterRole(ctx, st, out)
	case *syntax.DropRole:
		return s.roles.DropRole(ctx, st, out)
	case *syntax.GrantRoles:
		return s.roles.GrantRoles(ctx, st, out)
	case *syntax.Grant:
		return s.roles.Grant(ctx, st, out)
	case *syntax.ChangeOwner:
		return s.roles.ChangeOwner(ctx, st, out)
	case *syntax.ReassignOwned:
		return s.roles.ReassignOwned(ctx, st, out)
	case *syntax.DropOwned:
		return s.roles.DropOwned(ctx, st, out)
	case *syntax.SetProtection:
		return s.roles.SetProtection(ctx, st, out)
	case *syntax.ChangeProvider:
		return s.roles.ChangeProvider(ctx, st, out)
	case *syntax.ChangePolicy:
		return s.roles.ChangePolicy(ctx, st, s.names, out)
	case *syntax.CreateToken:
		return s.roles.CreateToken(ctx, st, out)
	case *syntax.ChangeResourceGroup:
		return s.ddl.ChangeResourceGroup(ctx, st, out)
	case *syntax.CancelStatement:
		return s.admin.CancelStatement(ctx, st)
	case *syntax.Project:
		return s.projects().Execute(ctx, st, out)
	case *syntax.CancelJob:
		return s.ddl.CancelJob(ctx, st, out)
	case *syntax.ResetOffsets:
		return s.admin.ResetOffsets(ctx, st, out)
	case *syntax.TestReceiver:
		return s.admin.TestReceiver(ctx, st)
	}
	return "", fault.New(fault.Unsupported, "statement type %T is not supported", st)
}

// RunDeferred implements txn.Host. It authorizes a DROP again, because the role may have lost its privileges since.
func (s *Session) RunDeferred(ctx context.Context, d txn.Deferred) (err error) {
	switch {
	case d.DropSchema != nil:
		_, err = s.RunNested(ctx, d.DropSchema, nil)
	case d.Drop != nil:
		if err = s.auth.Authorize(ctx, d.Drop); err == nil {
			_, err = s.ddl.Drop(ctx, d.Drop, nil)
		}
	default:
		err = s.roles.Propose(ctx, d.Access)
	}
	return err
}

// WarnBeforeCommit implements txn.Host.
func (s *Session) WarnBeforeCommit(changes []*internalv1.AccessChange, out result.Output) error {
	return s.roles.WarnBeforeCommit(changes, out)
}

// PrepareListen implements txn.Host.
func (s *Session) PrepareListen(ctx context.Context, all []txn.Subscription) (func(committed bool), error) {
	return s.listener.Prepare(ctx, all)
}
