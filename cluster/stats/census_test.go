package stats

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// A replacement must not take a stream for complete because nobody has asked about it.
func TestCensusOfSomeObjects(t *testing.T) {
	const topic, lane, alias, expiring, kept = 1, 2, 3, 4, 5
	st := &internalv1.ClusterState{PartitionCount: 1}
	for _, s := range []*streamv1.Stream{
		{Id: topic, Name: "topic", RetentionUs: 1}, {Id: lane, Name: "lane", Topic: &millracev1.Topic{LaneOf: topic}}, {Id: alias, Name: "alias", Log: topic},
		{Id: expiring, Name: "expiring", RetentionUs: 1}, {Id: kept, Name: "kept"},
	} {
		st.Streams = append(st.Streams, &internalv1.StreamDef{Stream: s})
	}
	c, err := catalogcache.New(st, nil, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	scope := ScopeOf(c, alias)
	if !slices.Equal(scope, []uint64{topic, lane, alias}) {
		t.Fatalf("the scope of the alias is %v", scope)
	}
	answer := &internalv1.StatsResponse{Partitions: []*internalv1.PartitionStats{{}}, Streams: []*internalv1.StreamStats{{Stream: topic}, {Stream: lane}}}
	for _, removed := range []uint64{0, 1} {
		answer.Streams[1].Removed = removed
		trimmed := CensusOf(c, []*internalv1.StatsResponse{answer}).Within(scope).MayBeTrimmed(c)
		if got, want := []bool{trimmed(topic), trimmed(expiring), trimmed(kept)}, []bool{removed > 0, true, false}; !slices.Equal(got, want) {
			t.Errorf("with %d records removed from the lane, the streams may be trimmed: %v, want %v", removed, got, want)
		}
	}
}
