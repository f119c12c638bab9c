package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// Some options of a stream do not affect how its records are decoded, so ALTER changes them without a new schema.

// maxTimeRules bounds Stream.EarlierTimeRules.
const maxTimeRules = 1000

func isTimeRule(ch *internalv1.ColumnChange) bool {
	switch ch.What.(type) {
	case *internalv1.ColumnChange_SetWatermarkDelayUs, *internalv1.ColumnChange_SetIdleUs, *internalv1.ColumnChange_SetMaxBehindUs:
		return true
	}
	return false
}

func isOption(ch *internalv1.ColumnChange) bool {
	_, quiet := ch.What.(*internalv1.ColumnChange_SetQuietAfterUs)
	return quiet || isTimeRule(ch)
}

func changesTimeRules(cmd *internalv1.Command) bool {
	return slices.ContainsFunc(cmd.GetAlterColumns().GetChanges(), isTimeRule)
}

// withOptions returns a stream with the options that changes set after a tick. It returns s itself if that has them already.
func withOptions(s *streamv1.Stream, tick uint64, changes []*internalv1.ColumnChange) (*streamv1.Stream, error) {
	next := proto.CloneOf(s)
	for _, ch := range changes {
		switch set := ch.What.(type) {
		case *internalv1.ColumnChange_SetQuietAfterUs:
			next.QuietAfterUs = set.SetQuietAfterUs
		case *internalv1.ColumnChange_SetIdleUs:
			next.IdleUs = set.SetIdleUs
		case *internalv1.ColumnChange_SetMaxBehindUs:
			next.MaxBehindUs = set.SetMaxBehindUs
		case *internalv1.ColumnChange_SetWatermarkDelayUs:
			if next.WatermarkDelayUs = set.SetWatermarkDelayUs; s.WatermarkColumn == "" || s.WatermarkColumn != ch.Column {
				return nil, fault.SQL(fault.Unsupported, "0A000", "cannot add a WATERMARK to %q or move it to another column; create a new stream", s.Name)
			}
		}
	}
	switch {
	case next.WatermarkDelayUs < 0 || next.WatermarkDelayUs == 0 && formats.OriginalDelay(s) > 0: // its views were planned to drop the records that tie with the watermark
		return nil, fault.SQL(fault.Invalid, "22023", "the watermark delay of %q must stay above zero; use INTERVAL '1 microsecond'", s.Name)
	case next.WatermarkDelayUs == s.WatermarkDelayUs && next.IdleUs == s.IdleUs && next.MaxBehindUs == s.MaxBehindUs:
		if next.QuietAfterUs == s.QuietAfterUs {
			return s, nil
		}
		return next, nil
	case len(s.EarlierTimeRules) >= maxTimeRules:
		return nil, fault.New(fault.Exhausted, "%q has reached the limit of %d changes to its watermark; create a new stream", s.Name, maxTimeRules)
	}
	next.EarlierTimeRules = append(next.EarlierTimeRules,
		&streamv1.TimeRules{LastTick: tick, WatermarkDelayUs: s.WatermarkDelayUs, IdleUs: s.IdleUs, MaxBehindUs: s.MaxBehindUs})
	return next, nil
}
