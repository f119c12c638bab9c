package formats

import (
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// A watermark follows the highest event time, so that one clock ahead of the others would make their records late: one that says 2038, for
// good. Two rules keep it from that, for streams with a bound (max_ahead_us). A record whose event time is further ahead of its tick is a dead
// letter: it can't be true. One that is ahead by less counts, but moves the watermark no further than to its own arrival. The tick is in
// the log, so that whoever reads the record decides alike.

// ahead is how far event times may be ahead of ticks, which are microseconds since the Unix epoch too; 0: there is no bound.
type ahead struct {
	dead  int64 // beyond it a record doesn't decode: the schema's that the record was appended with
	marks int64 // beyond it a record doesn't move the watermark: the schema's that the reader has, which ALTER may have made since
	rules timeRules
}

// clockSlack is how far the watermark may be ahead of an arrival, in microseconds: ticks are a little behind the clocks.
const clockSlack = record.MicrosPerSecond

func aheadOf(s *streamv1.Stream) ahead {
	return ahead{dead: s.MaxAheadUs, marks: s.MaxAheadUs, rules: timeRulesOf(s)}
}

// mark returns what an event time is for the watermark; not ok: it is nothing.
func (a *ahead) mark(event int64, tick ids.Tick) (at int64, ok bool) {
	if a.marks == 0 || tick == 0 {
		return a.rules.shifted(event, tick), true
	}
	return a.rules.shifted(min(event, int64(tick)+clockSlack), tick), !beyond(event, tick, a.marks)
}

// beyond tells whether an event time is more than bound ahead of a tick. Tick 0 is that of what isn't in a log yet.
func beyond(event int64, tick ids.Tick, bound int64) bool {
	return bound > 0 && tick > 0 && event > 0 && event-int64(tick) > bound
}

var errInfiniteEvent = fault.SQL(fault.Invalid, "22008", "the event time of a record cannot be infinite")

// check returns why an event time can't be a record's that is stamped with a tick.
func (a *ahead) check(event int64, tick ids.Tick) error {
	switch {
	case record.IsInfinite(event):
		return errInfiniteEvent
	case beyond(event, tick, a.dead):
		return aheadError(event, tick, a.dead)
	}
	return nil
}

// aheadError says that a record's event time is too far ahead of its tick.
func aheadError(event int64, tick ids.Tick, bound int64) error {
	text := "the event time " + string(record.AppendTimestamp(nil, event)) + " is " + distance(event-int64(tick)) + " ahead of the record's arrival at " +
		string(record.AppendTimestamp(nil, int64(tick))) + ", more than the stream's max_ahead of " + distance(bound)
	for _, unit := range []int64{1e3, 1e6, 1e9} {
		// What is off by one of these factors comes to about now.
		if t := event / unit; t > int64(tick)-20*365*record.MicrosPerDay && !beyond(t, tick, bound) {
			return fault.SQL(fault.Invalid, "22008", "%s; it would be %s in a unit %d times smaller", text, record.AppendTimestamp(nil, t), unit)
		}
	}
	return fault.SQL(fault.Invalid, "22008", "%s", text)
}

// distance writes microseconds for people: 11 years, 36 hours, 15m0s.
func distance(us int64) string {
	const hour = 3600 * record.MicrosPerSecond
	switch {
	case us >= 2*365*record.MicrosPerDay:
		return strconv.FormatInt(us/(365*record.MicrosPerDay), 10) + " years"
	case us >= 3*record.MicrosPerDay:
		return strconv.FormatInt(us/record.MicrosPerDay, 10) + " days"
	case us >= 2*hour:
		return strconv.FormatInt(us/hour, 10) + " hours"
	}
	return (time.Duration(us) * time.Microsecond).Round(time.Second).String()
}
