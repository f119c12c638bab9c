package ddl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

func (ex *Executor) CreateStream(ctx context.Context, st *syntax.CreateStream, out result.Output) (string, error) {
	if err := ex.tx.BeginDDL("CREATE STREAM"); err != nil {
		return "", err
	}
	if st.IfNotExists && !st.Declared() && st.Connector == nil && ex.catalog.Snapshot().Known(st.Name) { // its subject may have been deleted
		return "CREATE STREAM", out.Notice("42P07", fmt.Sprintf("relation %q already exists, skipping", st.Name))
	}
	st, err := define.WithMessage(st, nil)
	if err != nil {
		return "", err
	}
	st, connector, err := ex.connectors.ConnectStream(ctx, st, out)
	if err != nil {
		return "", err
	}
	st, subject, err := ex.subjects.fromSubject(ctx, st, nil, out)
	if err != nil {
		return "", err
	}
	if err := ex.useTypes(ctx, st.Src, st.Columns); err != nil {
		return "", err
	}
	configs, err := st.Src.TieringConfigs(st.Options)
	if err != nil {
		return "", err
	}
	def, err := define.StreamOf(st)
	if err != nil {
		return "", err
	}
	if err := ex.names.QualifySequences(ctx, def.Columns...); err != nil {
		return "", err
	}
	def.WatermarkMarkers = st.WatermarkMarkers
	// Errors that only the codec can detect, such as an invalid protobuf descriptor, must prevent the creation.
	if def.Source != nil {
		def.Source.Partitions = uint32(ex.catalog.Snapshot().Partitions())
	}
	if _, err := datagen.NewDecoder(def, nil); err != nil {
		return "", err
	}
	if st.Topic() != "" {
		if err := ex.auth.CheckNotInternal(ctx, st.Topic()); err != nil { // the stream would allow writes to the topic
			return "", err
		}
		if _, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*streamv1.Stream, error) { return def, define.ReadTopic(st, def, c) }); err != nil {
			return "", err
		}
	}
	if err := ex.subjects.pinSubject(ctx, def, subject); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeCreate(ctx, def.Name, false); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
		Def: &internalv1.StreamDef{Stream: def, Sql: st.Text(), Connector: connector, Configs: configs}, IfNotExists: st.IfNotExists,
	}}})
	if err != nil {
		return "", err
	}
	if err := warnWithoutArchive(ex.catalog.Snapshot(), configs, out); err != nil {
		return "", err
	}
	return "CREATE STREAM", ex.tx.EndCreate(res, "CREATE STREAM", def.Name, out)
}

func (ex *Executor) CreateTable(ctx context.Context, st *syntax.CreateTable, out result.Output) (string, error) {
	if err := ex.tx.BeginDDL("CREATE TABLE"); err != nil {
		return "", err
	}
	// LIKE is expanded first, because all later steps depend on the columns.
	var indexes []string
	like := st
	st, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*syntax.CreateTable, error) {
		indexes = define.LikeIndexes(st, resolve.Quote(st.Name), c)
		return define.ExpandLike(st, c)
	})
	if err != nil {
		return "", err
	}
	completed, err := define.WithMessage(&st.CreateStream, st.PrimaryKey())
	if err != nil {
		return "", err
	}
	if completed != &st.CreateStream {
		st = new(*st)
		st.CreateStream = *completed
	}
	st, connector, err := ex.connectors.ConnectTable(ctx, st, out)
	if err != nil {
		return "", err
	}
	st, subject, err := ex.subjects.tableFromSubject(ctx, st, out)
	if err != nil {
		return "", err
	}
	if err := ex.useTypes(ctx, st.Src, st.Columns); err != nil {
		return "", err
	}
	def, err := define.TableOf(st)
	if err != nil {
		return "", err
	}
	sequences, err := columnSequences(ex.catalog.Snapshot(), st)
	if err != nil {
		return "", err
	}
	if err := ex.names.QualifySequences(ctx, def.Columns...); err != nil {
		return "", err
	}
	keys, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*define.DeclaredKeys, error) {
		return define.TableKeys(st, ex.catalog.Snapshot().ShortName(st.Name), c)
	})
	if err != nil {
		return "", err
	}
	if err := cmp.Or(checkReferencedTables(ex.catalog.Snapshot(), keys), ex.temp.checkForeignKeys(def.Name, st.OnCommit, keys)); err != nil {
		return "", err
	}
	uniques, references := catalogcache.KeyDefs(keys, def.Columns)
	if connector != nil && len(uniques)+len(references) > 0 {
		return "", fault.SQL(fault.Unsupported, "0A000", "UNIQUE and foreign key constraints are not supported on a table with a connector; enforce them in the upstream system")
	}
	if err := ex.subjects.pinSubject(ctx, def, subject); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeCreate(ctx, def.Name, false); err != nil {
		return "", err
	}
	log := &internalv1.StreamDef{Stream: def, Sql: st.Text(), NextNumber: st.FirstNumber(), Connector: connector, Uniques: uniques, References: references}
	log.Comments, log.ConstraintComments = commentsLike(like, ex.catalog.Snapshot())
	if err := cmp.Or(ex.temp.registerTable(log, st.OnCommit), ex.alter.nameKey(log, st.KeyName)); err != nil {
		return "", err
	}
	var addIndexes func(context.Context) error
	if len(indexes) > 0 {
		addIndexes = func(ctx context.Context) error {
			for _, text := range indexes {
				if _, err := runText(ctx, ex.session, text); err != nil {
					return err
				}
			}
			return nil
		}
	}
	res, err := ex.createTable(ctx, &internalv1.CreateTable{Log: log, IfNotExists: st.IfNotExists, Sequences: sequences}, "create indexes", addIndexes)
	if err != nil {
		return "", err
	}
	return "CREATE TABLE", ex.tx.EndCreate(res, "CREATE TABLE", def.Name, out)
}

// createTable creates a table. complete, unless it is nil, then runs as the step of a job, which drops the table unless the step succeeds.
func (ex *Executor) createTable(ctx context.Context, create *internalv1.CreateTable, step string, complete func(context.Context) error) (*internalv1.CommandResult, error) {
	cmd := &internalv1.Command{Op: &internalv1.Command_CreateTable{CreateTable: create}}
	if complete == nil {
		return ex.tx.Propose(ctx, cmd)
	}
	drop := &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
		Names: []string{create.Log.Stream.Name}, Kind: internalv1.ObjectKind_OBJECT_KIND_TABLE,
	}}}
	return ex.tx.RunJob(ctx, jobs.Request{
		Start: &internalv1.StartJob{Job: &internalv1.Job{Kind: internalv1.Job_KIND_CREATE_TABLE}, Plan: &internalv1.JobPlan{Steps: []*internalv1.JobStep{
			{Name: "create table", Immediate: true, Changes: []*internalv1.Command{cmd}, Undo: []*internalv1.Command{drop}},
			{Name: step},
		}}},
		Work: func(ctx context.Context) error {
			if err := ex.tx.AwaitEffect(ctx, ex.catalog.State().Index); err != nil {
				return err
			}
			return ex.tx.Outside(func() error { return complete(ctx) })
		},
	})
}

// CreateTableAs creates a table and fills it with a query's rows at one tick.
func (ex *Executor) CreateTableAs(ctx context.Context, st *syntax.CreateTableAs, out result.Output) (string, error) {
	const what = "CREATE TABLE AS"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	var fill string
	def, uses, err := resolve.PlanUses(ctx, ex.names, func(c sql.Catalog) (def *streamv1.Stream, err error) {
		def, fill, err = define.PlanTableAs(st, c)
		return def, err
	})
	if err != nil {
		return "", err
	}
	if !ex.tx.ProtectedOrigin && slices.ContainsFunc(uses, func(u resolve.Use) bool {
		return catalog.DefaultsWouldExpose(ex.catalog.State(), auth.OwnerFor(ex.catalog.Policy(), ex.auth.Current()), u.Object.ID)
	}) {
		ex.tx.ProtectedOrigin = true
		defer func() { ex.tx.ProtectedOrigin = false }()
	}
	if err := ex.tx.CommitBeforeCreate(ctx, def.Name, false); err != nil {
		return "", err
	}
	if st.Partitions != 0 {
		def.Topic = &millracev1.Topic{Partitions: uint32(st.Partitions)}
	}
	log := &internalv1.StreamDef{Stream: def, Sql: st.Text(), NextNumber: st.FirstNumber()}
	if err := cmp.Or(ex.temp.registerTable(log, st.OnCommit), ex.alter.nameKey(log, "")); err != nil {
		return "", err
	}
	tag := what
	var insert func(context.Context) error
	if !st.NoData {
		insert = func(ctx context.Context) error {
			statements, err := parser.Parse(fill)
			if err != nil {
				return err
			}
			inserted, err := ex.writer.Change(ctx, statements[0], nil)
			tag = "SELECT " + strings.TrimPrefix(inserted, "INSERT 0 ")
			return err
		}
	}
	res, err := ex.createTable(ctx, &internalv1.CreateTable{Log: log, IfNotExists: st.IfNotExists}, "insert rows", insert)
	if err == nil {
		return tag, ex.tx.EndCreate(res, what, def.Name, out)
	}
	// A NULL among the GROUP BY columns is valid in the query, but not in the primary key that was derived from them.
	if f, ok := errors.AsType[*fault.Error](err); ok && f.GetSQLState() == "23502" && st.Key == nil && def.PrimaryKey[0] != syntax.RowColumn {
		if err := out.Notice("00000", fmt.Sprintf("table %q has no primary key, because the key of its query contains NULL", def.Name)); err != nil {
			return "", err
		}
		keyless := *st
		keyless.Key = []string{}
		return ex.CreateTableAs(ctx, &keyless, out)
	}
	return "", err
}
