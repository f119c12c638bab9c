package replica

import (
	"testing"

	"github.com/millrace/millrace/partition/logformat"
)

func TestLSNRangesStayBounded(t *testing.T) {
	var l lsnRanges
	for i := range logformat.LSN(10 * maxLSNRanges) {
		l = l.with(lsnRange{i * i, i*i + 1})
	}
	if len(l) > maxLSNRanges {
		t.Fatalf("%d ranges", len(l))
	}
	var g indexGarbage
	if err := g.decode((&indexGarbage{pending: l[:5], active: l[5:]}).append(nil)); err != nil {
		t.Fatal(err)
	}
	for i := range logformat.LSN(10 * maxLSNRanges) {
		if len(g.pending.within(i*i, i*i+1)) != 1 {
			t.Fatalf("LSN %d is not covered", i*i)
		}
	}
}
