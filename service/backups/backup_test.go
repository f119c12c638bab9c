package backups

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// planOf returns a stored plan with one operator.
func planOf(t *testing.T, op plan.Op, retention int64) []byte {
	p := &plan.Plan{Version: 1, Retention: retention, Stages: []plan.Stage{{Ops: []plan.Op{op}}}}
	encoded, err := plan.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	return encoded
}

func TestViewsWithTrimmedLogs(t *testing.T) {
	st := &internalv1.ClusterState{
		Streams: []*internalv1.StreamDef{
			{Stream: &streamv1.Stream{Id: 1}}, {Stream: &streamv1.Stream{Id: 2}}, {Stream: &streamv1.Stream{Id: 3, Topic: &millracev1.Topic{LaneOf: 2}}},
			{Stream: &streamv1.Stream{Id: 4, PrimaryKey: []string{"k"}}},
			// A second stream over topic 2, and its lane.
			{Stream: &streamv1.Stream{Id: 6, Log: 2}}, {Stream: &streamv1.Stream{Id: 7, Log: 3, Topic: &millracev1.Topic{LaneOf: 6}}},
		},
		PlainViews: []*internalv1.PlainViewDef{{Id: 15, DependsOn: []uint64{1}}},
		Views: []*internalv1.ViewDef{
			{Id: 5, Table: 4}, {Id: 10, DependsOn: []uint64{1}}, {Id: 11, DependsOn: []uint64{2}}, {Id: 12, DependsOn: []uint64{11, 10}},
			{Id: 13, DependsOn: []uint64{5}}, {Id: 20, DependsOn: []uint64{1}}, {Id: 21, DependsOn: []uint64{10}}, {Id: 22, DependsOn: []uint64{15}},
			{Id: 23, DependsOn: []uint64{6}},
		},
	}
	for _, v := range st.Views {
		v.Plan = planOf(t, plan.Op{Kind: plan.OpFilter}, 0)
	}
	trimmed := func(stream, since uint64) *internalv1.ArchivedLog {
		return &internalv1.ArchivedLog{Streams: []*internalv1.ArchivedStream{{Stream: stream, Start: 7, Since: since}, {Stream: 1, End: 9}}}
	}
	for _, tt := range []struct {
		name string
		logs []*internalv1.ArchivedLog
		want []uint64
	}{
		{"all logs are whole", nil, nil},
		{"trimmed after some views were made", []*internalv1.ArchivedLog{trimmed(1, 15)}, []uint64{10, 11, 12, 21}},
		{"the highest counts", []*internalv1.ArchivedLog{trimmed(1, 30), trimmed(1, 6)}, []uint64{10, 11, 12, 20, 21, 22}},
		{"it isn't known when", []*internalv1.ArchivedLog{trimmed(1, 0)}, []uint64{10, 11, 12, 20, 21, 22}},
		{"a lane of a topic", []*internalv1.ArchivedLog{trimmed(3, 30)}, []uint64{10, 11, 12, 21, 23}},
		{"a topic with a second stream", []*internalv1.ArchivedLog{trimmed(2, 30)}, []uint64{10, 11, 12, 21, 23}},
		{"a table's log", []*internalv1.ArchivedLog{trimmed(4, 6)}, []uint64{5, 13}},
	} {
		if got := viewsWithState(st, tt.logs); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, not %v", tt.name, got, tt.want)
		}
	}
}

func TestReadersThatNeedState(t *testing.T) {
	filter := planOf(t, plan.Op{Kind: plan.OpFilter}, 0)
	for name, tt := range map[string]struct {
		change func(input, reader *internalv1.ViewDef)
		needed bool
	}{
		"a function of the rows": {func(_, _ *internalv1.ViewDef) {}, false},
		"a newer input":          {func(input, _ *internalv1.ViewDef) { input.CreatedTick = 30 }, true},
		"start = 'now'":          {func(_, r *internalv1.ViewDef) { r.StartNow = true }, true},
		"an alert":               {func(_, r *internalv1.ViewDef) { r.Plan = planOf(t, plan.Op{Kind: plan.OpAlert}, 0) }, true},
		"an expiring input":      {func(input, _ *internalv1.ViewDef) { input.Plan = planOf(t, plan.Op{Kind: plan.OpFilter}, 1) }, true},
		"a temporal join": {func(_, r *internalv1.ViewDef) {
			r.Plan = planOf(t, plan.Op{Kind: plan.OpTemporalJoin, TemporalJoin: &plan.TemporalJoin{LeftTime: -1}}, 0)
		}, true},
	} {
		input := &internalv1.ViewDef{Id: 2, DependsOn: []uint64{1}, CreatedTick: 10, Plan: filter}
		reader := &internalv1.ViewDef{Id: 3, DependsOn: []uint64{2}, CreatedTick: 20, Plan: filter}
		unrelated := &internalv1.ViewDef{Id: 4, DependsOn: []uint64{1}, StartNow: true, Plan: filter}
		tt.change(input, reader)
		st := &internalv1.ClusterState{Streams: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1}}}, Views: []*internalv1.ViewDef{input, reader, unrelated}}
		if got := viewsWithState(st, nil); tt.needed && !slices.Equal(got, []uint64{2, 3}) || !tt.needed && len(got) > 0 {
			t.Errorf("%s: the backup has the state of %v", name, got)
		}
	}
}

func TestConcurrentChanges(t *testing.T) {
	state := func(input uint64) *internalv1.ClusterState {
		return &internalv1.ClusterState{
			Streams: []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1}}}, Views: []*internalv1.ViewDef{{Id: 3, DependsOn: []uint64{input}}},
		}
	}
	incomplete := func(stream uint64) []*internalv1.ArchivedLog {
		return []*internalv1.ArchivedLog{{Streams: []*internalv1.ArchivedStream{{Stream: stream, Incomplete: true}}}}
	}
	if err := checkUndisturbed(state(2), state(2), incomplete(9)); err != nil {
		t.Errorf("a stream that was dropped before the tick: %v", err)
	}
	if err := checkUndisturbed(state(2), state(2), incomplete(1)); !fault.Retryable(err) {
		t.Errorf("a stream that was dropped after the tick: %v", err)
	}
	if err := checkUndisturbed(state(2), state(4), nil); !fault.Retryable(err) {
		t.Errorf("an input that was widened after the snapshot: %v", err)
	}
}

func TestBackupWithoutSecrets(t *testing.T) {
	const hush = "hush"
	st := &internalv1.ClusterState{
		Access: &internalv1.Access{Secret: []byte(hush), Closed: true},
		Receivers: []*internalv1.ReceiverDef{
			{Name: "a", Type: "slack", Urls: []string{"https://hooks.example/services/" + hush}},
			{Name: "b", Type: "webhook", Urls: []string{"https://example/in?key=" + hush}, Options: map[string]string{
				"token": hush, "password": hush, "secret": hush, "routing_key": hush, "user": "ann",
			}},
		},
	}
	got := withoutSecrets(st)
	if text := prototext.Format(got); strings.Contains(text, hush) || !strings.Contains(text, "ann") || !got.Access.Closed {
		t.Errorf("left is\n%s", text)
	}
	if string(st.Access.Secret) != hush {
		t.Error("the cluster's own state was changed")
	}
}
