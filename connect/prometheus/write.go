package prometheus

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
)

// writer writes one commit.
type writer struct {
	*sink
	commit   *connect.Commit
	delivery web.Delivery
	unsent   map[connect.ChangeID]int // the number of samples of each change that the server has not stored
	expired  int                      // samples that were too old
}

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, c *connect.Commit) error {
	w := &writer{sink: s, commit: c}
	w.delivery = web.Delivery{Confirm: w.stored, Pace: &s.pace, Probes: true, Post: func(items []web.Item) error { return s.post(ctx, items) }}
	var all []sample
	size := 0
	for change, err := range c.Marked() {
		if err != nil {
			return err
		}
		before := len(all)
		if all, err = s.samples.append(all, change); err != nil && !change.Confirmed {
			w.delivery.Add(change.ID(), err)
		} else if len(all) == before {
			c.Confirm(change.ID())
		}
		for _, added := range all[before:] {
			size += len(added.series)
		}
		if size >= sortedBytes {
			if err := w.send(ctx, all); err != nil {
				return err
			}
			all, size = all[:0], 0
		}
	}
	if err := w.send(ctx, all); err != nil {
		return err
	}
	s.restarted = s.restarted && int64(c.Tick) < s.opened.Add(ticksAhead).UnixMicro()
	return w.delivery.Report(c)
}

// stored confirms a change once the server has all its samples.
func (w *writer) stored(id connect.ChangeID) {
	if w.unsent[id]--; w.unsent[id] == 0 {
		w.commit.Confirm(id)
	}
}

var errSameSample = errors.New("another row has the same labels and the same time in milliseconds; add a column that distinguishes the rows to the option labels")

// pending returns the samples to send in the order of their times, which the server requires within a series.
func (w *writer) pending(all []sample) (out []sample) {
	// A value comes before the end of its series: the deleted row and the new row may have the same labels.
	slices.SortStableFunc(all, func(a, b sample) int { return cmp.Or(cmp.Compare(a.millis, b.millis), cmp.Compare(a.rank(), b.rank())) })
	first := map[uint64]*sample{} // of each series, at its latest time
	for i, next := range all {
		// Within one request, Prometheus drops the second sample of a series and time without an error.
		if kept := first[next.labels]; kept != nil && kept.millis == next.millis {
			if !next.stale && !next.confirmed && !bytes.Equal(next.series, kept.series) {
				w.delivery.Add(next.id, errSameSample)
			}
		} else if first[next.labels] = &all[i]; !next.confirmed {
			out = append(out, next)
		}
	}
	return out
}

func (w *writer) send(ctx context.Context, all []sample) error {
	all, err := w.refuseExpired(ctx, w.pending(all))
	if err != nil {
		return err
	}
	items := make([]web.Item, len(all))
	w.unsent = map[connect.ChangeID]int{}
	for i, next := range all {
		items[i] = web.Item{ID: next.id, Body: next.series}
		w.unsent[next.id]++
	}
	for part := range slices.Chunk(items, atOnce) {
		if err := w.delivery.Send(part); err != nil {
			return err
		}
	}
	return nil
}

func (s *sink) post(ctx context.Context, items []web.Item) error {
	err := post(ctx, s.client, web.Join(items))
	// Ticks only increase, so such a sample is a repetition. With a time column, it may also be a late row, which must not be dropped silently.
	if s.restarted && s.samples.time < 0 && len(items) == 1 && err != nil && isRepeated(err) {
		return nil
	}
	return err
}

// isRepeated reports whether a sample is refused because its series has one at the same or a later time.
func isRepeated(err error) bool {
	text := strings.ToLower(err.Error())
	return strings.Contains(text, "out of order") || strings.Contains(text, "duplicate sample")
}
