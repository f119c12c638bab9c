package catalog

import (
	"bytes"
	"testing"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

func TestWithPortablePlans(t *testing.T) {
	encode := func(corrected bool) []byte {
		filter := &plan.Filter{Pred: plan.Expr{Kind: plan.ExprNot, Type: record.Boolean, Args: []plan.Expr{{Kind: plan.ExprCall, Type: record.Boolean, Func: "regexp_like", Corrected: corrected}}}}
		encoded, err := plan.Marshal(&plan.Plan{Version: plan.Version, Stages: []plan.Stage{{Ops: []plan.Op{{Kind: plan.OpFilter, Filter: filter}}}}})
		if err != nil {
			t.Fatal(err)
		}
		return encoded
	}
	cmd := &internalv1.Command{Op: &internalv1.Command_CreateView{CreateView: &internalv1.CreateView{Dependents: []*internalv1.RebuiltView{{Plan: encode(true)}}}}}
	for _, version := range []uint32{PreviousVersion, CurrentVersion} {
		got := WithPortablePlans(&internalv1.ClusterState{Version: version}, cmd).GetCreateView().Dependents[0].Plan
		if !bytes.Equal(got, encode(version == CurrentVersion)) {
			t.Errorf("at version %d, the plan is %s", version, got)
		}
	}
}
