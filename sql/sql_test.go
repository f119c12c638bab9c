package sql_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	compiled "github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/parser/ddl"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// memory is a catalog that statements fill.
type memory map[string]*sql.Object

func (m memory) Lookup(name string) (*sql.Object, bool) { o, ok := m[name]; return o, ok }

func (m memory) Names() []string {
	var out []string
	for n := range m {
		if n == madeFunctions {
			continue
		}
		out = append(out, n)
	}
	slices.Sort(out)
	return out
}

// madeFunctions is the name of the object that has the functions.
const madeFunctions = "(functions)"

// MadeFunctions implements FunctionCatalog.
func (m memory) MadeFunctions(name string) []*syntax.Function {
	if o := m[madeFunctions]; o != nil {
		return o.Functions.Named(name)
	}
	return nil
}

// NamesOf implements FunctionCatalog.
func (m memory) NamesOf(uint64) map[string]sql.Former { return nil }

// Fold computes a constant as a node does.
func (m memory) Fold(e *plan.Expr) (record.Value, error) { return compiled.Evaluate(e) }

// run does what a node does with each statement, and returns what it says.
func (m memory) run(text string) (string, error) {
	stmts, err := parser.Parse(text)
	if err != nil {
		return "", err
	}
	var out strings.Builder
	for _, s := range stmts {
		if err := m.statement(&out, s); err != nil {
			return "", err
		}
	}
	return out.String(), nil
}

// withoutDefaults leaves out how records are read where that is as in most streams.
func withoutDefaults(def *streamv1.Stream) *streamv1.Stream {
	def = proto.CloneOf(def)
	if proto.Equal(def.Reading, record.NewestReading()) {
		def.Reading = nil
	}
	return def
}

func columnsOf(def *streamv1.Stream) (out record.Schema) {
	for _, c := range def.Columns {
		t, _ := record.ParseType(c.Type)
		limit, _ := record.ParseDeclared(c.Declared)
		out = append(out, record.Field{Name: c.Name, Type: t, Declared: limit})
	}
	return out
}

// alert finds an alert by name.
func (m memory) alert(src *syntax.Source, name string) (*sql.Object, error) {
	if o := m[name]; o != nil && o.Alert != nil {
		return o, nil
	}
	return nil, src.Fail(0, syntax.StateNoRelation, "", "alert %q does not exist", name)
}

func (m memory) statement(out *strings.Builder, s syntax.Statement) error {
	switch s := s.(type) {
	case *syntax.CreateStream:
		def, err := define.StreamOf(s)
		if err != nil {
			return err
		}
		def.Id = uint64(len(m) + 1)
		if err := define.ReadTopic(s, def, m); err != nil {
			return err
		}
		if t := def.Topic; t != nil { // in a cluster of four partitions
			for lane := range (t.Partitions - 1) / 4 {
				t.Lanes = append(t.Lanes, 100*def.Id+uint64(lane))
			}
		}
		obj := &sql.Object{Kind: syntax.ObjectStream, ID: def.Id, Name: s.Name, Stream: def, Columns: columnsOf(def), Topic: s.Topic()}
		m[s.Name] = obj
		var line bytes.Buffer // protojson puts spaces at random
		if err := json.Compact(&line, []byte(protojson.Format(withoutDefaults(def)))); err != nil {
			return err
		}
		fmt.Fprintf(out, "stream %s if_not_exists=%v\n", line.String(), s.IfNotExists)
		if k := s.Connector; k != nil {
			fmt.Fprintf(out, "from %s\n", strings.Join((&syntax.Connected{Type: k.Type, Connection: k.Connection, Options: k.Options, Secrets: k.Secrets}).Items(), ", "))
		}
	case *syntax.CreateTable:
		s, err := define.ExpandLike(s, m)
		if err != nil {
			return err
		}
		def, err := define.TableOf(s)
		if err != nil {
			return err
		}
		def.Id = uint64(len(m) + 1)
		obj := &sql.Object{Kind: syntax.ObjectTable, ID: def.Id, Name: s.Name, Stream: def, Columns: columnsOf(def), Text: s.Text()}
		for i, c := range def.Columns {
			if slices.Contains(def.PrimaryKey, c.Name) {
				obj.Key = append(obj.Key, i)
			}
		}
		obj.Plan = plan.TableRows(def.Id, s.Name, obj.Columns, obj.Key)
		keys, err := define.TableKeys(s, s.Name, m)
		if err != nil {
			return err
		}
		obj.Uniques, obj.References = keys.Uniques, keys.References
		m[s.Name] = obj
		defer printKeys(keys, out, obj)
		var line bytes.Buffer // protojson puts spaces at random
		if err := json.Compact(&line, []byte(protojson.Format(withoutDefaults(def)))); err != nil {
			return err
		}
		fmt.Fprintf(out, "table %s if_not_exists=%v\n", line.String(), s.IfNotExists)
		if k := s.Connector; k != nil {
			fmt.Fprintf(out, "from %s\n", strings.Join((&syntax.Connected{Type: k.Type, Connection: k.Connection, Options: k.Options, Secrets: k.Secrets}).Items(), ", "))
		}
	case *syntax.CreateFunction:
		uses, err := bind.CheckFunction(s, m)
		if err != nil {
			return err
		}
		fn, err := bind.StoredFunction(uint64(len(m)+1), s.Signature(), s.Text(), s.Body.Text(), func(string) *syntax.UserType { return nil })
		if err != nil {
			return err
		}
		if m[madeFunctions] == nil {
			m[madeFunctions] = &sql.Object{}
		}
		m[madeFunctions].Functions = m[madeFunctions].Functions.With(fn)
		fmt.Fprintf(out, "function %s uses %v replace=%v\n", fn.Signature(), uses, s.Replace)
	case *syntax.DropFunction:
		for _, f := range s.Functions {
			fmt.Fprintf(out, "drop function %s all=%v if_exists=%v cascade=%v\n", f.Signature(), f.All, s.IfExists, s.Cascade)
		}
	case *syntax.AlterFunction:
		fmt.Fprintf(out, "alter function %s to %q schema %q owner %v\n", s.Function.Signature(), s.To, s.Schema, s.Owner)
	case *syntax.CommentFunction:
		fmt.Fprintf(out, "comment on function %s: %q\n", s.Function.Signature(), s.Remark)
	case *syntax.CreatePlainView:
		columns, uses, err := compile.CheckPlainView(s, m)
		if err != nil {
			return err
		}
		m[s.Name] = &sql.Object{Kind: syntax.ObjectPlainView, ID: uint64(len(m) + 1), Name: s.Name, Columns: columns, Text: s.Text()}
		fmt.Fprintf(out, "plain view %s (%s) uses %v replace=%v\n", s.Name, explain.Fields(columns), uses, s.Replace)
	case *syntax.CreateView:
		p, uses, err := compile.PlanView(s, m)
		if err != nil {
			return err
		}
		m[s.Name] = &sql.Object{Kind: syntax.ObjectView, ID: uint64(len(m) + 1), Name: s.Name, Columns: p.Output, Key: p.Key, Plan: p, Text: s.Text()}
		if s.StartNow {
			m[s.Name].From = 1000
		}
		fmt.Fprintf(out, "view %s uses %v if_not_exists=%v final=%v now=%v\n", s.Name, uses, s.IfNotExists, s.EmitFinal, s.StartNow)
		if s.Replace || s.History != 0 {
			fmt.Fprintf(out, "replace=%v history=%d\n", s.Replace, s.History)
		}
		return m.explain(out, p)
	case *syntax.Select:
		p, err := compile.PlanSelect(s, m)
		if err != nil {
			return err
		}
		return m.explain(out, p)
	case *syntax.Update, *syntax.Delete, *syntax.Truncate, *syntax.Insert:
		ch, err := dml.PlanChange(s, m)
		if err != nil {
			return err
		}
		into := map[dml.ChangeKind]string{dml.ChangeInsert: "into "}[ch.Kind]
		fmt.Fprintf(out, "%s %s%s\n", syntax.LowerASCII(string(ch.Kind)), into, ch.Table.Name)
		if ch.Conflict != nil {
			fmt.Fprintf(out, "conflict %s\n", explain.Fields(ch.Conflict.Exprs.Output))
		}
		if err := m.explain(out, ch.Plan); err != nil || ch.Returned == nil {
			return err
		}
		fmt.Fprintf(out, "returns %s\n", explain.Fields(ch.Returned))
	case *syntax.ExplainStatement:
		p, err := compile.PlanExplain(s, m)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "explain")
		if s.Analyze {
			out.WriteString(" analyze")
		}
		fmt.Fprintf(out, "\n")
		return m.explain(out, p)
	case *syntax.Drop:
		fmt.Fprintf(out, "drop %s %s if_exists=%v cascade=%v\n", s.Kind, strings.Join(s.Names, ", "), s.IfExists, s.Cascade)
	case *syntax.Rename:
		fmt.Fprintf(out, "rename %s %s to %s if_exists=%v\n", s.Kind, s.Name, s.To, s.IfExists)
	case *syntax.RenameConstraint:
		fmt.Fprintf(out, "rename constraint %s of %s to %s if_exists=%v\n", s.Name, s.Table, s.To, s.IfExists)
	case *syntax.CreateTableAs:
		def, fill, err := define.PlanTableAs(s, m)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "table as %s key=%v no_data=%v: %s\n", s.Name, def.PrimaryKey, s.NoData, fill)
	case *syntax.AlterColumns:
		s, keys, err := define.SplitKeys(s, s.Name, m)
		if err != nil {
			return err
		}
		_, changes, err := define.PlanAlter(s, m)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "alter %s %s if_exists=%v\n", s.Kind, s.Name, s.IfExists)
		if len(keys.Drop)+len(keys.Validate) > 0 {
			fmt.Fprintf(out, "drop %q cascade=%v validate %q\n", keys.Drop, keys.Cascade, keys.Validate)
		}
		if keys.Declared != "" {
			fmt.Fprintf(out, "the key is called %s\n", keys.Declared)
		}
		if uniques, references := keys.Counts(); keys.Adds() {
			fmt.Fprintf(out, "add %d UNIQUE, %d foreign keys\n", uniques, references)
		}
		for _, ch := range changes {
			b, _ := json.Marshal(ch)
			fmt.Fprintf(out, "%s\n", b)
		}
	case *syntax.CreateAlert:
		p, uses, err := compile.PlanAlert(s, m)
		if err != nil {
			return err
		}
		m[s.Name] = &sql.Object{Kind: syntax.ObjectAlert, ID: uint64(len(m) + 1), Name: s.Name, Columns: p.Output, Key: p.Key, Plan: p, Text: s.Text(), Alert: &s.AlertSettings}
		fmt.Fprintf(out, "alert %s uses %v if_not_exists=%v replace=%v labels=%q for=%d keep=%d %+v\n", s.Name, uses, s.IfNotExists, s.Replace, s.Labels, s.For, s.Keep, s.AlertSettings)
		return m.explain(out, p)
	case *syntax.AlterAlert:
		o, err := m.alert(s.Src, s.Name)
		if err != nil {
			return err
		}
		next, err := ddl.AlterAlertSettings(s, *o.Alert, o.Columns)
		if err != nil {
			return err
		}
		o.Alert = &next
		text, err := deparse.Definition(o)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s\n", text)
	case *syntax.CreateSecret:
		fmt.Fprintf(out, "if_not_exists=%v replace=%v %s\n", s.IfNotExists, s.Replace, syntax.SecretDefinition(s.Name, s.File, s.Env))
	case *syntax.CreateConnection:
		k := s.Connector
		fmt.Fprintf(out, "if_not_exists=%v replace=%v %s\n", s.IfNotExists, s.Replace, syntax.ConnectionDefinition(s.Name, k.Type, k.Options, k.Secrets))
	case *syntax.CreateSink:
		o, err := compile.PlanSink(s, m)
		if err != nil {
			return err
		}
		k := s.Connector
		by := &syntax.Connected{Type: k.Type, Connection: k.Connection, Options: k.Options, Secrets: k.Secrets}
		fmt.Fprintf(out, "if_not_exists=%v %s\n", s.IfNotExists, syntax.SinkDefinition(s.Name, o.Query, o.Name, by))
		if o.Plan != nil {
			return m.explain(out, o.Plan)
		}
	case *syntax.AlterConnector:
		fmt.Fprintf(out, "%s %s if_exists=%v paused=%v start=%q\n", s.Kind, s.Name, s.IfExists, s.Paused, s.Start)
	case *syntax.Verify:
		fmt.Fprintf(out, "verify %s %s\n", s.Kind, s.Name)
	case *syntax.Resync:
		fmt.Fprintf(out, "resync %s %s if_exists=%v\n", s.Kind, s.Name, s.IfExists)
	case *syntax.CreateReceiver:
		fmt.Fprintf(out, "receiver if_not_exists=%v replace=%v %s %v %v\n%s\n", s.IfNotExists, s.Replace, s.Type, s.URLs, s.Options, syntax.ReceiverDefinition(s.Name, s.Type, s.URLs, s.Options))
	case *syntax.Silence:
		o, err := m.alert(s.Src, s.Alert)
		if err != nil {
			return err
		}
		if _, err := define.CheckSilence(s, o.Columns); err != nil {
			return err
		}
		e, err := define.SilenceCondition(s.Condition, o.Columns)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "silence %s where %q for=%d comment=%q (condition=%v)\n", s.Alert, s.Condition, s.For, s.Comment, e != nil)
	case *syntax.Show:
		fmt.Fprintf(out, "show %s\n", s.What)
	case *syntax.Describe:
		fmt.Fprintf(out, "describe %s\n", strings.TrimSpace(string(s.Kind)+" "+s.Name))
	case *syntax.Subscribe:
		fmt.Fprintf(out, "subscribe %s after %d", s.View, s.AfterTick)
		if s.AsOf > 0 {
			fmt.Fprintf(out, " as of %d", s.AsOf)
		}
		fmt.Fprintln(out)
	case *syntax.CreateIndex:
		s, made, err := define.IndexExpressions(s, m)
		if err != nil {
			return err
		}
		for _, c := range made {
			of := *m[s.On]
			typ, _ := record.ParseType(c.Type)
			of.Columns, of.Stream = append(slices.Clone(of.Columns), record.Field{Name: c.Name, Type: typ}), proto.CloneOf(of.Stream)
			of.Stream.Columns = append(of.Stream.Columns, c)
			m[s.On] = &of
			fmt.Fprintf(out, "computed %s %s: %s\n", c.Name, c.Type, c.Generated)
		}
		o, err := define.IndexedObject(s, m)
		if err != nil {
			return err
		}
		ix := tree.Index{ID: uint64(100 + len(o.Indexes)), Name: s.Name}
		for _, name := range s.Columns {
			ix.Columns = append(ix.Columns, o.Columns.Index(name))
		}
		if s.Unique {
			if _, err := define.UniqueIndex(s, s.Name, o, m); err != nil {
				return err
			}
		}
		indexed := *o
		indexed.Indexes = append(slices.Clone(o.Indexes), ix)
		m[s.On] = &indexed
		fmt.Fprintf(out, "index %s on %s %q if_not_exists=%v\n", s.Name, s.On, s.Columns, s.IfNotExists)
	case *syntax.Set:
		fmt.Fprintf(out, "set %s = %q default=%v\n", s.Name, s.Value, s.Default)
	case *syntax.Transaction:
		fmt.Fprintf(out, "%s name=%q chain=%v modes=%+v\n", s.Action, s.Name, s.Chain, s.Modes)
	case *syntax.Copy:
		fmt.Fprintf(out, "copy from=%v %s %v %s delimiter=%q null=%q header=%v quote=%q escape=%q\n", s.From, s.Relation, s.Columns, s.Format, s.Delimiter, s.Null, s.Header, s.Quote, s.Escape)
		if s.Query != nil {
			return m.statement(out, s.Query)
		}
	case *syntax.DeclareCursor:
		fmt.Fprintf(out, "declare %s binary=%v hold=%v\n", s.Name, s.Binary, s.Hold)
		return m.statement(out, s.Query)
	case *syntax.Fetch:
		fmt.Fprintf(out, "fetch %d of %s from=%d move=%v\n", s.Count, s.Cursor, s.From, s.Move)
	case *syntax.CloseCursor:
		fmt.Fprintf(out, "close %q\n", s.Name)
	case *syntax.PrepareStatement:
		fmt.Fprintf(out, "prepare %s %q\n", s.Name, s.Types)
		return m.statement(out, s.Inner)
	case *syntax.ExecutePrepared:
		fmt.Fprintf(out, "execute %s %+v\n", s.Name, s.Args)
	case *syntax.Deallocate:
		fmt.Fprintf(out, "deallocate %q\n", s.Name)
	case *syntax.Discard:
		fmt.Fprintf(out, "discard %s\n", s.What)
	case *syntax.CreateDashboard, *syntax.AlterDashboard, *syntax.ChangePolicy, *syntax.SetProtection, *syntax.ChangeProvider:
		fmt.Fprintf(out, "%T\n", s)
	case *syntax.ChangeResourceGroup, *syntax.ControlView, *syntax.VacuumFull, *syntax.CancelStatement, *syntax.CancelJob, *syntax.TestReceiver, *syntax.ResetOffsets, *syntax.AlterReplacement, *syntax.AlterPartitions,
		*syntax.Listen, *syntax.Unlisten, *syntax.Notify, *syntax.LockTable, *syntax.CreateSchema, *syntax.DropSchema, *syntax.RenameSchema, *syntax.CreateRole, *syntax.AlterRole, *syntax.DropRole, *syntax.GrantRoles, *syntax.Grant, *syntax.ChangeOwner, *syntax.Comment, *syntax.CreateEnum, *syntax.AlterEnum, *syntax.CreateDomain, *syntax.ReassignOwned, *syntax.DropOwned, *syntax.CreateToken:
		said := ""
		if base := reflect.ValueOf(s).Elem().FieldByName("Base"); base.IsValid() {
			base.SetZero() // what it says, without where it stands
		} else {
			said = " " + s.Text() // which hides what is secret
		}
		b, err := json.Marshal(s)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%T %s%s\n", s, unset.ReplaceAllString(string(b), ""), said)
	case *syntax.CreateSequence:
		q, err := define.SequenceOf(s.Src, &s.SequenceOptions, nil)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "sequence %s %+v owned by %q.%q if_not_exists=%v\n", s.Name, q, s.OwnedBy.Relation, s.OwnedBy.Column, s.IfNotExists)
	case *syntax.AlterSequence:
		was := &define.Sequence{Type: "integer", Start: 1, Increment: 1, Min: 1, Max: math.MaxInt32}
		q, err := define.SequenceOf(s.Src, &s.SequenceOptions, was)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "alter sequence %s %+v restart=%v free=%v if_exists=%v\n", s.Name, q, s.Restart, s.Free, s.IfExists)
	case *syntax.SetConstraints:
		fmt.Fprintf(out, "set constraints %v deferred=%v\n", s.Names, s.Deferred)
	case *syntax.DoBlock:
		fmt.Fprintf(out, "do %T, forgiven %v\n", s.Body, s.Forgiven)
	case *syntax.Provided:
		fmt.Fprintf(out, "%s %v\n", s.Tag, s.Notices)
	default:
		return fmt.Errorf("no case for %T", s)
	}
	return nil
}

// printKeys writes constraints as SQL has them.
func printKeys(k *define.DeclaredKeys, out *strings.Builder, o *sql.Object) {
	for _, u := range k.Uniques {
		fmt.Fprintf(out, "  %s %s\n", u.Name, deparse.UniqueText(o, &u))
	}
	for _, r := range k.References {
		fmt.Fprintf(out, "  %s %s\n", r.Name, deparse.ReferenceText(o, &r))
	}
}

func (m memory) explain(out *strings.Builder, p *plan.Plan) error {
	if err := check(p); err != nil {
		return err
	}
	for _, l := range explain.Plan(p) {
		fmt.Fprintln(out, l)
	}
	return nil
}

// unset are fields of a statement in JSON that say nothing.
var unset = regexp.MustCompile(`"\w+":(null|false|""|0),?`)

// TestStatements runs testdata: after "run" all is one text, after "errors" each line is one.
// go test ./sql -rewrite writes what comes out.
func TestStatements(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		m := memory{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "run":
				out, err := m.run(d.Input)
				if err != nil {
					return describe(err)
				}
				return out
			case "errors":
				var out strings.Builder
				for line := range strings.SplitSeq(d.Input, "\n") {
					got, err := m.run(line)
					if err != nil {
						got = describe(err)
					}
					fmt.Fprintf(&out, "%s\n    %s", line, strings.ReplaceAll(strings.TrimSpace(got), "\n", "\n    ")+"\n")
				}
				return out.String()
			}
			d.Fatalf(t, "unknown command %q", d.Cmd)
			return ""
		})
	})
}

func describe(err error) string {
	var e *fault.Error
	if !errors.As(err, &e) {
		return "NOT A FAULT: " + err.Error() + "\n"
	}
	return fmt.Sprintf("%s %s: %s\n", e.GetSQLState(), e.Kind, e.Error())
}
