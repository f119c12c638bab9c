package catalog

import (
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// oldCluster is a catalog as a backup has it, with something of each kind that may reach other systems.
func oldCluster() *internalv1.ClusterState {
	st := &internalv1.ClusterState{
		Version: CurrentVersion, ClusterId: "old", Index: 77, PartitionCount: 8, Replicas: 3, NextObjectId: 9, LastBroker: 3, NextProducerId: 500, TickCeiling: 1000,
		Members: []*internalv1.Member{{Id: "gone", Name: "n1", Grpc: "10.0.0.1:7070", State: alive, Voter: true}},
		Streams: []*internalv1.StreamDef{
			{Stream: &streamv1.Stream{Id: 1, Name: "plain"}, NextNumber: 40},
			{Stream: &streamv1.Stream{Id: 2, Name: "read"}, Connector: &internalv1.Connector{Type: "mqtt"}},
			{Stream: &streamv1.Stream{Id: 8, Name: "_commits"}, Internal: true},
		},
		Sinks:     []*internalv1.SinkDef{{Id: 3, Name: "out", Reads: 1, Connector: &internalv1.Connector{Type: "mqtt"}}},
		Receivers: []*internalv1.ReceiverDef{{Id: 4, Name: "oncall", Type: "webhook"}},
		Views: []*internalv1.ViewDef{
			{Id: 5, Name: "loud", Alert: &internalv1.AlertDef{NotifyAll: true}}, {Id: 6, Name: "mute", Alert: &internalv1.AlertDef{}}, {Id: 7, Name: "view"},
		},
	}
	for p := range st.PartitionCount {
		st.Partitions = append(st.Partitions, &internalv1.PartitionConfig{Id: p, Epoch: 4, Primary: "gone", Replicas: []string{"gone"}, InSync: []string{"gone"}, ForcedEpoch: 3})
	}
	return st
}

func restoring(t *testing.T, nodes int, live bool) (RestoreOptions, *internalv1.ClusterState) {
	old := oldCluster()
	encoded, err := proto.Marshal(old)
	if err != nil {
		t.Fatal(err)
	}
	r := RestoreOptions{Catalog: encoded, At: 2000, Cluster: "new", Nodes: nodes, Live: live}
	for i := range nodes {
		r.Peers = append(r.Peers, []string{"a:1", "b:1", "c:1"}[i])
	}
	return r, old
}

// TestRestoredState compares what a restored cluster begins with to what the old one was.
func TestRestoredState(t *testing.T) {
	for _, live := range []bool{false, true} {
		r, old := restoring(t, 2, live)
		got, err := Restore(r)
		if err != nil {
			t.Fatal(err)
		}
		again, err := Restore(r)
		if err != nil || !proto.Equal(got.State, again.State) {
			t.Fatalf("another machine finds another state: %v", err)
		}
		st := got.State
		if st.ClusterId != "new" || len(st.Members) != 2 || st.Index <= old.Index || st.NextObjectId <= old.NextObjectId || st.LastBroker <= old.LastBroker ||
			st.TickCeiling != 2000 {
			t.Fatalf("ids and numbers don't leap: %v", st)
		}
		if st.RestoredTick != 2000 {
			t.Errorf("transactions that were to count from tick %d on are committed, though the backup has a part of them", st.RestoredTick)
		}
		if st.TopicsClusterId != "old" {
			t.Errorf("topics get other ids, made of %q: groups lose their offsets", st.TopicsClusterId)
		}
		if st.Streams[0].NextNumber != 40 {
			t.Errorf("the table's numbers go on at %d", st.Streams[0].NextNumber)
		}
		for _, p := range st.Partitions {
			if p.Epoch <= 4+1 || len(p.Replicas) != 2 || !slices.Equal(p.Replicas, p.InSync) || p.Primary != p.Replicas[0] || p.ForcedEpoch != 0 {
				t.Errorf("partition %v", p)
			}
		}
		if paused := st.Streams[1].Connector.Paused; paused == live || st.Sinks[0].Connector.Paused == live {
			t.Errorf("live %v: connectors are paused: %v", live, paused)
		}
		if id := ConnectorID(st, st.Sinks[0].Connector, 3); id != "old/3" || RestoredIdentityOf(st.Sinks[0].Connector) != (RestoredIdentity{"old/3", epochsGap, 2000}) {
			t.Errorf("the sink is known as %q", id)
		}
		if o := StatedOptions(st.Streams[1].Connector); len(o) > 0 {
			t.Errorf("the source's statement has the options %v", o)
		}
		var silenced []string
		for _, s := range st.Silences {
			silenced = append(silenced, s.Alert)
		}
		if want := []string{"loud"}; !live && !slices.Equal(silenced, want) || live && silenced != nil {
			t.Errorf("live %v: silenced are %q", live, silenced)
		}
	}
}

func TestRestoresDoNotReuseProducerIDs(t *testing.T) {
	take := &internalv1.Command{Version: CurrentVersion, Op: &internalv1.Command_TakeProducerIds{TakeProducerIds: &internalv1.TakeProducerIds{Count: 1000}}}
	r, old := restoring(t, 1, true)
	assigned := old.NextProducerId + 1000 // by the old cluster, after the backup
	for _, firstTick := range []uint64{1_000_000, 2_000_000} {
		restored, err := Restore(r)
		if err != nil {
			t.Fatal(err)
		}
		st := restored.State
		if _, _, err := Apply(st, st.Index+1, take); fault.KindOf(err) != fault.Unavailable {
			t.Errorf("before the first tick, taking IDs returned %v", err)
		}
		st, _, err = Apply(st, st.Index+1, &internalv1.Command{Version: CurrentVersion, Op: &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: firstTick}}})
		if err != nil {
			t.Fatal(err)
		}
		st, res, err := Apply(st, st.Index+1, take)
		if err != nil || res.FirstNumber < assigned {
			t.Fatalf("got IDs from %d (%v), but those below %d are in use", res.GetFirstNumber(), err, assigned)
		}
		assigned = st.NextProducerId
	}
}

func TestRestoreRefuses(t *testing.T) {
	for name, change := range map[string]func(*RestoreOptions){
		"no nodes":       func(r *RestoreOptions) { r.Nodes = 0 },
		"peers missing":  func(r *RestoreOptions) { r.Peers = r.Peers[:1] },
		"zones missing":  func(r *RestoreOptions) { r.Zones = []string{"a"} },
		"many replicas":  func(r *RestoreOptions) { r.Replicas = MaxReplicas + 1 },
		"a cut catalog":  func(r *RestoreOptions) { r.Catalog = r.Catalog[:len(r.Catalog)-3] },
		"an empty one":   func(r *RestoreOptions) { r.Catalog = nil },
		"a later format": func(r *RestoreOptions) { r.Catalog = append(slices.Clone(r.Catalog), 8, CurrentVersion+1) }, // the last value of a field counts
	} {
		r, _ := restoring(t, 2, false)
		change(&r)
		if _, err := Restore(r); err == nil {
			t.Errorf("%s: taken", name)
		}
	}
}

func TestRestoredPlacement(t *testing.T) {
	r, _ := restoring(t, 3, false)
	r.Replicas, r.Zones = 2, []string{"a", "a", "b"}
	got, err := Restore(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range got.State.Partitions {
		if len(p.Replicas) != 2 || !slices.Contains(p.Replicas, string(got.Nodes[2])) {
			t.Errorf("partition %d is not in both zones: %v", p.Id, p.Replicas)
		}
	}
}

func TestLostTicksAreBounded(t *testing.T) {
	st := &internalv1.ClusterState{ClusterId: "c"}
	for i := range uint64(maxLostTicks + 1) { // each restore loses the ticks from 100i+1 through 100i+50
		loseTicksAfter(st, ids.Tick(100*i))
		if err := CheckNotLost(st, ids.Tick(100*i+1)); !fault.Retryable(err) {
			t.Fatalf("before the first reservation: %v", err)
		}
		next, _, err := Try(st, &internalv1.Command{Op: &internalv1.Command_ReserveTicks{ReserveTicks: &internalv1.ReserveTicks{Ceiling: 100*i + 50}}})
		if err != nil || next.Index == st.Index || !AwaitsFirstTick(st) {
			t.Fatalf("the first reservation must yield a new state with a new index: %v", err)
		}
		st = next
	}
	for tick, lost := range map[ids.Tick]bool{0: false, 1: true, 75: true, 150: true, 151: false, 200: false, 201: true, 100*maxLostTicks + 50: true, 100*maxLostTicks + 51: false} {
		if err := CheckNotLost(st, tick); (err != nil) != lost || len(st.LostTicks) != maxLostTicks {
			t.Errorf("tick %d, with %d ranges: %v", tick, len(st.LostTicks), err)
		}
	}
}

func TestContinuePast(t *testing.T) {
	for _, tt := range []struct {
		next, increment int64
		used            NumberRange
		want            int64
		exhausted       bool
	}{
		{10, 5, NumberRange{1, 9}, 10, false}, {10, 5, NumberRange{1, 10}, 15, false}, {10, 5, NumberRange{1, 22}, 25, false},
		{-1, -2, NumberRange{-7, 50}, -9, false}, {10, 5, NumberRange{1, math.MaxInt64}, 100, true},
	} {
		q := &internalv1.SequenceDef{Next: tt.next, Increment: tt.increment, Min: -100, Max: 100}
		if continuePast(q, tt.used); q.Next != tt.want || q.Exhausted != tt.exhausted {
			t.Errorf("%+v: %v", tt, q)
		}
	}
}
