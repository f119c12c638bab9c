package catalog

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// TestObjectLimit checks that the higher limit applies only after the upgrade, because nodes of the previous release reject the same command.
func TestObjectLimit(t *testing.T) {
	for _, c := range []struct {
		version  uint32
		objects  int
		accepted bool
	}{
		{release02, 9_999, true}, {release02, 10_000, false}, {CurrentVersion, 19_999, true}, {CurrentVersion, 20_000, false},
	} {
		st := &internalv1.ClusterState{Version: c.version, ClusterId: "c", PartitionCount: 1, NextObjectId: uint64(c.objects) + 1}
		for id := range uint64(c.objects) {
			st.PlainViews = append(st.PlainViews, &internalv1.PlainViewDef{Id: id + 1, Name: fmt.Sprint("v", id)})
		}
		_, _, err := Apply(st, 1, &internalv1.Command{Version: c.version, Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
			Def: &internalv1.StreamDef{Stream: &streamv1.Stream{Name: "s", Columns: []*millracev1.Column{{Name: "id", Type: "bigint"}}}},
		}}})
		if c.accepted && err != nil || !c.accepted && fault.KindOf(err) != fault.Exhausted {
			t.Errorf("version %d with %d objects: got error %v", c.version, c.objects, err)
		}
	}
}
