package jobs

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Upgrades brings stored results under the current rules. See session.Server. Its methods may be repeated, and return findings for the objects that
// need a decision of the operator.
type Upgrades interface {
	// MigrateTable recomputes the generated columns of a table, and validates its constraints.
	MigrateTable(ctx context.Context, log uint64) (*internalv1.UpgradeFinding, error)
	// MigrateViews replaces the views whose results may be wrong, and waits for their swaps.
	MigrateViews(context.Context, *internalv1.Upgrade) ([]*internalv1.UpgradeFinding, error)
}

// upgrade does the only step of the upgrade job. It fails with catalog.InconsistentState while there are findings, so that the step is repeated.
func (r *Runner) upgrade(ctx context.Context, job *internalv1.Job) error {
	if catalog.DeletesRestoredRows(r.Applied.State()) { // a rebuilt view must not start from these rows
		return fault.New(fault.Unavailable, "the restored cluster is still deleting erased rows")
	}
	record := update(job, internalv1.UpdateJob_ACTION_RECORD)
	var postponed error
	for _, s := range r.Applied.State().Streams {
		if !s.Unmigrated {
			continue
		}
		finding, err := r.Upgrades.MigrateTable(ctx, s.Stream.Id)
		if finding != nil {
			record.Findings = append(record.Findings, finding)
		} else if err == nil { // the next attempt need not read the table again
			done := update(job, internalv1.UpdateJob_ACTION_RECORD)
			done.MigratedTable = s.Stream.Id
			err = r.propose(ctx, done)
		}
		if err != nil { // a busy table must not delay the views
			postponed = err
		}
	}
	views, err := r.Upgrades.MigrateViews(ctx, job.Upgrade)
	if err != nil {
		return err
	}
	if postponed != nil {
		return postponed
	}
	all := append(record.Findings, views...)
	record.Findings = all[:min(len(all), catalog.MaxFindings)]
	if !slices.EqualFunc(record.Findings, job.Upgrade.Findings, func(a, b *internalv1.UpgradeFinding) bool { return proto.Equal(a, b) }) {
		if err := r.propose(ctx, record); err != nil {
			return err
		}
	}
	if len(all) > 0 {
		return fault.SQL(fault.Invalid, catalog.InconsistentState, "objects that cannot be migrated: %d; see SHOW PROBLEMS", len(all))
	}
	return nil
}
