package exchange

import (
	"fmt"
	"slices"
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

func TestReportRoutes(t *testing.T) {
	var partitions []*internalv1.PartitionConfig
	for p := range 10 {
		partitions = append(partitions, &internalv1.PartitionConfig{Primary: nodeName(p % 5)})
	}
	r, now := reportRoutes{self: "n0"}, time.Unix(1000, 0)
	expect := func(when string, want ...internalv1.ClosedReports) {
		t.Helper()
		if got := []internalv1.ClosedReports{r.reports("n1"), r.reports("n2"), r.reports("n4")}; !slices.Equal(got, want) {
			t.Fatalf("%s: %v, want %v", when, got, want)
		}
	}
	r.configure(partitions[:4])
	expect("with four nodes", reportsDirect, reportsDirect, reportsDirect)
	r.configure(partitions)
	r.heard("n4", 100, []uint32{0, 1, 2, 3, 4, 5, 7, 8, 9})
	r.heard("n1", 100, []uint32{6})
	r.check(100, now)
	expect("while the relay lags for n1", reportsDirect, reportsWithData, reportsRelayed)
	r.heard("n4", 100, []uint32{6})
	r.check(100, now.Add(directFor/2))
	expect("just after that", reportsDirect, reportsWithData, reportsRelayed)
	r.check(100, now.Add(directFor))
	expect("later", reportsWithData, reportsWithData, reportsRelayed)
}

func nodeName(i int) string { return fmt.Sprint("n", i) }
