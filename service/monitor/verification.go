package monitor

import (
	"context"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/service/verifier"
)

// Verifier reports what the verifications of views have found.
type Verifier interface {
	Differences() []health.Difference
	Statuses(context.Context) func(*internalv1.ViewDef) verifier.Status
	Metrics() verifier.Metrics
}

func (mon *Monitor) reportVerification(s *Scrape) {
	m := mon.Verifier.Metrics()
	for of, c := range map[string]verifier.Counts{"rows": m.Rows, "replicas": m.Replicas} {
		s.Put("view_verifications_total", float64(c.Equal), of, "equal")
		s.Put("view_verifications_total", float64(c.Different), of, "different")
		s.Put("view_verifications_total", float64(c.Skipped), of, "skipped")
	}
	s.Put("view_verification_seconds_total", m.Cost.Seconds())
	s.Put("views_differing", float64(m.Differing))
}
