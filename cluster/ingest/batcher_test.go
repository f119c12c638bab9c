package ingest

import (
	"testing"

	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/replica"
)

// A batch is resent only if it is certain that no log contains it.
func TestNotAppended(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{nil, false},
		{fault.New(fault.NotPrimary, "it has moved"), true},
		{fault.New(fault.NotPrimary, "it has moved").WithReason("OUTCOME_UNKNOWN"), false},
		{fault.New(fault.Unavailable, "no tick yet").WithReason(replica.ReasonNotOpen), true},
		{fault.FromGRPC(status.Convert(fault.New(fault.Unavailable, "no tick yet").WithReason(replica.ReasonNotOpen)).Err()), true},
		{fault.New(fault.Unavailable, "the connection broke"), false},
	} {
		if got := notAppended(c.err); got != c.want {
			t.Errorf("%v: %v", c.err, got)
		}
	}
}
