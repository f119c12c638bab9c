package catalog

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// fromLater is a command with a field, deep inside, that a later version has given to streams.
func fromLater(name string) *internalv1.Command {
	cmd := createStreamCommand(name)
	unknown := protowire.AppendVarint(protowire.AppendTag(nil, 900, protowire.VarintType), 1)
	cmd.GetCreateStream().Def.Stream.Columns = []*millracev1.Column{{Name: "c", Type: "bigint"}}
	cmd.GetCreateStream().Def.Stream.Columns[0].ProtoReflect().SetUnknown(unknown)
	return cmd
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
	higher, hidden := createStreamCommand("s"), fromLater("s")
	higher.Version, hidden.Version = CurrentVersion+1, CurrentVersion
	operation := protowire.AppendBytes(protowire.AppendTag(encode(&internalv1.Command{Version: CurrentVersion}), 900, protowire.BytesType), nil)
	st := EmptyState()
	st.Streams = []*internalv1.StreamDef{fromLater("s").GetCreateStream().Def}
	for what, err := range map[string]error{
		"a higher version":     second(DecodeCommand(encode(higher))),
		"an unknown field":     second(DecodeCommand(encode(hidden))),
		"an unknown operation": second(DecodeCommand(operation)),
		"a state":              second(DecodeState(encode(&internalv1.ClusterState{Version: CurrentVersion + 1}))),
		"a field of a state":   second(DecodeState(encode(st))),
	} {
		var f *fault.Error
		if !errors.As(err, &f) || f.Kind != fault.Unsupported || f.GetReason() != version.ReasonNewerFormat || !strings.Contains(err.Error(), "start the newer version") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func second[T any](_ T, err error) error { return err }

// TestOlderStates decodes states of earlier versions, and checks that an upgrade changes nothing but their version.
func TestOlderStates(t *testing.T) {
	text, err := os.ReadFile("testdata/states.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] {
		name, digits, _ := strings.Cut(line, " ")
		t.Run(name, func(t *testing.T) {
			b, err := hex.DecodeString(digits)
			if err != nil {
				t.Fatal(err)
			}
			old, err := DecodeState(b)
			if err != nil {
				t.Fatal(err)
			}
			if again, err := EncodeState(old); err != nil || !bytes.Equal(again, b) {
				t.Errorf("the state is encoded differently: %x, %v", again, err)
			}
			apply := func(st *internalv1.ClusterState, cmd *internalv1.Command) *internalv1.ClusterState {
				cmd.Version = CommandVersion(st, cmd)
				next, _, err := Try(st, cmd)
				if err != nil {
					t.Fatal(err)
				}
				return next
			}
			if st := apply(old, createStreamCommand("more")); st.Version != release03 || fault.ReasonOf(RequireUpgrade(st, "x")) != ReasonOlderNode {
				t.Errorf("an ordinary command sets version %d", st.Version)
			}
			raise := &internalv1.Command{Op: &internalv1.Command_RaiseVersion{RaiseVersion: &internalv1.RaiseVersion{}}}
			st := apply(old, raise)
			want := proto.CloneOf(old)
			want.Version, want.Index = CurrentVersion, old.Index+1
			want.Jobs, want.LastJobId = st.Jobs, st.LastJobId // the upgrade, and the inspections of altered tables
			for _, s := range want.Streams {
				s.Unmigrated = len(s.Stream.PrimaryKey) > 0 && !s.Internal && hasExpressions(s)
			}
			if !proto.Equal(st, want) || !Upgraded(st) {
				t.Errorf("after the upgrade the state is %v, want %v", st, want)
			}
			if apply(st, raise) != st {
				t.Error("a second upgrade changes the state")
			}
		})
	}
}

func TestNewFeature(t *testing.T) {
	view := func(op string) *internalv1.Command {
		def := &internalv1.ViewDef{Plan: []byte(`{"version": 15, "stages": [{"ops": [` + op + `]}]}`)}
		return &internalv1.Command{Op: &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Def: def}}}
	}
	known := maps.Clone(previousNames())
	maps.DeleteFunc(known, func(name protoreflect.FullName, _ bool) bool {
		return name.Name() == "lenient_ingest" || name.Name() == "vacuum_table"
	})
	lenient, declared := createStreamCommand("s"), createStreamCommand("s")
	lenient.GetCreateStream().Def.Stream.LenientIngest = true
	declared.GetCreateStream().Def.Stream.Columns = []*millracev1.Column{{Name: "c", Type: "inet", Identity: 1}}
	declared.GetCreateStream().Def.Configs = map[string]string{"retention.ms": "1"}
	for _, c := range []struct {
		cmd  *internalv1.Command
		want string
	}{
		{declared, ""},
		{&internalv1.Command{Op: &internalv1.Command_CreateFunction{CreateFunction: &internalv1.CreateFunction{}}}, ""},
		{view(`{"kind": "scan"}`), ""},
		{view(`{"kind": "future_join"}`), `the operation "future_join"`},
		{lenient, `the feature "lenient_ingest"`},
		{&internalv1.Command{Op: &internalv1.Command_VacuumTable{VacuumTable: &internalv1.VacuumTable{Log: 1}}}, `the feature "vacuum_table"`},
	} {
		if got := newFeature(c.cmd, known); got != c.want {
			t.Errorf("%v: got %q, want %q", c.cmd, got, c.want)
		}
	}
}

var release = flag.Bool("release", false, "record this commit's schema as that of the previous release")

// TestPreviousSchema checks that no field of the previous release was removed or renamed. With -release, it generates previous_schema.txt.
func TestPreviousSchema(t *testing.T) {
	names := map[protoreflect.FullName]bool{}
	collectNames((&internalv1.Command{}).ProtoReflect().Descriptor(), names)
	if *release {
		var text strings.Builder
		for _, name := range slices.Sorted(maps.Keys(names)) {
			fmt.Fprintln(&text, name)
		}
		if err := os.WriteFile("previous_schema.txt", []byte(text.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for name := range previousNames() {
		if !names[name] {
			t.Errorf("%s no longer exists, but the previous release writes it", name)
		}
	}
}

func collectNames(m protoreflect.MessageDescriptor, names map[protoreflect.FullName]bool) {
	for i := range m.Fields().Len() {
		fd := m.Fields().Get(i)
		if names[fd.FullName()] {
			continue
		}
		names[fd.FullName()] = true
		if fd.Message() != nil {
			collectNames(fd.Message(), names)
		}
		for k := 0; fd.Enum() != nil && k < fd.Enum().Values().Len(); k++ {
			names[fd.Enum().Values().Get(k).FullName()] = true
		}
	}
}
