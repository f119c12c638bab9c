package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql/syntax"
)

const second = int64(time.Second / time.Microsecond)

// The start of a test that does not set its clock, and the range of the clock.
var (
	defaultStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	earliest     = time.Date(1971, 1, 1, 0, 0, 0, 0, time.UTC)
	latest       = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
)

// clock is the time of a project's test, in whole seconds.
//
// Ticks must differ, so the node's time is a fraction of a second later. That fraction only grows, also when the clock moves. A timer that is
// started in one second has therefore always fired in the second in which it is due.
type clock struct {
	seconds int64        // microseconds since the epoch, without the fraction
	node    atomic.Int64 // with the fraction at the last move
}

// newClock starts at the time of the script's first clock command, unless a command before that needs a time.
func newClock(s *Script) *clock {
	c := &clock{seconds: defaultStart.UnixMicro()}
	first := s.Commands[max(0, slices.IndexFunc(s.Commands, func(c *Command) bool { return c.Name != "follow" }))]
	if at, err := parseTime(first.Arguments); first.Name == "clock" && err == nil && checkTime(at) == nil { // otherwise the command reports the error
		c.seconds = at
	}
	c.node.Store(c.seconds + plan.NowStep)
	return c
}

func (c *clock) read() time.Time { return time.UnixMicro(c.node.Load()) }

// checkDrift fails before the fraction reaches a second. c may be nil.
func (c *clock) checkDrift(tick uint64) error {
	if c != nil && int64(tick) >= c.seconds+second-2*plan.NowStep {
		return errors.New("the test has too many steps to keep its clock exact; divide it into several files")
	}
	return nil
}

func parseTime(text string) (int64, error) {
	v, err := record.ParseText(record.TimestampTZ, strings.Trim(text, `'"`))
	return v.Int, err
}

func checkTime(at int64) error {
	if at%second != 0 || at < earliest.UnixMicro() || at >= latest.UnixMicro() {
		return fmt.Errorf("the clock of a test has whole seconds in the years %d to %d", earliest.Year(), latest.Year()-1)
	}
	return nil
}

// moveTime runs the commands clock, advance and watermark.
func (r *runner) moveTime(ctx context.Context, command, arguments string) (err error) {
	var to int64
	switch {
	case r.clock == nil:
		return fmt.Errorf("%s needs a project", command)
	case command == "watermark":
		return r.setWatermark(ctx, arguments)
	case command == "clock":
		to, err = parseTime(arguments)
	default:
		sum := fmt.Sprintf("SELECT to_timestamp(%d) + %s::interval AS at", r.clock.seconds/second, syntax.LiteralText(strings.Trim(arguments, `'"`)))
		if r.query(ctx, sum, func(row map[string]record.Value) { to = row["at"].Int }) != nil {
			err = fmt.Errorf("invalid interval %q; write it like 90 seconds or 1 day", arguments)
		}
	}
	if err != nil {
		return err
	}
	return r.setClock(ctx, to)
}

func (r *runner) setClock(ctx context.Context, to int64) error {
	c := r.clock
	if err := checkTime(to); err != nil || to == c.seconds {
		return err
	}
	if to < c.seconds {
		return fmt.Errorf("the clock is at %s, and cannot go back; to start earlier, make clock the first command", c.read().UTC().Format(time.DateTime))
	}
	next := plan.NowAt(int64(max(r.tick, r.client.SeenTick()))) + plan.NowStep + to - c.seconds
	c.seconds = to
	c.node.Store(next)
	// The node refuses a tick far ahead of those that it has issued.
	return retry.Do(ctx, func(int) time.Duration { return time.Millisecond }, func(int) (bool, error) {
		err := r.query(ctx, "SELECT now()", nil)
		return err == nil && r.tick < uint64(next), err
	})
}

// setWatermark raises the watermark of a stream as a record would. That cannot be from the future, so the clock moves too if it is behind.
func (r *runner) setWatermark(ctx context.Context, arguments string) error {
	name, text := firstWord(arguments)
	at, err := parseTime(text)
	if err != nil {
		return fmt.Errorf("write watermark STREAM TIME: %w", err)
	}
	info, err := r.client.Stream(ctx, name)
	if err != nil {
		return err
	}
	if info.Stream.WatermarkColumn == "" || !streamv1.FromPublic(info.Stream).WatermarkMarkers {
		return fmt.Errorf("%q is not a stream of the project with a WATERMARK", name)
	}
	at += info.Stream.WatermarkDelayUs
	if err := r.setClock(ctx, max(r.clock.seconds, (at+second-1)/second*second)); err != nil {
		return err
	}
	return r.append(ctx, name, string(formats.WatermarkMarker(at)))
}
