package brokers

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/millrace/millrace/test/kit/process"
)

var remedy = regexp.MustCompile(`ALTER STREAM \S+ RESUME WITH \(.*?\)`)

// lossTrial is a stream of numbers whose topic loses messages.
type lossTrial struct {
	*oracle
	*endpoint
	stream string
}

// checkLosses recreates and trims the topics of sources. Each source must stop, stay stopped while its topic grows, and continue after the remedy in its error.
func (o *oracle) checkLosses(e *endpoint) {
	recreate := func(l lossTrial, messages int) {
		e.remove(l.stream)
		e.create(l.stream)
		l.send(100, messages)
	}
	for _, c := range []struct {
		suffix, cause string
		paused        bool
		lose          func(lossTrial)
	}{
		{"_longer", "recreated", true, func(l lossTrial) { recreate(l, 8) }},
		{"_running", "recreated", false, func(l lossTrial) { recreate(l, 8) }},
		{"_trimmed", "deleted before they were read", true, func(l lossTrial) {
			l.send(50, 3)
			e.trim(l.stream)
			l.send(100, 8)
		}},
	} {
		l := lossTrial{o, e, e.name + c.suffix}
		e.create(l.stream)
		l.send(0, 5)
		o.node.SQL("CREATE STREAM %s (n BIGINT) WITH (connection = %s, %s)", l.stream, e.name, e.source(l.stream))
		l.awaitCount("true", 5)
		if c.paused {
			l.alter("PAUSE")
			l.await("paused", "")
		}
		c.lose(l)
		l.alter("RESUME")
		l.await("failed", c.cause)
		l.send(108, 2)
		l.alter("PAUSE")
		l.await("paused", "")
		l.alter("RESUME")
		message := l.await("failed", c.cause)
		l.awaitCount("true", 5)
		o.node.SQL("%s", remedy.FindString(message))
		l.awaitCount("n >= 100", 10)
		o.node.SQL("DROP STREAM %s", l.stream)
	}
}

func (l lossTrial) send(first, count int) {
	var messages []message
	for n := first; n < first+count; n++ {
		messages = append(messages, message{"k", fmt.Sprintf(`{"n":%d}`, n)})
	}
	l.publish(l.stream, messages...)
}

func (l lossTrial) alter(action string) { l.node.SQL("ALTER STREAM %s %s", l.stream, action) }

// await waits for a state and a part of the last error, and returns that error. It retries a source that failed for another reason, such as a missing topic.
func (l lossTrial) await(state, cause string) (message string) {
	process.Eventually(l.t, func() error {
		status := sourceStatus(l.node, l.stream)
		if message = status["last_error"]; status["state"] == state && strings.Contains(message, cause) {
			return nil
		}
		if status["state"] == "failed" && state == "failed" {
			l.alter("RESUME")
		}
		return fmt.Errorf("%s is not %s with %q: %v", l.stream, state, cause, status)
	})
	return message
}

func (l lossTrial) awaitCount(condition string, want int) {
	l.node.Await(fmt.Sprintf("SELECT count(*) FROM %s WHERE %s", l.stream, condition), fmt.Sprintf("[[%d]]", want))
}
