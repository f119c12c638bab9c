package ddl

import (
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/sample"
)

// checkStaysMetricsStream refuses a job after which a metrics stream would be an ordinary one. PromQL would then read its rows instead of its index,
// and silently miss the native histograms and the translated names of OpenTelemetry.
func (al *Alterer) checkStaysMetricsStream(c *catalogcache.Snapshot, relation string, plan *internalv1.JobPlan) error {
	o := c.ByName[relation]
	if o == nil || !sample.IsStream(o.Stream) {
		return nil
	}
	al.listUnaffected(c, plan)
	after, _, err := catalog.Rehearse(c.State, plan)
	if err != nil {
		return nil // the job fails in the same way
	}
	for _, def := range after.Streams {
		if def.Stream.Id == o.Stream.Id && !sample.IsStream(def.Stream) {
			return fault.SQL(fault.Conflict, "55000", "%q would no longer be a metrics stream, so PromQL would miss its native histograms and rename its "+
				"OpenTelemetry metrics; it must keep the columns %s with their types, so create a view with the columns that you need instead",
				c.ShortName(relation), strings.Join(sample.Columns(), ", "))
		}
	}
	return nil
}
