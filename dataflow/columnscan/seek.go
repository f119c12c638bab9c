package columnscan

import (
	"io"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record/formats"
)

// seekFiles bounds the work of one Seek.
const seekFiles = 64

// Seek returns the offset of a batch, at or after from, before which no row passes the filters of a stage or has a tick above last. It advances
// the decoder's highest event time over the rows in between. The result is from if the column files do not tell.
func Seek(files Files, p ids.PartitionID, dec *formats.Decoder, stage *plan.Stage, from ids.Offset, last ids.Tick) ids.Offset {
	if !Applies(dec.Stream()) {
		return from
	}
	s := NewScanner(Config{Stream: dec.Stream(), Partition: p, Decoder: dec, Stage: stage, eventTimes: true})
	defer s.Close()
	found := from
	for i, more := 0, true; more && i < seekFiles; i++ {
		more = false
		// A file that cannot be read ends the search, because the batches have the same rows.
		from, _ = files.Next(from, func(file io.ReaderAt, size int64) error {
			r, current, err := s.Open(file, size)
			if err != nil || !current || r.Omitted || r.From > from {
				return err
			}
			if _, err := s.Load(from, r.End); err != nil || s.Records() == 0 {
				more = err == nil
				return err
			}
			at, passed, err := s.skipUnselected(last)
			if err == nil {
				found, more = at, passed
			}
			return err
		})
	}
	return found
}

// skipUnselected returns the batch of the first loaded row that is selected or too late. If there is none, passed is true, and it returns the batch
// of the last row.
func (s *Scanner) skipUnselected(last ids.Tick) (batch ids.Offset, passed bool, err error) {
	if err := s.readNumbers(visibleColumn, &s.other[visibleOffsets]); err != nil {
		return 0, false, err
	}
	visible, rowTicks := s.other[visibleOffsets].Values.Ints, s.other[ticks].Values.Ints
	end := s.hi
	if s.all {
		end = s.lo
	} else if len(s.selected) > 0 {
		end = int(s.selected[0])
	}
	if late := slices.IndexFunc(rowTicks[s.lo:end], func(t int64) bool { return ids.Tick(t) > last }); late >= 0 {
		end = s.lo + late
	}
	batch, passed = ids.Offset(visible[min(end, s.hi-1)]), end == s.hi
	s.hi = end
	return batch, passed, s.replay()
}
