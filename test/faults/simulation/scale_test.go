package simulation

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
)

var (
	scaleNodes   = flag.String("scale.nodes", "", "the sizes of the clusters that TestScale measures, such as 3,12,100")
	viewsPerNode = flag.Int("scale.views", 20, "the views for each node in TestScale")
)

// TestScale is make simulate-scale. Partitions, views and load grow with the nodes, so each node's share stays the same. The run
// fails if a view is wrong or unavailable, also after the join and the loss of a zone.
func TestScale(t *testing.T) {
	if *scaleNodes == "" {
		t.Skip("run it with make simulate-scale")
	}
	for size := range strings.SplitSeq(*scaleNodes, ",") {
		nodes, err := strconv.Atoi(size)
		if err != nil {
			t.Fatal(err)
		}
		w, err := Parse(fmt.Sprintf("cluster nodes=%d partitions=4 views=%d zones=true latency=200us", nodes, nodes**viewsPerNode))
		if err != nil {
			t.Fatal(err)
		}
		r := runIn(t.Context(), os.Args[0], w, "GOGC=100")
		if r.Check != "" {
			t.Fatalf("%d nodes: %v\n%s", nodes, r, keep(fmt.Sprint("scale-", nodes), r))
		}
		fmt.Printf("%d nodes, %d partitions, %d views\n%-12s %14s %20s %20s\n", nodes, nodes*partitionsPerNode, nodes**viewsPerNode, "", "messages", "busiest: messages", "bytes")
		for _, c := range r.Costs {
			fmt.Printf("%-12s %14.3f %20.3f %20.1f\n", c.Operation, c.Messages, c.BusiestMessages, c.BusiestBytes)
		}
	}
}
