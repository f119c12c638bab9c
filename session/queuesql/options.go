package queuesql

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	minLockTimeout = 100 * time.Millisecond
	maxAttempts    = 10_000
)

func defaultOptions() *internalv1.QueueOptions {
	return &internalv1.QueueOptions{
		LockTimeoutUs: new((30 * time.Second).Microseconds()), MaxAttempts: new(uint32(5)), BackoffUs: new(int64(0)), MaxBackoffUs: new(time.Hour.Microseconds()),
	}
}

// setOption stores one option in a definition. The caller handles dead_letters.
func setOption(st *syntax.Base, def *internalv1.QueueDef, o syntax.Option) (err error) {
	value, to := &syntax.Operand{At: syntax.At(o.ValueAt), Text: o.Value}, def.Options
	duration := func() *int64 {
		var us int64
		us, err = durationOf(st, value)
		return &us
	}
	switch o.Name {
	case syntax.OptionLockTimeout:
		if to.LockTimeoutUs = duration(); err == nil && *to.LockTimeoutUs < minLockTimeout.Microseconds() {
			err = st.Src.Fail(o.ValueAt, syntax.StateParameter, "", "%s must be at least %v", o.Name, minLockTimeout)
		}
	case syntax.OptionBackoff:
		to.BackoffUs = duration()
	case syntax.OptionMaxBackoff:
		to.MaxBackoffUs = duration()
	case syntax.OptionDelay:
		to.DelayUs = *duration()
	case syntax.OptionMaxAttempts:
		var n int
		n, err = countOf(st, value, o.Name, maxAttempts)
		to.MaxAttempts = new(uint32(n))
	case syntax.OptionDeliverAt:
		to.DeliverAt = o.Value
	case syntax.OptionOrdered:
		var v record.Value
		v, err = syntax.ParseLiteral(st.Src, o.ValueAt, record.Boolean, o.Value)
		to.Ordered = v.Int != 0
	case syntax.OptionQueueStart:
		if def.StartNow = o.Value == "now"; !def.StartNow && o.Value != "earliest" {
			err = st.Src.Fail(o.ValueAt, syntax.StateParameter, "write 'earliest' or 'now'", "malformed %s %q", o.Name, o.Value)
		}
	}
	return err
}

// Definition returns the statement that creates a queue.
func Definition(c *catalogcache.Snapshot, q *internalv1.QueueDef) string {
	o := q.Options
	options := []string{fmt.Sprintf("%s = %d", syntax.OptionMaxAttempts, o.GetMaxAttempts())}
	add := func(set bool, name, value string) {
		if set {
			options = append(options, name+" = "+syntax.LiteralText(value))
		}
	}
	add(true, syntax.OptionLockTimeout, syntax.DurationText(o.GetLockTimeoutUs()))
	add(o.GetBackoffUs() != 0, syntax.OptionBackoff, syntax.DurationText(o.GetBackoffUs()))
	add(o.GetMaxBackoffUs() != defaultOptions().GetMaxBackoffUs(), syntax.OptionMaxBackoff, syntax.DurationText(o.GetMaxBackoffUs()))
	add(o.DeliverAt != "", syntax.OptionDeliverAt, o.DeliverAt)
	add(o.DelayUs != 0, syntax.OptionDelay, syntax.DurationText(o.DelayUs))
	add(o.Ordered, syntax.OptionOrdered, "true")
	add(q.StartNow, syntax.OptionQueueStart, "now")
	_, letters := c.Split(c.Streams[ids.StreamID(q.DeadLetters)].Stream.Name)
	add(true, syntax.OptionDeadLetters, letters)
	qualified := func(stored string) string {
		if schema, name := c.Split(stored); schema != syntax.PublicSchema {
			return syntax.Quoted(schema) + "." + syntax.Quoted(name)
		}
		return syntax.Quoted(stored)
	}
	return fmt.Sprintf("CREATE QUEUE %s ON %s WITH (%s)", qualified(q.Name), qualified(c.QueueSource(q)), strings.Join(options, ", "))
}
