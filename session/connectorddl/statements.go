package connectorddl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/secret"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/sinks"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// connectorTimeout bounds how long a statement waits for another system.
const connectorTimeout = 10 * time.Second

// callConnector calls the other system with a timeout, and attaches an error to the option that caused it.
func (ex *Executor) callConnector(ctx context.Context, b *binding, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, connectorTimeout)
	defer cancel()
	err := call(ctx)
	if err == nil {
		return nil
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fault.SQL(fault.Conflict, sqlNoConnection, "no response within %v: %s", connectorTimeout, b.connector.Type+" is unreachable at that address, or does not accept the credentials")
	}
	return b.place(err)
}

// sqlNoConnection is the SQLSTATE for an unreachable server.
const sqlNoConnection = "08001"

// place removes secrets from a connector's error, and gives it the position of the option that caused it.
func (b *binding) place(err error) error {
	var option *connect.OptionError
	if errors.As(err, &option) {
		return b.clause.Fail(b.given(option.Option), connect.Scrub(option.Hint, b.options.Secrets()), "%s", connect.Scrub(option.Message, b.options.Secrets()))
	}
	text, kind, state := connect.Scrub(err.Error(), b.options.Secrets()), fault.KindOf(err), "58000"
	var f *fault.Error
	switch {
	case connect.IsOutage(err): // clients must not retry automatically: an operator has to act
		kind, state = fault.Conflict, sqlNoConnection
	case !errors.As(err, &f):
		kind = fault.Invalid
	case f.GetSQLState() != "":
		state = f.GetSQLState()
	}
	return b.clause.Place(b.given("url"), fault.SQL(kind, state, "%s", text))
}

func (ex *Executor) CreateSecret(ctx context.Context, st *syntax.CreateSecret, out result.Output) (string, error) {
	const what = "CREATE SECRET"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	def := &internalv1.SecretDef{Name: st.Name, File: st.File, Env: st.Env}
	// A missing secret is only a warning, because other nodes may have it and the file may be created later.
	_, missing := secret.Read(def)
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateSecret{CreateSecret: &internalv1.CreateSecret{
		Def: def, IfNotExists: st.IfNotExists, Replace: st.Replace,
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice == "" && missing != nil {
		if err := out.Notice("01000", missing.Error()+"; the secret must be available on every node that uses it"); err != nil {
			return "", err
		}
	}
	return what, ex.endCreate(what, res, out)
}

// endCreate completes the CREATE of an object that is not a relation.
func (ex *Executor) endCreate(what string, res *internalv1.CommandResult, out result.Output) error {
	if res.Notice != "" {
		return out.Notice("42710", res.Notice)
	}
	return ex.tx.EndDDL(what, out)
}

func (ex *Executor) CreateConnection(ctx context.Context, st *syntax.CreateConnection, out result.Output) (string, error) {
	const what = "CREATE CONNECTION"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	def := &internalv1.ConnectionDef{Name: st.Name}
	if !st.IfNotExists || ex.catalog.Snapshot().Connection(st.Name) == nil {
		b, err := ex.bind(ctx, st.Name, st.Connector, func(*connect.Connector) []connect.Option { return nil }, out)
		if err != nil {
			return "", err
		}
		if check := b.connector.Check; check != nil && ex.DryRun == nil {
			if err := ex.callConnector(ctx, b, func(ctx context.Context) error { return check(ctx, b.options) }); err != nil {
				return "", err
			}
		}
		def.Type, def.Options, def.Secrets = b.def.Type, b.def.Options, b.def.Secrets
	} else {
		def.Type = st.Connector.Type
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateConnection{CreateConnection: &internalv1.CreateConnection{
		Def: def, IfNotExists: st.IfNotExists, Replace: st.Replace,
	}}})
	if err != nil {
		return "", err
	}
	return what, ex.endCreate(what, res, out)
}

// newSource opens the source of a new stream or table, and asks it to describe its records.
func (ex *Executor) newSource(ctx context.Context, st *syntax.CreateStream, key []string, table bool, out result.Output) (*connect.Description, *internalv1.Connector, error) {
	b, err := ex.bind(ctx, st.Name, st.Connector, sourceOptions, out)
	if err != nil {
		return nil, nil, err
	}
	if b.connector.OpenSource == nil && b.connector.OpenCapture == nil {
		return nil, nil, st.Connector.Fail("connector", "CREATE SINK ... WITH (connector = '"+b.connector.Type+"', ...) writes to it", "connector %s cannot be used as a source", b.connector.Type)
	}
	if b.def.NativePositions = true; b.connector.OpenCapture != nil {
		if !table {
			return nil, nil, st.Connector.Fail("connector", "use CREATE TABLE; without columns, it gets those of the upstream table", "connector %s captures changes into a table, not a stream", b.connector.Type)
		}
		b.def.Capture = captureKey(b.connector, b.def)
	}
	if st.Format() == "avro" && connect.OptionNamed(b.connector.Source, "registry") == nil {
		return nil, nil, st.Connector.Fail("connector", "use the kafka connector for Avro", "connector %s does not support format avro", b.connector.Type)
	}
	spec := connect.SourceSpec{
		ID: ex.catalog.Snapshot().State.ClusterId + "/new", Name: st.Name, Options: b.options, Columns: st.Schema(), Key: key, Table: table, Format: st.Format(), Log: ex.binder.log,
	}
	d := ex.knownSource(st)
	if d != nil {
		return d, b.def, nil
	}
	err = ex.callConnector(ctx, b, func(ctx context.Context) (err error) {
		d, err = describeSource(ctx, b.connector, spec)
		return err
	})
	if err == nil && !st.Declared() && (d == nil || len(d.Columns) == 0) {
		err = st.Connector.Fail("connector", "write CREATE ... "+st.Name+" (column type, ...) WITH (...)", "connector %s cannot infer the columns", b.connector.Type)
	}
	return d, b.def, err
}

// ConnectStream completes CREATE STREAM with the columns and the format of its source.
func (ex *Executor) ConnectStream(ctx context.Context, st *syntax.CreateStream, out result.Output) (*syntax.CreateStream, *internalv1.Connector, error) {
	if st.Connector == nil || st.IfNotExists && ex.catalog.Snapshot().ByName[st.Name] != nil {
		return st, nil, nil
	}
	if st.Declared() { // report local errors before contacting the other system
		if _, err := define.StreamOf(st); err != nil {
			return nil, nil, err
		}
	}
	d, by, err := ex.newSource(ctx, st, nil, false, out)
	if err != nil {
		return nil, nil, err
	}
	if !st.Declared() {
		st = st.WithColumns(d.Columns)
	}
	if d.Format != "" {
		st = st.WithFormat(d.Format)
	}
	if st.FromTable {
		if err := out.Notice("00000", fmt.Sprintf("%q is a stream: it has a watermark and no primary key", st.Name)); err != nil {
			return nil, nil, err
		}
	}
	return st, by, sendNotice(d, out)
}

func sendNotice(d *connect.Description, out result.Output) error {
	if d.Notice == "" {
		return nil
	}
	return out.Notice("01000", d.Notice)
}

// ConnectTable is ConnectStream for a table.
func (ex *Executor) ConnectTable(ctx context.Context, st *syntax.CreateTable, out result.Output) (*syntax.CreateTable, *internalv1.Connector, error) {
	if st.Connector == nil || st.IfNotExists && ex.catalog.Snapshot().ByName[st.Name] != nil {
		return st, nil, nil
	}
	d, by, err := ex.newSource(ctx, &st.CreateStream, st.PrimaryKey(), true, out)
	if err != nil {
		return nil, nil, err
	}
	st, err = st.WithColumns(d.Columns, d.Key)
	if err != nil {
		return nil, nil, err
	}
	if d.Format != "" {
		st.CreateStream = *st.WithFormat(d.Format)
	}
	return st, by, sendNotice(d, out)
}

func (ex *Executor) CreateSink(ctx context.Context, st *syntax.CreateSink, out result.Output) (string, error) {
	const what = "CREATE SINK"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	def := &internalv1.SinkDef{Name: st.Name, Sql: st.Text()}
	if !st.IfNotExists || ex.catalog.Snapshot().Sink(st.Name) == nil {
		if err := ex.checkSink(ctx, st, def, out); err != nil {
			return "", err
		}
	} else {
		def.Connector = &internalv1.Connector{Type: st.Connector.Type}
	}
	if err := ex.tx.CommitBeforeCreate(ctx, st.Name, false); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateSink{CreateSink: &internalv1.CreateSink{Def: def, IfNotExists: st.IfNotExists}}})
	if err != nil {
		return "", err
	}
	return what, ex.tx.EndCreate(res, what, st.Name, out)
}

// checkSink completes the definition of a new sink, and lets its connector check that the target accepts the rows.
func (ex *Executor) checkSink(ctx context.Context, st *syntax.CreateSink, def *internalv1.SinkDef, out result.Output) error {
	in, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*compile.SinkInput, error) { return compile.PlanSink(st, c) })
	if err == nil && in.Warning != "" {
		err = out.Notice("01000", in.Warning)
	}
	if err != nil {
		return err
	}
	def.Reads = in.Object
	if in.Plan != nil {
		def.Query, def.DependsOn = in.Query, in.DependsOn
		if def.Plan, err = plan.Marshal(in.Plan); err != nil {
			return fault.Wrap(fault.Internal, err, "plan of %q", st.Name)
		}
	}
	reads := ex.catalog.Snapshot().SinkReads(def)
	if reads == nil {
		return fault.New(fault.Unavailable, "the sink's input was dropped concurrently")
	}
	if in.Plan != nil {
		if _, err := dataflow.New(in.Plan.Stages[0].Ops, operator.Env{Mode: dataflow.Live}); err != nil {
			return fault.Wrap(fault.Unsupported, err, "sink %q", st.Name)
		}
	}
	b, err := ex.bind(ctx, st.Name, st.Connector, sinks.Options, out)
	if err != nil {
		return err
	}
	if b.connector.OpenSink == nil {
		return st.Connector.Fail("connector", "CREATE STREAM or TABLE ... WITH (connector = '"+b.connector.Type+"', ...) reads it", "connector %s cannot be used as a sink", b.connector.Type)
	}
	if b.connector.Type == "kafka" && slices.ContainsFunc([]string{"format", "proto", "descriptor"}, b.options.Has) {
		if err := ex.cluster.RequireUpgrade("the format of a Kafka sink"); err != nil {
			return err
		}
	}
	def.Connector = b.def
	spec, err := ex.binder.SinkSpec(ex.catalog.Snapshot(), def, reads, b.options)
	if err != nil {
		return b.place(err)
	}
	spec.ID = ex.catalog.Snapshot().State.ClusterId + "/new"
	if err := ex.binder.checkTargetUnused(ex.catalog.Snapshot(), b.connector, spec); err != nil {
		return b.place(err)
	}
	if ex.DryRun != nil {
		return nil
	}
	notice := ""
	err = ex.callConnector(ctx, b, func(ctx context.Context) (err error) {
		notice, err = b.checkTarget(ctx, spec)
		return err
	})
	if err != nil || notice == "" {
		return err
	}
	return out.Notice("01000", notice)
}

// AlterConnector pauses or resumes a sink, a stream or a table.
func (ex *Executor) AlterConnector(ctx context.Context, st *syntax.AlterConnector, out result.Output) (string, error) {
	kind, what := internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED, "ALTER TABLE"
	switch st.Kind {
	case syntax.ObjectSink:
		kind, what = internalv1.ObjectKind_OBJECT_KIND_SINK, "ALTER SINK"
	case syntax.ObjectStream:
		kind, what = internalv1.ObjectKind_OBJECT_KIND_STREAM, "ALTER STREAM"
	}
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	if st.Start != "" {
		if st.Kind == syntax.ObjectSink {
			st.Start = strings.ToLower(strings.TrimSpace(st.Start))
		}
		if err := ex.checkStart(ctx, st); err != nil {
			return "", err
		}
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterConnector{AlterConnector: &internalv1.AlterConnector{
		Name: st.Name, Kind: kind, IfExists: st.IfExists, Paused: &st.Paused, Start: st.Start,
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return what, out.Notice("42P01", res.Notice)
	}
	if st.Paused {
		ex.awaitPause(ctx, st.Name)
	} else {
		object := res.ObjectId
		if v := ex.catalog.Snapshot().Views[ids.StreamID(object)]; v != nil && v.Table != 0 {
			object = v.Table
		}
		ex.cluster.RetryConnector(ctx, object)
	}
	return what, ex.tx.EndDDL(what, out)
}

// pauseWait bounds how long PAUSE waits for the node that runs the connector.
const pauseWait = 5 * time.Second

// awaitPause waits until no reachable node runs a paused connector. A node learns of the pause after the statement has committed, and would
// otherwise still copy what the user writes next. The pause has succeeded even if the wait does not.
func (ex *Executor) awaitPause(ctx context.Context, name string) {
	ctx, cancel := retry.WithinDeadline(ctx, pauseWait)
	defer cancel()
	_ = retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		sources, sinks, err := connectors.ClusterStatus(ctx, ex.catalog, ex.stats)
		return slices.ContainsFunc(append(sources, sinks...), func(x *connectors.Connected) bool { return x.Name == name && x.Pausing }), err
	})
}

// checkStart rejects a start position that the connector does not support.
func (ex *Executor) checkStart(ctx context.Context, st *syntax.AlterConnector) error {
	_, err := resolve.WithCatalog(ctx, ex.catalog, func(k sql.Catalog) (struct{}, error) {
		c := k.(*catalogcache.Snapshot)
		sources, _ := connectors.ConnectedIn(c)
		for _, x := range sources {
			if x.Name != st.Name {
				continue
			}
			by := proto.CloneOf(x.By)
			if by.Options == nil {
				by.Options = map[string]string{}
			}
			by.Options["start"] = st.Start
			_, _, err := ex.binder.Bind(c, by, sourceOptions)
			var option *connect.OptionError
			if errors.As(err, &option) {
				return struct{}{}, st.PlaceStart(fault.SQL(fault.Invalid, "22023", "%s", option.Error()))
			}
			return struct{}{}, nil // SHOW SOURCES reports other errors
		}
		if c.Sink(st.Name) != nil && st.Start != sinks.Earliest && st.Start != sinks.Latest {
			return struct{}{}, st.PlaceStart(fault.SQL(fault.Invalid, "22023", "invalid start %q for a sink; use 'earliest' to write all rows again, or 'latest' to write only new changes", st.Start))
		}
		return struct{}{}, nil // the catalog reports an unknown object
	})
	return err
}

// DropConnections drops connections or secrets.
func (ex *Executor) DropConnections(ctx context.Context, st *syntax.Drop) error {
	if err := ex.names.AllExist(ctx, st); err != nil {
		return err
	}
	for _, name := range st.Names {
		cmd := &internalv1.Command{Op: &internalv1.Command_DropConnection{DropConnection: &internalv1.DropConnection{Name: name, IfExists: st.IfExists}}}
		if st.Kind == syntax.ObjectSecret {
			cmd.Op = &internalv1.Command_DropSecret{DropSecret: &internalv1.DropSecret{Name: name, IfExists: st.IfExists}}
		}
		if _, err := ex.tx.Propose(ctx, cmd); err != nil {
			return err
		}
	}
	return nil
}
