package sources

import (
	"context"

	"github.com/millrace/millrace/connect"
)

// LegacyPositions reads the positions that release 0.2.0 stored as offsets of a consumer group.
type LegacyPositions interface {
	// SourcePositions fences the stream's Kafka producer, aborts its open transaction, and returns the committed positions of a round.
	SourcePositions(ctx context.Context, stream, round uint64) (map[string]string, error)
}

// legacyCaptureSplit is the only split that a captured table had.
const legacyCaptureSplit = "changes"

// migrate copies the positions of a job that has not run since release 0.2.0 into its first checkpoint. Such a job has one target.
func (r *Runner) migrate(ctx context.Context, j *Job, at *checkpoint, changed changes) error {
	def := j.Targets[0]
	id, round := def.Stream.Id, def.Connector.GetRound()
	var connector *connect.Connector
	if j.Builtin == nil {
		var err error
		if connector, _, err = r.bind(j.Catalog, def, ""); err != nil {
			return err
		}
	}
	positions, err := r.Legacy.SourcePositions(ctx, id, round)
	if err != nil {
		return err
	}
	at.setTarget(changed, id, targetState{Round: round})
	if connector != nil && connector.OpenCapture != nil {
		at.positions[id] = positions[legacyCaptureSplit]
		return nil
	}
	for split, position := range positions {
		at.setSplit(changed, split, position)
	}
	return nil
}
