package aggregate

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

func TestBucketsAreSpreadEvenly(t *testing.T) {
	labels := &record.Delta{N: 192, Cols: []record.Column{{Type: record.BigInt, N: 192, Ints: bucketLabels(192)}}}
	for _, width := range []int{2, 3, 8, 12, 64} {
		counts := make([]int, width)
		for i := range labels.N {
			counts[ring.Partition(record.AppendPartitionKey(nil, labels, []int{0}, i), width)]++
		}
		if slices.Min(counts) != slices.Max(counts) {
			t.Errorf("%d partitions get %v buckets", width, counts)
		}
	}
}

// Stored views have their values in these buckets.
func TestBucketsAreStable(t *testing.T) {
	b := &buckets{isUsed: make([]bool, 192)}
	got := []int{b.ofInt(64), b.ofInt(127), b.ofInt(128), b.ofInt(-1), b.ofBytes([]byte("visitor")), int(bucketLabels(192)[0])}
	if want := []int{37, 37, 10, 123, 119, 11}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
