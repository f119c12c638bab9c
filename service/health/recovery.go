package health

import (
	"fmt"
	"time"
)

// ForcedRecovery is the name of the problem of a recent recovery that may have undone acknowledged changes.
const ForcedRecovery = "forced_recovery"

// ReportedFor is how long a possible loss is reported if the cluster cannot tell whether it has been repaired.
const ReportedFor = 24 * time.Hour

// Recovery is the last forced recovery of a partition or of the quorum.
type Recovery struct {
	At     time.Time // zero if there was none within ReportedFor
	Quorum bool      // the quorum was recovered within that time
}

func forcedRecovery(r Recovery) []Problem {
	if r.At.IsZero() {
		return nil
	}
	lost, repeat := "records, and brought back deleted or erased rows", "writes, DELETE and ERASE statements"
	if r.Quorum {
		lost, repeat = "records and changes of the catalog, so erased data and revoked privileges may be back", "ERASE, REVOKE, DROP and policy statements"
	}
	return []Problem{{Name: ForcedRecovery, Severity: Warning,
		Text:   fmt.Sprintf("a forced recovery at %s may have lost acknowledged %s", r.At.UTC().Format(time.RFC3339), lost),
		Advice: fmt.Sprintf("repeat the %s that ran since the lost nodes were last in sync with the others. This problem ends after a day", repeat)}}
}
