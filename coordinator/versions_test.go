package coordinator

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// fromLater is a command with a field, deep inside, that a later version has given to streams.
func fromLater(name string) *internalv1.Command {
	cmd := createStream(name)
	unknown := protowire.AppendVarint(protowire.AppendTag(nil, 900, protowire.VarintType), 1)
	cmd.GetCreateStream().Def.Stream.Columns = []*millracev1.Column{{Name: "c", Type: "bigint"}}
	cmd.GetCreateStream().Def.Stream.Columns[0].ProtoReflect().SetUnknown(unknown)
	return cmd
}

func createView(plan string) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Def: &internalv1.ViewDef{Name: "v", Plan: []byte(plan)}}}}
}

func columnOf(typ, declared string) *internalv1.Command {
	out := createStream("s")
	out.GetCreateStream().Def.Stream.Columns = []*millracev1.Column{{Name: "c", Type: typ, Declared: declared}}
	return out
}

func conditionOf(plan string) *internalv1.Command {
	out := createStream("s")
	out.GetCreateStream().Def.Stream.Checks = []*millracev1.Check{{Name: "c", Condition: []byte(plan)}}
	return out
}

func TestVersionOf(t *testing.T) {
	declared := createStream("s")
	declared.GetCreateStream().Def.Stream.Columns = []*millracev1.Column{{Name: "c", Type: "text", Declared: "character varying(3)"}}
	reading, quiet := createStream("s"), createStream("s")
	reading.GetCreateStream().Def.Stream.Reading = &millracev1.Reading{Version: 2}
	quiet.GetCreateStream().Def.Stream.QuietAfterUs = 1
	topic, raw, long := createStream("s"), createStream("s"), strings.Repeat("s", maxName+1)
	topic.GetCreateStream().Def.Stream.Topic = &millracev1.Topic{Partitions: 3}
	raw.GetCreateStream().Def.Stream.Format = "raw"
	stamped, column := createStream("s"), createStream("s")
	stamped.GetCreateStream().Def.Stream.WatermarkColumn = "_timestamp"
	column.GetCreateStream().Def.Stream.WatermarkColumn = "_timestamp"
	column.GetCreateStream().Def.Stream.Columns = []*millracev1.Column{{Name: "_timestamp", Type: "timestamptz"}}
	claims, ends := createStream(claimsStream), createStream(endsStream)
	claims.GetCreateStream().Def.Internal, ends.GetCreateStream().Def.Internal = true, true
	for _, c := range []struct {
		what string
		cmd  *internalv1.Command
		want uint32
	}{
		{"a stream as ever", createStream("s"), 1},
		{"a declared type", declared, 2},
		{"numbers", &internalv1.Command{Op: &internalv1.Command_TakeNumbers{TakeNumbers: &internalv1.TakeNumbers{Log: 1, Count: 2}}}, 3},
		{"a plan as ever", createView(`{"version":6,"stages":[]}`), 1},
		{"a plan of version 4", createView(`{"version":7,"stages":[]}`), 4},
		{"a plan of version 5", createView(`{"version":8,"stages":[]}`), 5},
		{"a newer plan", createView(`{"version":9,"stages":[]}`), 6},
		{"a session's time zone in a plan", createView(`{"version":11,"stages":[]}`), 10},
		{"a comment on a constraint", &internalv1.Command{Op: &internalv1.Command_CommentOn{CommentOn: &internalv1.CommentOn{Name: "t", Constraint: true}}}, 11},
		{"a new name for a constraint", &internalv1.Command{Op: &internalv1.Command_ChangeConstraints{ChangeConstraints: &internalv1.ChangeConstraints{To: "t"}}}, KeyNamesVersion},
		{"an advisory lock", &internalv1.Command{Op: &internalv1.Command_ChangeLocks{ChangeLocks: &internalv1.ChangeLocks{}}}, KeyNamesVersion},
		{"values of all types in a plan", createView(`{"version":12,"stages":[]}`), AllValuesVersion},
		{"rows in groups", createView(`{"version":13,"stages":[]}`), GroupsVersion},
		{"packed values", createView(`{"version":14,"stages":[]}`), PackedVersion},
		{"a unique index with a condition", partialIndex(13, "k"), 14},
		{"a column that goes while views read others", &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: &internalv1.AlterColumns{Name: "t", Unaffected: []*internalv1.ViewText{{Object: 1, Digest: 2}}}}}, 15},
		{"a column of addresses", columnOf("inet", ""), NetworksVersion},
		{"one of rows with some", columnOf("record", "struct<a cidr,b text>[]"), NetworksVersion},
		{"a domain of them", &internalv1.Command{Op: &internalv1.Command_CreateType{CreateType: &internalv1.CreateType{Def: &internalv1.TypeDef{Name: "d", Base: "macaddr[]"}}}}, NetworksVersion},
		{"a condition over some", conditionOf(`{"version":15}`), NetworksVersion},
		{"a condition as ever", conditionOf(`{"version":2}`), 1},
		{"a plan with them", createView(`{"version":15,"stages":[]}`), NetworksVersion},
		{"the order of an index", &internalv1.Command{Op: &internalv1.Command_CreateIndex{CreateIndex: &internalv1.CreateIndex{Def: &internalv1.IndexDef{Name: "i", Order: []uint32{1}}}}}, NetworksVersion},
		{"a function", &internalv1.Command{Op: &internalv1.Command_CreateFunction{CreateFunction: &internalv1.CreateFunction{}}}, FunctionsVersion},
		{"a column that goes", &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: &internalv1.AlterColumns{Name: "t", Changes: []*internalv1.ColumnChange{{What: &internalv1.ColumnChange_Drop{Drop: true}}}}}}, 3},
		{"how records are read", reading, 4},
		{"a source that falls silent", quiet, 5},
		{"a receiver", &internalv1.Command{Op: &internalv1.Command_CreateReceiver{CreateReceiver: &internalv1.CreateReceiver{
			Def: &internalv1.ReceiverDef{Name: "r", Options: map[string]string{"a": "b"}}}}}, 5},
		{"a sink", createSink(&internalv1.SinkDef{Name: "s", Reads: 1}), ConnectorsVersion},
		{"a sink with a query of its own", createSink(&internalv1.SinkDef{Name: "s", Reads: 1, Plan: []byte(`{"version":3,"stages":[]}`), Query: "SELECT 1"}), NetworksVersion},
		{"a topic", topic, 6},
		{"records as they are", raw, 6},
		{"a watermark of the times beside records", stamped, 6},
		{"that of a column of such a name", column, 1},
		{"a name as topics have", createStream(long), 6},
		{"such a name for an old stream", &internalv1.Command{Op: &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{Name: "s", To: long}}}, 6},
		{"a number for Kafka's clients", &internalv1.Command{Op: &internalv1.Command_RegisterBroker{RegisterBroker: &internalv1.RegisterBroker{Id: "n"}}}, 6},
		{"a stream of a user's that is called as the cluster's own", createStream(commitsStream), 1},
		{"another", createStream(claimsStream), 1},
		{"the cluster's own for claims", claims, SchemasVersion},
		{"and for the ends of producers' transactions", ends, EndsVersion},
		{"a field that came later", fromLater("s"), commandVersion},
		{"a value of an enum that came later", setMemberState("n", 99), commandVersion},
	} {
		if got := versionOf(c.cmd); got != c.want {
			t.Errorf("%s: version %d, want %d", c.what, got, c.want)
		}
	}
	for name, steps := range grown {
		if !slices.IsSortedFunc(steps, func(a, b reach) int { return min(int(a.version)-int(b.version), a.last-b.last) }) {
			t.Errorf("%s has lost fields", name)
		}
		last := steps[len(steps)-1].last
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		switch d := d.(type) {
		case protoreflect.MessageDescriptor:
			if d.Fields().ByNumber(protoreflect.FieldNumber(last)) == nil {
				t.Errorf("%s has no field %d", name, last)
			}
		case protoreflect.EnumDescriptor:
			if d.Values().ByNumber(protoreflect.EnumNumber(last)) == nil {
				t.Errorf("%s has no value %d", name, last)
			}
		}
	}
}

func createSink(def *internalv1.SinkDef) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_CreateSink{CreateSink: &internalv1.CreateSink{Def: def}}}
}

// TestNewerIsRefused reads what later versions may write: it is refused as that, and never taken for damage, whose remedy
// would be to throw it away.
func TestNewerIsRefused(t *testing.T) {
	encode := func(m proto.Message) []byte {
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	higher, hidden := createStream("s"), fromLater("s")
	higher.Version, hidden.Version = commandVersion+1, commandVersion
	operation := protowire.AppendBytes(protowire.AppendTag(encode(&internalv1.Command{Version: commandVersion}), 900, protowire.BytesType), nil)
	st := emptyState()
	st.Streams = []*internalv1.StreamDef{fromLater("s").GetCreateStream().Def}
	for what, err := range map[string]error{
		"a higher version":     second(decodeCommand(encode(higher))),
		"an unknown field":     second(decodeCommand(encode(hidden))),
		"an unknown operation": second(decodeCommand(operation)),
		"a state":              second(decodeState(encode(&internalv1.ClusterState{Version: stateVersion + 1}))),
		"a field of a state":   second(decodeState(encode(st))),
		"a snapshot":           second(decodeSnapshot(encode(&internalv1.RaftSnapshot{Version: snapshotVersion + 1}))),
	} {
		var f *fault.Error
		if !errors.As(err, &f) || f.Kind != fault.Unsupported || f.GetReason() != version.ReasonNewerFormat || !strings.Contains(err.Error(), "start the newer version") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// stateOf4 is what a node of version 4 wrote of a cluster with a stream, a table and a materialized view.
const stateOf4 = "0804120163180520022801320f0a01611201612203613a31400248013a0d10011a01612201612a016130023a0f080110011a01612201612a01613002421c0a1708" +
	"011201731a0b0a016e1206626967696e74920102080210b81742180a1308021201741a090a016b1204746578746a016b10a01f4a1508031201742a090a016b1204" +
	"7465787448a01f50024a6208041201761a2d435245415445204d4154455249414c495a4544205649455720762041532053454c454354206e2046524f4d20732219" +
	"7b2276657273696f6e223a372c22737461676573223a5b5d7d2a0b0a016e1206626967696e743201014888275805"

// stateOf5 is what a node of version 5 wrote of a cluster with a stream, a table, a receiver and an alert.
const stateOf5 = "080512016318062002280132180a01611201612203613a3139000000000000f03f400248013a0d10011a01612201612a016130023a0f080110011a0161220161" +
	"2a0161300242090a050801120173100842170a1308021201741a090a016b1204746578746a016b10094a1408031201742a090a016b120474657874480950024a" +
	"3208051202616c22197b2276657273696f6e223a382c22737461676573223a5b5d7d320101480b9201091201722204696e666f5806721108041201721a077765" +
	"62686f6f6b220175"

// stateOf6 is what a node of version 6 wrote of a cluster with a broker, a topic of three partitions, a stream, a view, and what Kafka's tools keep.
const stateOf6 = "080612016318062002280132290a01611201612203613a312a03613a323203613a3339000000000000f03f4002480158016203683a313a0d10011a01612201612a" +
	"016130013a0f080110011a01612201612a0161300142180a1608011201742203726177aa010908031002180122010242190a1708021201742203726177aa010a08" +
	"03100218012801300142070a0508031201734a140804120176220d7b2276657273696f6e223a397d58058801019001069a01060a0175120176"

// stateOf7 is what a node of version 7 wrote of a cluster with a stream, a secret, a connection and a sink.
const stateOf7 = "0807120163180d20012801320f0a01611201612203613a31400248013a0d10011a01612201612a0161300142070a0508051201735809a2010a08061202707722025057aa0122" +
	"0807120270671a0a706f737467726573716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a706f737467726573716c12027067"

// stateOf8 is what a node of version 8 wrote of a cluster with a stream, a connection, a sink and a role.
const stateOf8 = "0808120163180e20012801320f0a01611201612203613a31400248013a0d10011a01612201612a0161300142070a0508051201735809a2010a080612027077220250" +
	"57aa01220807120270671a0a706f737467726573716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a706f737467726573716c12027067" +
	"ba011e0a0d0864120561646d696e180120010a0908651203617070200120662801"

// stateOf9 is what a node of version 9 wrote of a cluster with a stream that has a comment, a connection, a sink and a role.
const stateOf9 = "0809120163180f20012801320f0a01611201612203613a31400248013a0d10011a01612201612a01613001420e0a05080512017342050a001201635809a2010a0806" +
	"1202707722025057aa01220807120270671a0a706f737467726573716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a706f7374677265" +
	"73716c12027067ba011e0a0d0864120561646d696e180120010a0908651203617070200120662801"

// stateOf10 is what a node of version 10 wrote of the same cluster with a schema, a sequence, an enum, and a stream in the schema.
const stateOf10 = "080a120163181320012801320f0a01611201612203613a31400248013a0d10011a01612201612a01613001420e0a05080512017342050a00120163420b0a09080c12056170" +
	"702e73580da2010a08061202707722025057aa01220807120270671a0a706f737467726573716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a" +
	"706f737467726573716c12027067ba011e0a0d0864120561646d696e180120010a0908651203617070200120662801da010708091203617070e20121080a12036964731a06" +
	"626967696e74200128013001380140808080808080808040ea0111080b12046d6f6f641a026f6b1a03736164"

// stateOf11 is what a node of version 11 wrote of the same cluster with a table whose primary key has a comment.
const stateOf11 = "080b120163181320012801320f0a01611201612203613a31400248013a0d10011a01612201612a01613001420e0a05080512017342050a00120163420b0a09080c12056170" +
	"702e7342200a17080d1201741a0d0a016b1206626967696e7418016a016b6a050a001201784a16080e1201742a0d0a016b1206626967696e741801500d581ca2010a080612" +
	"02707722025057aa01220807120270671a0a706f737467726573716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a706f737467726573716c12" +
	"027067ba011e0a0d0864120561646d696e180120010a0908651203617070200120662801da010708091203617070e20121080a12036964731a06626967696e742001280130" +
	"01380140808080808080808040ea0111080b12046d6f6f641a026f6b1a03736164"

// stateOf12 is what a node of version 12 wrote of the same cluster once that primary key had a name.
const stateOf12 = "080c120163181420012801320f0a01611201612203613a31400248013a0d10011a01612201612a01613001420e0a05080512017342050a00120163420b0a09080c1205" +
	"6170702e7342240a17080d1201741a0d0a016b1206626967696e7418016a016b6a050a001201787202706b4a16080e1201742a0d0a016b1206626967696e741801500d" +
	"581ca2010a08061202707722025057aa01220807120270671a0a706f737467726573716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a70" +
	"6f737467726573716c12027067ba011e0a0d0864120561646d696e180120010a0908651203617070200120662801da010708091203617070e20121080a12036964731a" +
	"06626967696e74200128013001380140808080808080808040ea0111080b12046d6f6f641a026f6b1a03736164"

// stateOf13 is what a node of version 13 wrote of the same cluster with a view that packs values.
const stateOf13 = "080d120163181520012801320f0a01611201612203613a31400248013a0d10011a01612201612a01613001420e0a05080512017342050a00120163420b0a09080c12056170" +
	"702e7342240a17080d1201741a0d0a016b1206626967696e7418016a016b6a050a001201787202706b4a16080e1201742a0d0a016b1206626967696e741801500d4a15081c" +
	"120176220e7b2276657273696f6e223a31347d581da2010a08061202707722025057aa01220807120270671a0a706f737467726573716c2a0e0a0870617373776f72641202" +
	"7077b20119080812016b20052a100a0a706f737467726573716c12027067ba011e0a0d0864120561646d696e180120010a0908651203617070200120662801da0107080912" +
	"03617070e20121080a12036964731a06626967696e74200128013001380140808080808080808040ea0111080b12046d6f6f641a026f6b1a03736164"

// stateOf14 is what a node of version 14 wrote of the same cluster once its table had a unique index with a condition.
const stateOf14 = "080e120163181620012801320f0a01611201612203613a31400248013a0d10011a01612201612a01613001420e0a05080512017342050a00120163420b0a09080c12056170702e73423a0a" +
	"17080d1201741a0d0a016b1206626967696e7418016a016b5214081d1204736f6d651a016b281e300142031a016b6a050a001201787202706b4a23080e1201742a0d0a016b120662696769" +
	"6e741801500d7a0b081e1204736f6d651a016b4a15081c120176220e7b2276657273696f6e223a31347d581fa2010a08061202707722025057aa01220807120270671a0a706f7374677265" +
	"73716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a706f737467726573716c12027067ba011e0a0d0864120561646d696e180120010a090865120361707020" +
	"0120662801da010708091203617070e20121080a12036964731a06626967696e74200128013001380140808080808080808040ea0111080b12046d6f6f641a026f6b1a03736164"

// stateOf15 is what a node of version 15 wrote of the same cluster once its table had a column that no statement has declared.
const stateOf15 = "080f120163181720012801320f0a01611201612203613a31400248013a0d10011a01612201612a01613001420e0a05080512017342050a00120163420b0a09080c12056170702e7342a901" +
	"0a8501080d1201741a0f0a016b1206626967696e74180130011a1f0a0b5f636f6d7075746564203112047465787430024a086c6f776572286b296a016b78018201110a0f0a016b12066269" +
	"67696e74180130018201320a0f0a016b1206626967696e74180130010a1f0a0b5f636f6d7075746564203112047465787430024a086c6f776572286b295214081d1204736f6d651a016b28" +
	"1e300142031a016b6a050a001201787202706b4a23080e1201742a0d0a016b1206626967696e741801500d7a0b081e1204736f6d651a016b4a15081c120176220e7b2276657273696f6e22" +
	"3a31347d4a4b081f1201742a0f0a016b1206626967696e74180130012a1f0a0b5f636f6d7075746564203112047465787430024a086c6f776572286b29500d600e7a0b081e1204736f6d65" +
	"1a016b8801015820a2010a08061202707722025057aa01220807120270671a0a706f737467726573716c2a0e0a0870617373776f726412027077b20119080812016b20052a100a0a706f73" +
	"7467726573716c12027067ba011e0a0d0864120561646d696e180120010a0908651203617070200120662801da010708091203617070e20121080a12036964731a06626967696e74200128" +
	"013001380140808080808080808040ea0111080b12046d6f6f641a026f6b1a03736164"

// partialIndex returns the command that makes a unique index with a condition.
func partialIndex(log uint64, column string) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_ChangeConstraints{ChangeConstraints: &internalv1.ChangeConstraints{
		Log: log, AddUniques: []*internalv1.UniqueDef{{Name: "some", Columns: []string{column}, Bare: true, Where: &millracev1.Check{Columns: []string{column}}}}}}}
}

// TestOlderState opens snapshots of older versions: they stay such until something new is used, and then have that and all that they had.
func TestOlderState(t *testing.T) {
	open := func(text string) *internalv1.ClusterState {
		t.Helper()
		b, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		old, err := decodeState(b)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := encodeState(old); err != nil || !bytes.Equal(again, b) {
			t.Errorf("it is written otherwise than it was: %x, %v", again, err)
		}
		return old
	}
	old := open(stateOf4)
	do := func(st *internalv1.ClusterState, cmd *internalv1.Command) *internalv1.ClusterState {
		t.Helper()
		cmd.Version = versionOf(cmd)
		next, _, err := apply(st, st.Index+1, cmd)
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	st := do(old, createStream("more"))
	if st.Version != 4 {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	alert := createView(`{"version":7}`)
	alert.GetCreateView().Def.Name, alert.GetCreateView().Def.Alert = "a", &internalv1.AlertDef{NotifyAll: true}
	st = do(st, alert)
	if st.Version != 5 || len(st.Views) != len(old.Views)+1 || !proto.Equal(st.Views[0], old.Views[0]) || !proto.Equal(st.Streams[0], old.Streams[0]) {
		t.Errorf("with an alert it is %v, and was %v", st, old)
	}

	old = open(stateOf5)
	if st = do(old, createView(`{"version":8}`)); st.Version != 5 {
		t.Errorf("a view as ever makes it version %d", st.Version)
	}
	topic := createStream("topic")
	topic.GetCreateStream().Def.Stream.Topic = &millracev1.Topic{Partitions: 5}
	st = do(old, topic)
	if st.Version != 6 || len(st.Streams) != len(old.Streams)+3 || !proto.Equal(st.Streams[0], old.Streams[0]) || !proto.Equal(st.Views[1], old.Views[1]) ||
		!proto.Equal(st.Receivers[0], old.Receivers[0]) {
		t.Errorf("with a topic it is %v, and was %v", st, old)
	}

	old = open(stateOf6)
	if st = do(old, createStream("more")); st.Version != 6 {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	st = do(old, &internalv1.Command{Op: &internalv1.Command_CreateSecret{CreateSecret: &internalv1.CreateSecret{Def: &internalv1.SecretDef{Name: "pw", Env: "PW"}}}})
	kept := proto.CloneOf(st)
	kept.Version, kept.Index, kept.NextObjectId, kept.Secrets = old.Version, old.Index, old.NextObjectId, nil
	if st.Version != 7 || len(st.Secrets) != 1 || !proto.Equal(kept, old) {
		t.Errorf("with a secret it is %v, and was %v", st, old)
	}

	old = open(stateOf7)
	if st = do(old, createStream("more")); st.Version != 7 {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	st = do(old, &internalv1.Command{Op: &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{Changes: changes(newRole("app", true))}}})
	kept = proto.CloneOf(st)
	kept.Version, kept.Index, kept.Access, kept.Changes = old.Version, old.Index, nil, nil
	if st.Version != AccessVersion || len(st.Access.GetRoles()) != 2 || !proto.Equal(kept, old) {
		t.Errorf("with a role it is %v, and was %v", st, old)
	}

	old = open(stateOf8)
	if st = do(old, createStream("more")); st.Version != AccessVersion {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	decisions := createStream(commitsStream)
	decisions.GetCreateStream().Def.Internal = true
	st = do(old, decisions)
	if st.Version != CommitsVersion || len(st.Streams) != len(old.Streams)+1 || !proto.Equal(st.Streams[0], old.Streams[0]) || !proto.Equal(st.Access, old.Access) {
		t.Errorf("with transactions over partitions it is %v, and was %v", st, old)
	}

	old = open(stateOf9)
	if st = do(old, createStream("more")); st.Version != CommitsVersion {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	generated := createStream("sums")
	generated.GetCreateStream().Def.Stream.Columns = []*millracev1.Column{{Name: "c", Type: "bigint", Generated: "1"}}
	st = do(old, generated)
	if st.Version != SchemasVersion || len(st.Streams) != len(old.Streams)+1 || !proto.Equal(st.Streams[0], old.Streams[0]) || !proto.Equal(st.Access, old.Access) {
		t.Errorf("with a generated column it is %v, and was %v", st, old)
	}

	old = open(stateOf10)
	if st = do(old, createStream("more")); st.Version != SchemasVersion {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	st = do(old, createView(`{"version":12}`))
	kept = proto.CloneOf(st)
	kept.Version, kept.Index, kept.NextObjectId, kept.Views = old.Version, old.Index, old.NextObjectId, old.Views
	if st.Version != 11 || len(st.Views) != len(old.Views)+1 || !proto.Equal(kept, old) {
		t.Errorf("with a newer plan it is %v, and was %v", st, old)
	}

	old = open(stateOf11)
	if st = do(old, createStream("more")); st.Version != 11 {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	st = do(old, &internalv1.Command{Op: &internalv1.Command_ChangeConstraints{ChangeConstraints: &internalv1.ChangeConstraints{Log: 13, To: "pk"}}})
	kept = proto.CloneOf(st)
	kept.Version, kept.Index, kept.Streams[2].KeyName = old.Version, old.Index, ""
	if st.Version != KeyNamesVersion || st.Streams[2].KeyName != "pk" || !proto.Equal(kept, old) {
		t.Errorf("with a primary key that has a name it is %v, and was %v", st, old)
	}

	old = open(stateOf12)
	if !proto.Equal(old, st) {
		t.Errorf("version 12 wrote %v, and this one makes %v of it", old, st)
	}
	if st = do(old, createView(`{"version":13}`)); st.Version != GroupsVersion {
		t.Errorf("a view as ever makes it version %d", st.Version)
	}
	st = do(old, createView(`{"version":14}`))
	kept = proto.CloneOf(st)
	kept.Version, kept.Index, kept.NextObjectId, kept.Views = old.Version, old.Index, old.NextObjectId, old.Views
	if st.Version != PackedVersion || len(st.Views) != len(old.Views)+1 || !proto.Equal(kept, old) {
		t.Errorf("with packed values it is %v, and was %v", st, old)
	}

	old = open(stateOf13)
	if !proto.Equal(old, st) {
		t.Errorf("version 13 wrote %v, and this one makes %v of it", old, st)
	}
	if st = do(old, createStream("more")); st.Version != PackedVersion {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	st = do(old, partialIndex(13, "k"))
	kept = proto.CloneOf(st)
	kept.Version, kept.Index, kept.NextObjectId, kept.Streams[2].Uniques, kept.Views = old.Version, old.Index, old.NextObjectId, nil, old.Views
	if uniques := st.Streams[2].Uniques; st.Version != 14 || len(uniques) != 1 || uniques[0].Where == nil || !proto.Equal(kept, old) {
		t.Errorf("with a condition of a unique index it is %v, and was %v", st, old)
	}

	old = open(stateOf14)
	if !proto.Equal(old, st) {
		t.Errorf("version 14 wrote %v, and this one makes %v of it", old, st)
	}
	if st = do(old, createStream("more")); st.Version != 14 {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	column := &internalv1.ColumnChange{What: &internalv1.ColumnChange_Add{Add: &millracev1.Column{Name: record.ComputedName("1"), Type: "text", Generated: "lower(k)"}}}
	column.Column = column.GetAdd().Name
	st = do(old, &internalv1.Command{Op: &internalv1.Command_AlterColumns{AlterColumns: &internalv1.AlterColumns{Name: "t", Changes: []*internalv1.ColumnChange{column}}}})
	if st.Version != ComputedVersion || !proto.Equal(st.Access, old.Access) || len(st.Streams[2].Stream.Columns) != 2 {
		t.Errorf("with a column that no statement has declared it is %v, and was %v", st, old)
	}

	old = open(stateOf15)
	if !proto.Equal(old, st) {
		t.Errorf("version 15 wrote %v, and this one makes %v of it", old, st)
	}
	if st = do(old, createStream("more")); st.Version != 15 {
		t.Errorf("a stream as ever makes it version %d", st.Version)
	}
	addresses := columnOf("inet", "")
	addresses.GetCreateStream().Def.Stream.Name = "addresses"
	st = do(old, addresses)
	kept = proto.CloneOf(st)
	kept.Version, kept.Index, kept.NextObjectId, kept.Streams = old.Version, old.Index, old.NextObjectId, old.Streams
	if st.Version != NetworksVersion || len(st.Streams) != len(old.Streams)+1 || !proto.Equal(kept, old) {
		t.Errorf("with a column of addresses it is %v, and was %v", st, old)
	}
}

func second[T any](_ T, err error) error { return err }

// TestOlderMember has a node in the cluster that says of itself that it is older: what it doesn't know isn't put into the
// Raft log, and all else goes on.
func TestOlderMember(t *testing.T) {
	t.Parallel()
	leader := newTestNode(t, "n1", nil).start()
	leader.waitReady()
	other := newTestNode(t, "n2", nil).start(leader)
	other.waitReady()
	format := func(v uint32) {
		g := other.gossip.Load()
		g.mu.Lock()
		g.self.Format = v
		g.mu.Unlock()
		_ = g.list.UpdateNode(time.Second) // what isn't confirmed in time arrives all the same
		eventually(t, "the leader has heard of it", func() bool {
			m, ok := leader.gossip.Load().find(other.ID())
			return ok && m.Format == v
		})
	}
	format(0)
	propose := func(cmd *internalv1.Command) error { return second(other.Propose(context.Background(), cmd)) }
	if err := propose(fromLater("s")); fault.KindOf(err) != fault.Unsupported || !strings.Contains(err.Error(), `"n2" runs an older version`) {
		t.Errorf("a command that n2 doesn't know: %v", err)
	}
	if err := propose(createStream("s")); err != nil {
		t.Error(err)
	}
	format(commandVersion)
	if err := propose(createView(`{"version":7}`)); err != nil && strings.Contains(err.Error(), "older version") {
		t.Error(err)
	}
}
