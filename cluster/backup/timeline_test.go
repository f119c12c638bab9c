package backup

import (
	"testing"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestTimelines backs up clusters that have the same ID and the same entries, singly and continuously.
func TestTimelines(t *testing.T) {
	restored := func(through uint64) []*internalv1.LostTicks {
		return []*internalv1.LostTicks{{After: 1, Through: through}}
	}
	singleStore, _ := openFolder(t)
	seriesStore, _ := openFolder(t)
	single, series := &fakeCluster{t: t, id: "c0ffee", first: 1, epoch: 1}, &fakeCluster{t: t, id: "c0ffee", first: 1, epoch: 1}
	round := newRounds(t, seriesStore, series, func(error) {})
	for _, c := range []struct {
		name  string
		state *internalv1.ClusterState
		full  bool
	}{
		{"restored", &internalv1.ClusterState{LostTicks: restored(2)}, true},
		{"with a new primary", &internalv1.ClusterState{LostTicks: restored(2), Partitions: []*internalv1.PartitionConfig{{Epoch: 2}}}, false},
		{"restored again", &internalv1.ClusterState{LostTicks: restored(3)}, true},
		{"recovered by force", &internalv1.ClusterState{LostTicks: restored(3), Partitions: []*internalv1.PartitionConfig{{ForcedEpoch: 2}}}, true},
		{"with more partitions", &internalv1.ClusterState{LostTicks: restored(3), Partitions: []*internalv1.PartitionConfig{{ForcedEpoch: 2}, {}}}, false},
	} {
		catalog, err := proto.Marshal(c.state)
		if err != nil {
			t.Fatal(err)
		}
		single.catalog, series.catalog = catalog, catalog
		single.end += 10
		if _, _, err := single.take(singleStore); err != nil {
			t.Fatal(err)
		}
		if full := len(single.read) == int(single.end); full != c.full {
			t.Errorf("%s: a single backup has read %d of %d entries", c.name, len(single.read), single.end)
		}
		r := round()
		m, err := ReadManifest(t.Context(), seriesStore, r.Backup)
		if err != nil {
			t.Fatal(err)
		}
		if full := len(series.read) == int(series.end); full != c.full || (m.CountedBackup == "") != c.full {
			t.Errorf("%s: a round has read %d of %d entries, and continues backup %q", c.name, len(series.read), series.end, m.CountedBackup)
		}
	}
}
