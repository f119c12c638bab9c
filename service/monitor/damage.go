package monitor

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/damage"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/health"
)

// Scrubs reports on the stored data of this node.
type Scrubs interface {
	Status(*catalogcache.Snapshot) *millracev1.NodeScrub
	Counts() damage.Counts
}

// reportDamage reports the metrics of scrubbing, and at most maxLabels locations of damage.
func (mon *Monitor) reportDamage(s *Scrape) {
	status, counts := mon.Scrubs.Status(s.catalog), mon.Scrubs.Counts()
	s.Put("damage_found_total", float64(counts.Found))
	s.Put("damage_repaired_total", float64(counts.Repaired))
	s.Put("scrub_last_success_timestamp_seconds", float64(status.FinishedUs)/1e6)
	open, failing, series := 0, 0, map[[5]string]bool{}
	for _, d := range status.Damage {
		if damage.State(d.State).Open() {
			open++
		}
		var partition, offsets string
		if d.Partition != nil {
			partition = fmt.Sprint(*d.Partition)
		}
		if d.EndOffset > d.StartOffset {
			offsets = fmt.Sprintf("%d-%d", d.StartOffset, d.EndOffset-1)
		}
		if labels := [...]string{d.Kind, cmp.Or(d.Object, d.File), partition, offsets, d.State}; !series[labels] && len(series) < maxLabels {
			series[labels] = true
			s.Put("damage_info", 1, labels[:]...)
		}
	}
	if status.DiskFailing {
		failing = 1
	}
	s.Put("damaged_ranges", float64(open))
	s.Put("disk_failing", float64(failing))
}

// damageNotices returns the nodes' problems with stored data for the cluster's status, which needs neither SQL nor a leader.
func damageNotices(answers []*internalv1.HealthResponse) (notices []string) {
	for _, h := range answers {
		for _, p := range health.DamageProblems(h.GetScrub()) {
			notices = append(notices, p.Text+"; "+p.Advice)
		}
	}
	return notices
}
