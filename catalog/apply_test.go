package catalog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// TestApply runs the steps of testdata/apply: each line is a command, its output what the applier did. Rewrite with
// go test ./catalog -run TestApply -rewrite.
func TestApply(t *testing.T) {
	datadriven.Walk(t, "testdata/apply", func(t *testing.T, path string) {
		st, index := EmptyState(), uint64(1)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "show" {
				return showState(st)
			}
			if d.Cmd == "comments" {
				return showComments(st)
			}
			index++
			if d.Cmd == "voters" {
				st = SetVoters(st, index, listArg(d, "ids"))
				return showMembers(st)
			}
			before := proto.CloneOf(st)
			cmd := testCommand(t, d)
			next, res, err := Apply(st, index, cmd)
			if !proto.Equal(st, before) {
				t.Fatalf("%s: the published state was changed", d.Pos)
			}
			again, _, _ := Apply(st, index, cmd)
			if !proto.Equal(next, again) {
				t.Fatalf("%s: applied twice, two results", d.Pos)
			}
			if err != nil && next != st {
				t.Fatalf("%s: a refused command changed the state", d.Pos)
			}
			b, encErr := EncodeState(next)
			back, decErr := DecodeState(b)
			if encErr != nil || decErr != nil || !proto.Equal(back, next) {
				t.Fatalf("%s: the state doesn't survive a snapshot: %v, %v", d.Pos, encErr, decErr)
			}
			st = next
			return showResult(res, err, next, before)
		})
	})
}

// TestEditedStream holds that an edited definition has all that there was.
func TestEditedStream(t *testing.T) {
	def := &internalv1.StreamDef{
		Stream: &streamv1.Stream{Name: "s"}, CreatedTick: 1, Sql: "x", NextNumber: 2, Internal: true, Configs: map[string]string{"a": "b"}, Connector: &internalv1.Connector{Type: "pg"},
		Comments: map[string]string{"": "c"}, NumbersSet: 3, Uniques: []*internalv1.UniqueDef{{Id: 1}}, References: []*internalv1.ForeignKeyDef{{Id: 2}}, Temporary: &internalv1.Session{Node: "n"},
		ConstraintComments: map[string]string{"": "k"}, KeyName: "p", ChangelogOf: 4, Widening: &internalv1.TableWidening{},
		LaterFunctions: []*internalv1.LaterFunction{{Function: 5}}, VacuumTick: 6, JsonbColumns: []uint32{1}, UncorrectedColumns: []uint32{2}, Unmigrated: true, MaxAheadSince: 7, Renames: 8, FormerNames: []string{"f"}, TruncatedTick: 9, ForQueue: true,
		Truncated: &internalv1.TruncatedRecords{Records: 10},
	}
	fields := def.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if !def.ProtoReflect().Has(fields.Get(i)) {
			t.Errorf("the test has no %s", fields.Get(i).Name())
		}
	}
	if got := editStream(def); !proto.Equal(got, def) {
		t.Errorf("%v was %v", got, def)
	}
}

func showComments(st *internalv1.ClusterState) string {
	var out strings.Builder
	show := func(name string, comments map[string]string) {
		for _, column := range slices.Sorted(maps.Keys(comments)) {
			fmt.Fprintf(&out, "%s.%s: %s\n", name, column, comments[column])
		}
	}
	for _, s := range st.Streams {
		show(s.Stream.Name, s.Comments)
	}
	for _, v := range st.Views {
		show(v.Name, v.Comments)
	}
	for _, v := range st.PlainViews {
		show(v.Name, v.Comments)
	}
	return out.String()
}

func arg(d *datadriven.TestData, key string) string {
	if l := listArg(d, key); len(l) > 0 {
		return l[0]
	}
	return ""
}

func listArg(d *datadriven.TestData, key string) []string {
	for _, a := range d.CmdArgs {
		if a.Key == key {
			return a.Vals
		}
	}
	return nil
}

func numArg(d *datadriven.TestData, key string) (n uint64) {
	if s := arg(d, key); s != "" {
		if _, err := fmt.Sscan(s, &n); err != nil {
			panic(err)
		}
	}
	return n
}

// configsArg takes configs=(name,value,...).
func configsArg(d *datadriven.TestData) map[string]string {
	var out map[string]string
	for pair := range slices.Chunk(listArg(d, "configs"), 2) {
		if out == nil {
			out = map[string]string{}
		}
		out[pair[0]] = pair[1]
	}
	return out
}

func secretsArg(d *datadriven.TestData) map[string]string {
	if !d.HasArg("secret") {
		return nil
	}
	return map[string]string{"password": arg(d, "secret")}
}

func connectorArg(d *datadriven.TestData) *internalv1.Connector {
	if !d.HasArg("connector") {
		return nil
	}
	return &internalv1.Connector{Type: arg(d, "connector"), Connection: arg(d, "connection"), Secrets: secretsArg(d)}
}

func showConnector(c *internalv1.Connector) string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf(" connector=%s connection=%s secrets=%v options=%v paused=%v round=%d start=%s", c.Type, c.Connection, c.Secrets, c.Options, c.Paused, c.Round, c.Start)
}

func memberArg(d *datadriven.TestData) *internalv1.Member {
	m := &internalv1.Member{Id: arg(d, "id"), Name: arg(d, "name"), Zone: arg(d, "zone"), Grpc: arg(d, "grpc"), Weight: 1}
	if m.Name == "" {
		m.Name = m.Id
	}
	if m.Grpc == "" {
		m.Grpc = m.Id + ":1"
	}
	return m
}

func memberStateOf(word string) internalv1.MemberState {
	for s := range internalv1.MemberState_name {
		if StateName(internalv1.MemberState(s)) == word {
			return internalv1.MemberState(s)
		}
	}
	return internalv1.MemberState_MEMBER_STATE_UNSPECIFIED
}

func testCommand(t *testing.T, d *datadriven.TestData) *internalv1.Command {
	cmd := &internalv1.Command{Version: CurrentVersion, Tick: numArg(d, "tick"), TimeUs: numArg(d, "time")}
	switch d.Cmd {
	case "bootstrap":
		cmd.Op = &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
			ClusterId: arg(d, "cluster"), PartitionCount: uint32(numArg(d, "partitions")), Replicas: uint32(numArg(d, "replicas")), Member: memberArg(d),
		}}
	case "register":
		cmd.Op = &internalv1.Command_RegisterMember{RegisterMember: &internalv1.RegisterMember{ClusterId: arg(d, "cluster"), Member: memberArg(d)}}
	case "set-state":
		s := &internalv1.SetMemberState{Id: arg(d, "id"), State: memberStateOf(arg(d, "to"))}
		for _, f := range listArg(d, "from") {
			s.From = append(s.From, memberStateOf(f))
		}
		cmd.Op = &internalv1.Command_SetMemberState{SetMemberState: s}
	case "remove":
		cmd.Op = &internalv1.Command_RemoveMember{RemoveMember: &internalv1.RemoveMember{Id: arg(d, "id"), Force: d.HasArg("force")}}
	case "create-stream":
		def := &internalv1.StreamDef{Stream: &streamv1.Stream{Name: arg(d, "name"), Format: arg(d, "format"), Log: numArg(d, "log")}, Configs: configsArg(d), Connector: connectorArg(d)}
		if d.HasArg("partitions") {
			def.Stream.Topic = &millracev1.Topic{Partitions: uint32(numArg(d, "partitions"))}
		}
		cmd.Op = &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: def, IfNotExists: d.HasArg("if-not-exists")}}
	case "alter-topic":
		cmd.Op = &internalv1.Command_AlterTopic{AlterTopic: &internalv1.AlterTopic{
			Name: arg(d, "name"), Partitions: uint32(numArg(d, "partitions")), Set: configsArg(d), Unset: listArg(d, "unset")}}
	case "keep-changes":
		cmd.Op = &internalv1.Command_KeepChanges{KeepChanges: &internalv1.KeepChanges{View: uint64(numArg(d, "view")), Drop: d.HasArg("drop")}}
	case "register-broker":
		cmd.Op = &internalv1.Command_RegisterBroker{RegisterBroker: &internalv1.RegisterBroker{Id: arg(d, "id"), Kafka: arg(d, "kafka")}}
	case "set-kafka-entities":
		set := &internalv1.SetKafkaEntities{}
		for _, pair := range listArg(d, "set") {
			key, value, _ := strings.Cut(pair, ":")
			set.Entities = append(set.Entities, &internalv1.KafkaEntity{Key: key, Value: []byte(value)})
		}
		cmd.Op = &internalv1.Command_SetKafkaEntities{SetKafkaEntities: set}
	case "take-producer-ids":
		cmd.Op = &internalv1.Command_TakeProducerIds{TakeProducerIds: &internalv1.TakeProducerIds{Count: uint32(numArg(d, "count"))}}
	case "create-table":
		log := &internalv1.StreamDef{Stream: &streamv1.Stream{Name: arg(d, "name"), PrimaryKey: listArg(d, "key")}, Connector: connectorArg(d), KeyName: arg(d, "key-name")}
		for _, c := range listArg(d, "columns") {
			log.Stream.Columns = append(log.Stream.Columns, &millracev1.Column{Name: c, Type: "bigint"})
		}
		if d.HasArg("default") {
			log.Stream.Columns[0].Default = arg(d, "default") + "()"
		}
		for _, c := range listArg(d, "checks") {
			log.Stream.Checks = append(log.Stream.Checks, &millracev1.Check{Name: c, Expression: "true"})
		}
		cmd.Op = &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{Log: log, IfNotExists: d.HasArg("if-not-exists")}}
	case "constraints":
		c := &internalv1.ChangeConstraints{Log: numArg(d, "log"), Drop: listArg(d, "drop"), Rename: arg(d, "rename"), To: arg(d, "to")}
		if d.HasArg("unique") {
			c.AddUniques = []*internalv1.UniqueDef{{Name: arg(d, "unique"), Columns: listArg(d, "columns"), Primary: d.HasArg("primary")}}
			if d.HasArg("where") {
				c.AddUniques[0].Where = &millracev1.Check{Columns: listArg(d, "where")}
			}
		}
		cmd.Op = &internalv1.Command_ChangeConstraints{ChangeConstraints: c}
	case "locks":
		l := &internalv1.AdvisoryLock{Key: int64(numArg(d, "key")), Shared: d.HasArg("shared"), Pair: d.HasArg("pair"), Session: &internalv1.Session{Node: "a", Incarnation: "x", Number: numArg(d, "session")}}
		c := &internalv1.ChangeLocks{Take: l}
		switch {
		case d.HasArg("free"):
			c = &internalv1.ChangeLocks{Free: []*internalv1.AdvisoryLock{l}}
		case d.HasArg("ended"):
			c = &internalv1.ChangeLocks{Ended: []*internalv1.Session{l.Session}}
		}
		cmd.Op = &internalv1.Command_ChangeLocks{ChangeLocks: c}
	case "create-view":
		v := &internalv1.ViewDef{Name: arg(d, "name")}
		for _, c := range listArg(d, "columns") {
			v.Columns = append(v.Columns, &millracev1.Column{Name: c, Type: "bigint"})
		}
		for _, s := range listArg(d, "on") {
			var id uint64
			if _, err := fmt.Sscan(s, &id); err != nil {
				t.Fatal(err)
			}
			v.DependsOn = append(v.DependsOn, id)
		}
		if d.HasArg("alert") {
			v.Plan = []byte(arg(d, "alert"))
			v.Alert = &internalv1.AlertDef{Notify: listArg(d, "notify"), BuiltIn: d.HasArg("built-in")}
		}
		c := &internalv1.CreateView{Def: v, IfNotExists: d.HasArg("if-not-exists"), Replace: d.HasArg("replace"), FirstId: numArg(d, "first")}
		for _, s := range listArg(d, "rebuilds") { // old:input
			r := &internalv1.RebuiltView{DependsOn: make([]uint64, 1)}
			if _, err := fmt.Sscanf(s, "%d:%d", &r.Replaces, &r.DependsOn[0]); err != nil {
				t.Fatal(err)
			}
			c.Dependents = append(c.Dependents, r)
		}
		cmd.Op = &internalv1.Command_CreateView{CreateView: c}
	case "cancel-replacement":
		cmd.Op = &internalv1.Command_CancelReplacement{CancelReplacement: &internalv1.CancelReplacement{Name: arg(d, "name"), Kind: kindView}}
	case "record-swap":
		cmd.Op = &internalv1.Command_RecordSwap{RecordSwap: &internalv1.RecordSwap{Index: numArg(d, "index"), LastTick: numArg(d, "last"), FirstTick: numArg(d, "first")}}
	case "create-plain-view":
		v := &internalv1.PlainViewDef{Name: arg(d, "name")}
		for _, c := range listArg(d, "columns") {
			v.Columns = append(v.Columns, &millracev1.Column{Name: c, Type: "bigint"})
		}
		for _, s := range listArg(d, "on") {
			var id uint64
			if _, err := fmt.Sscan(s, &id); err != nil {
				t.Fatal(err)
			}
			v.DependsOn = append(v.DependsOn, id)
		}
		cmd.Op = &internalv1.Command_CreatePlainView{CreatePlainView: &internalv1.CreatePlainView{Def: v, Replace: d.HasArg("replace")}}
	case "create-schema":
		cmd.Op = &internalv1.Command_CreateSchema{CreateSchema: &internalv1.CreateSchema{Def: &internalv1.SchemaDef{Name: arg(d, "name")}, IfNotExists: d.HasArg("if-not-exists")}}
	case "create-function": // signatures have parentheses, which arguments can't
		f := &internalv1.FunctionDef{Name: d.Input, Body: arg(d, "body")}
		for _, s := range listArg(d, "on") {
			id, err := strconv.ParseUint(s, 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			f.DependsOn = append(f.DependsOn, id)
		}
		cmd.Op = &internalv1.Command_CreateFunction{CreateFunction: &internalv1.CreateFunction{Def: f, Replace: d.HasArg("replace")}}
	case "drop-functions":
		cmd.Op = &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{Names: strings.Split(d.Input, "\n"), Kind: kindFunction, IfExists: d.HasArg("if-exists"), Cascade: d.HasArg("cascade")}}
	case "rename-function":
		from, to, _ := strings.Cut(d.Input, "\n")
		cmd.Op = &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{Name: from, To: to, Kind: kindFunction}}
	case "comment-function":
		cmd.Op = &internalv1.Command_CommentOn{CommentOn: &internalv1.CommentOn{Name: d.Input, Comment: arg(d, "is"), Kind: kindFunction}}
	case "drop-schema":
		cmd.Op = &internalv1.Command_DropSchema{DropSchema: &internalv1.DropSchema{Names: listArg(d, "names"), IfExists: d.HasArg("if-exists"), Cascade: d.HasArg("cascade")}}
	case "rename-schema":
		cmd.Op = &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{Name: arg(d, "name"), To: arg(d, "to"), Kind: kindSchema}}
	case "rename":
		r := &internalv1.RenameObject{Name: arg(d, "name"), To: arg(d, "to"), IfExists: d.HasArg("if-exists"), KeyName: arg(d, "key-name")}
		if d.HasArg("index") {
			r.Kind = internalv1.ObjectKind_OBJECT_KIND_INDEX
		}
		cmd.Op = &internalv1.Command_RenameObject{RenameObject: r}
	case "comment":
		cmd.Op = &internalv1.Command_CommentOn{CommentOn: &internalv1.CommentOn{Name: arg(d, "name"), Column: arg(d, "column"), Comment: arg(d, "is")}}
	case "alter":
		a := &internalv1.AlterColumns{Name: arg(d, "name"), IfExists: d.HasArg("if-exists")}
		for _, c := range listArg(d, "add") {
			a.Changes = append(a.Changes, &internalv1.ColumnChange{Column: c, Lenient: d.HasArg("lenient"), What: &internalv1.ColumnChange_Add{Add: &millracev1.Column{Name: c, Type: "bigint"}}})
		}
		for _, c := range listArg(d, "drop") {
			a.Changes = append(a.Changes, &internalv1.ColumnChange{Column: c, Lenient: d.HasArg("lenient"), What: &internalv1.ColumnChange_Drop{Drop: true}})
		}
		if d.HasArg("rename") {
			a.Changes = append(a.Changes, &internalv1.ColumnChange{Column: arg(d, "rename"), What: &internalv1.ColumnChange_Rename{Rename: arg(d, "to")}})
		}
		for _, id := range listArg(d, "unaffected") {
			n, err := strconv.ParseUint(id, 10, 64)
			if err != nil {
				t.Fatal(d.Pos, err)
			}
			a.Unaffected = append(a.Unaffected, &internalv1.ViewText{Object: n, Digest: DigestOf(arg(d, "text"))})
		}
		cmd.Op = &internalv1.Command_AlterColumns{AlterColumns: a}
	case "swap-view":
		cmd.Op = &internalv1.Command_SwapView{SwapView: &internalv1.SwapView{Id: numArg(d, "id")}}
	case "drop-replaced":
		cmd.Op = &internalv1.Command_DropReplaced{DropReplaced: &internalv1.DropReplaced{Id: numArg(d, "id")}}
	case "create-index":
		cmd.Op = &internalv1.Command_CreateIndex{CreateIndex: &internalv1.CreateIndex{
			On: arg(d, "on"), Object: numArg(d, "id"), Def: &internalv1.IndexDef{Name: arg(d, "name"), Columns: listArg(d, "columns")}, IfNotExists: d.HasArg("if-not-exists"),
		}}
	case "drop-index":
		cmd.Op = &internalv1.Command_DropIndex{DropIndex: &internalv1.DropIndex{Name: arg(d, "name"), IfExists: d.HasArg("if-exists")}}
	case "create-receiver":
		cmd.Op = &internalv1.Command_CreateReceiver{CreateReceiver: &internalv1.CreateReceiver{
			Def:         &internalv1.ReceiverDef{Name: arg(d, "name"), Type: "webhook", Urls: listArg(d, "urls"), Options: map[string]string{"secret": "x"}},
			IfNotExists: d.HasArg("if-not-exists"), Replace: d.HasArg("replace"),
		}}
	case "create-secret":
		cmd.Op = &internalv1.Command_CreateSecret{CreateSecret: &internalv1.CreateSecret{
			Def:         &internalv1.SecretDef{Name: arg(d, "name"), File: arg(d, "file"), Env: arg(d, "env")},
			IfNotExists: d.HasArg("if-not-exists"), Replace: d.HasArg("replace"),
		}}
	case "drop-secret":
		cmd.Op = &internalv1.Command_DropSecret{DropSecret: &internalv1.DropSecret{Name: arg(d, "name"), IfExists: d.HasArg("if-exists")}}
	case "create-connection":
		cmd.Op = &internalv1.Command_CreateConnection{CreateConnection: &internalv1.CreateConnection{
			Def:         &internalv1.ConnectionDef{Name: arg(d, "name"), Type: arg(d, "type"), Options: map[string]string{"url": "a"}, Secrets: secretsArg(d)},
			IfNotExists: d.HasArg("if-not-exists"), Replace: d.HasArg("replace"),
		}}
	case "drop-connection":
		cmd.Op = &internalv1.Command_DropConnection{DropConnection: &internalv1.DropConnection{Name: arg(d, "name"), IfExists: d.HasArg("if-exists")}}
	case "create-sink":
		cmd.Op = &internalv1.Command_CreateSink{CreateSink: &internalv1.CreateSink{
			Def: &internalv1.SinkDef{Name: arg(d, "name"), Reads: numArg(d, "on"), Connector: connectorArg(d)}, IfNotExists: d.HasArg("if-not-exists"),
		}}
	case "alter-connector":
		a := &internalv1.AlterConnector{Name: arg(d, "name"), IfExists: d.HasArg("if-exists"), Start: arg(d, "start"), Set: configsArg(d)}
		if d.HasArg("paused") {
			a.Paused = proto.Bool(arg(d, "paused") == "true")
		}
		cmd.Op = &internalv1.Command_AlterConnector{AlterConnector: a}
	case "drop-receiver":
		cmd.Op = &internalv1.Command_DropReceiver{DropReceiver: &internalv1.DropReceiver{Name: arg(d, "name"), IfExists: d.HasArg("if-exists"), Cascade: d.HasArg("cascade")}}
	case "alter-alert":
		a := &internalv1.AlterAlert{Name: arg(d, "name"), IfExists: d.HasArg("if-exists"), SetNotify: d.HasArg("notify"), Notify: listArg(d, "notify")}
		if d.HasArg("summary") {
			a.Summary = proto.String(arg(d, "summary"))
		}
		cmd.Op = &internalv1.Command_AlterAlert{AlterAlert: a}
	case "silence":
		cmd.Op = &internalv1.Command_CreateSilence{CreateSilence: &internalv1.CreateSilence{
			Def: &internalv1.SilenceDef{Alert: arg(d, "alert"), Condition: arg(d, "where")}, ForUs: int64(numArg(d, "for")),
		}}
	case "drop-silence":
		cmd.Op = &internalv1.Command_DropSilence{DropSilence: &internalv1.DropSilence{Id: numArg(d, "id"), IfExists: d.HasArg("if-exists")}}
	case "restart-view":
		cmd.Op = &internalv1.Command_RestartView{RestartView: &internalv1.RestartView{Id: numArg(d, "id"), CreatedTick: numArg(d, "created")}}
	case "drop":
		k := internalv1.ObjectKind(internalv1.ObjectKind_value["OBJECT_KIND_"+strings.ToUpper(arg(d, "kind"))])
		cmd.Op = &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
			Names: listArg(d, "names"), Kind: k, IfExists: d.HasArg("if-exists"), Cascade: d.HasArg("cascade"),
		}}
	case "set":
		cmd.Op = &internalv1.Command_SetPartition{SetPartition: &internalv1.SetPartition{Changes: partitionChanges(d)}}
	case "force":
		ch := partitionChanges(d)[0]
		cmd.Op = &internalv1.Command_ForcePartition{ForcePartition: &internalv1.ForcePartition{Config: ch.Config, ExpectedEpoch: ch.ExpectedEpoch}}
	case "reserve":
		cmd.Op = &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: numArg(d, "ceiling")}}
	default:
		t.Fatalf("%s: unknown step %s", d.Pos, d.Cmd)
	}
	return cmd
}

// partitionChanges takes one change from the line's arguments, or one for each line of input.
func partitionChanges(d *datadriven.TestData) []*internalv1.PartitionChange {
	lines := []datadriven.TestData{*d}
	if d.Input != "" {
		lines = nil
		for _, l := range strings.Split(d.Input, "\n") {
			_, args, err := datadriven.ParseLine("set " + l)
			if err != nil {
				panic(err)
			}
			lines = append(lines, datadriven.TestData{CmdArgs: args})
		}
	}
	var out []*internalv1.PartitionChange
	for _, l := range lines {
		out = append(out, &internalv1.PartitionChange{
			Config: &internalv1.PartitionConfig{
				Id: uint32(numArg(&l, "p")), Primary: arg(&l, "primary"), Replicas: listArg(&l, "replicas"), InSync: listArg(&l, "in-sync"), HandoverTo: arg(&l, "handover"),
			},
			ExpectedEpoch: numArg(&l, "epoch"), Failover: l.HasArg("failover"),
		})
	}
	return out
}

func showResult(res *internalv1.CommandResult, err error, next, before *internalv1.ClusterState) string {
	if err != nil {
		var f *fault.Error
		if !errors.As(err, &f) {
			return "not a fault: " + err.Error()
		}
		return fmt.Sprintf("refused: %v %s %s: %v\n", f.Kind, f.GetReason(), f.GetSQLState(), err)
	}
	var b strings.Builder
	switch {
	case proto.Equal(next, before):
		b.WriteString("ok, nothing changed")
	case next.Index == before.Index:
		b.WriteString("ok, for the leader only")
	default:
		fmt.Fprintf(&b, "ok at %d", res.Index)
	}
	if res.ObjectId != 0 {
		fmt.Fprintf(&b, " object=%d", res.ObjectId)
	}
	if res.Notice != "" {
		fmt.Fprintf(&b, " notice=%q", res.Notice)
	}
	if len(res.Dropped) > 0 {
		fmt.Fprintf(&b, " dropped=%v", res.Dropped)
	}
	if res.Member != nil {
		fmt.Fprintf(&b, " member=%s", showMember(res.Member))
	}
	if res.FirstNumber != 0 {
		fmt.Fprintf(&b, " first=%d", res.FirstNumber)
	}
	b.WriteString("\n")
	for _, p := range res.Partitions {
		b.WriteString("  " + showPartition(p) + "\n")
	}
	for _, r := range res.Refused {
		fmt.Fprintf(&b, "  refused %d (epoch %d): %s: %s\n", r.Partition, r.Epoch, r.Reason, r.Message)
	}
	return b.String()
}

func showMember(m *internalv1.Member) string {
	s := fmt.Sprintf("%s/%s %s %s", m.Id, m.Name, m.Grpc, StateName(m.State))
	if m.Voter {
		s += " voter"
	}
	if m.Broker != 0 {
		s += fmt.Sprintf(" broker %d at %s", m.Broker, m.Kafka)
	}
	return s
}

func showMembers(st *internalv1.ClusterState) string {
	var b strings.Builder
	for _, m := range st.Members {
		b.WriteString("member " + showMember(m) + "\n")
	}
	return b.String()
}

func showPartition(p *internalv1.PartitionConfig) string {
	s := fmt.Sprintf("partition %d epoch=%d@%d primary=%s replicas=%v in-sync=%v", p.Id, p.Epoch, p.EpochIndex, p.Primary, p.Replicas, p.InSync)
	if p.HandoverTo != "" {
		s += " handover=" + p.HandoverTo
	}
	if p.ForcedEpoch != 0 {
		s += fmt.Sprint(" forced=", p.ForcedEpoch)
	}
	return s
}

func showReads(reads []*internalv1.Former) (out string) {
	for _, f := range reads {
		out += fmt.Sprintf(" %q=%d/%d", f.Name, f.Object, f.Columns)
	}
	return out
}

func showState(st *internalv1.ClusterState) string {
	var b strings.Builder
	fmt.Fprintf(&b, "cluster %q index=%d replicas=%d ceiling=%d next=%d\n", st.ClusterId, st.Index, st.Replicas, st.TickCeiling, st.NextObjectId)
	for _, e := range st.KafkaEntities {
		fmt.Fprintf(&b, "entity %s=%s\n", e.Key, e.Value)
	}
	b.WriteString(showMembers(st))
	for _, p := range st.Partitions {
		b.WriteString(showPartition(p) + "\n")
	}
	for _, s := range st.Streams {
		fmt.Fprintf(&b, "stream %d %q tick=%d", s.Stream.Id, s.Stream.Name, s.CreatedTick)
		if t := s.Stream.Topic; t != nil {
			fmt.Fprintf(&b, " partitions=%d/%d shift=%d lanes=%v", t.Partitions, t.ClusterPartitions, t.Shift, t.Lanes)
		}
		if isLane(s) {
			fmt.Fprintf(&b, " lane %d of %d", s.Stream.Topic.Lane, s.Stream.Topic.LaneOf)
		}
		if s.Stream.Log != 0 {
			fmt.Fprintf(&b, " reads %d", s.Stream.Log)
		}
		if len(s.Configs) > 0 {
			fmt.Fprintf(&b, " %v retention=%dus,%d", s.Configs, s.Stream.RetentionUs, s.Stream.RetentionBytes)
		}
		if s.KeyName != "" {
			fmt.Fprintf(&b, " key-name=%s", s.KeyName)
		}
		for _, c := range s.Stream.Checks {
			fmt.Fprintf(&b, " check=%s", c.Name)
		}
		for _, u := range s.Uniques {
			fmt.Fprintf(&b, " unique %d %s%v", u.Id, u.Name, u.Columns)
			if u.Primary {
				b.WriteString(" primary")
			}
			if u.Where != nil {
				fmt.Fprintf(&b, " where %v", u.Where.Columns)
			}
		}
		b.WriteString(showConnector(s.Connector) + "\n")
	}
	for _, l := range st.Locks {
		fmt.Fprintf(&b, "lock %d of session %d", l.Key, l.Session.Number)
		if l.Pair {
			b.WriteString(" pair")
		}
		if l.Shared {
			b.WriteString(" shared")
		}
		b.WriteString("\n")
	}
	for _, v := range st.Views {
		fmt.Fprintf(&b, "view %d %q on=%v tick=%d", v.Id, v.Name, v.DependsOn, v.CreatedTick)
		if v.Replaces != 0 || v.SwapIndex != 0 {
			fmt.Fprintf(&b, " replaces=%d replaced-by=%d swap=%d", v.Replaces, v.ReplacedBy, v.SwapIndex)
		}
		for _, ix := range v.Indexes {
			fmt.Fprintf(&b, " index %d %s%v", ix.Id, ix.Name, ix.Columns)
		}
		if v.Alert != nil {
			fmt.Fprintf(&b, " alert %q notify=%v summary=%q", v.Plan, v.Alert.Notify, v.Alert.Summary)
		}
		b.WriteString(showReads(v.Reads) + "\n")
	}
	for _, x := range st.Secrets {
		fmt.Fprintf(&b, "secret %d %s file=%s env=%s\n", x.Id, x.Name, x.File, x.Env)
	}
	for _, x := range st.Connections {
		fmt.Fprintf(&b, "connection %d %s type=%s secrets=%v\n", x.Id, x.Name, x.Type, x.Secrets)
	}
	for _, x := range st.Sinks {
		fmt.Fprintf(&b, "sink %d %s on=%d tick=%d%s\n", x.Id, x.Name, x.Reads, x.CreatedTick, showConnector(x.Connector))
	}
	for _, r := range st.Receivers {
		fmt.Fprintf(&b, "receiver %d %q %v\n", r.Id, r.Name, r.Urls)
	}
	for _, s := range st.Silences {
		fmt.Fprintf(&b, "silence %d of %q where %q from %d until %d\n", s.Id, s.Alert, s.Condition, s.FromUs, s.UntilUs)
	}
	for _, v := range st.PlainViews {
		fmt.Fprintf(&b, "plain view %d %q on=%v%s\n", v.Id, v.Name, v.DependsOn, showReads(v.Reads))
	}
	for _, f := range st.Functions {
		fmt.Fprintf(&b, "function %d %s body=%s on=%v comment=%q\n", f.Id, f.Name, f.Body, f.DependsOn, f.Comment)
	}
	return b.String()
}

func FuzzDecodeCommand(f *testing.F) {
	for _, cmd := range []*internalv1.Command{
		{Version: 1, Op: &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: 7}}},
		{Version: 1, Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{ClusterId: "c", PartitionCount: 2, Replicas: 1, Member: &internalv1.Member{Id: "a", Name: "a", Grpc: "a:1"}}}},
		{Version: 1, Op: &internalv1.Command_SetPartition{SetPartition: &internalv1.SetPartition{Changes: []*internalv1.PartitionChange{{Config: &internalv1.PartitionConfig{Id: 1, Primary: "a", Replicas: []string{"a"}, InSync: []string{"a"}}, ExpectedEpoch: 1}}}}},
		createStreamCommand("s"), {Version: 9},
	} {
		b, err := proto.Marshal(cmd)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	base := EmptyState()
	for i, cmd := range []*internalv1.Command{
		{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{ClusterId: "c", PartitionCount: 2, Replicas: 2, Member: &internalv1.Member{Id: "a", Name: "a", Grpc: "a:1"}}}},
		{Op: &internalv1.Command_RegisterMember{RegisterMember: &internalv1.RegisterMember{Member: &internalv1.Member{Id: "b", Name: "b", Grpc: "b:1"}}}},
		createStreamCommand("s"),
	} {
		var err error
		if base, _, err = Apply(base, uint64(i+2), cmd); err != nil {
			f.Fatal(err)
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		cmd, err := DecodeCommand(b)
		if err != nil {
			return
		}
		for _, st := range []*internalv1.ClusterState{EmptyState(), base} {
			before := proto.CloneOf(st)
			next, _, _ := Apply(st, 99, cmd)
			if !proto.Equal(st, before) {
				t.Fatal("the published state was changed")
			}
			checkInvariants(t, next)
		}
	})
}

// checkInvariants holds for every state that the applier makes.
func checkInvariants(t *testing.T, st *internalv1.ClusterState) {
	t.Helper()
	b, err := EncodeState(st)
	if err != nil {
		return // a name that isn't UTF-8 in a field that no rule covers can't be stored, and never reached the log
	}
	if _, err := DecodeState(b); err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, o := range objects(st) {
		if names[o.name] || o.id == 0 || o.id >= st.NextObjectId {
			t.Fatalf("object %+v of %d", o, st.NextObjectId)
		}
		names[o.name] = true
	}
	for _, p := range st.Partitions {
		if err := checkShape(st.Members, p); err != nil {
			t.Fatal(err)
		}
	}
}

func FuzzDecodeState(f *testing.F) {
	st, _, err := Apply(EmptyState(), 2, &internalv1.Command{Op: &internalv1.Command_Bootstrap{Bootstrap: &internalv1.Bootstrap{
		ClusterId: "c", PartitionCount: 2, Replicas: 2, Member: &internalv1.Member{Id: "a", Name: "a", Grpc: "a:1"},
	}}})
	if err != nil {
		f.Fatal(err)
	}
	b, err := EncodeState(st)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if st, err := DecodeState(b); err == nil {
			// What decodes is fit to be worked on.
			_, _, _ = Apply(st, st.Index+1, createStreamCommand("x"))
			_, _, _ = Apply(st, st.Index+1, &internalv1.Command{Op: &internalv1.Command_RemoveMember{RemoveMember: &internalv1.RemoveMember{Id: "a"}}})
			SetVoters(st, st.Index+1, []string{"a"})
		}
	})
}

func createStreamCommand(name string) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: name}}}}}
}
