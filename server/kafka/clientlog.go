package kafka

import (
	"log/slog"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/millrace/millrace/internal/fault"
)

// clientLog is the server's log. It limits the rate of the messages that clients can cause.
type clientLog struct {
	*slog.Logger
	lines     rate.Sometimes // about the mistakes of clients
	defects   rate.Sometimes // about panics, with a stack each
	strangers rate.Sometimes // about clients that do not authenticate, and retry without end
}

func newClientLog(log *slog.Logger) *clientLog {
	return &clientLog{
		Logger:    log,
		lines:     rate.Sometimes{First: 20, Interval: time.Second},
		defects:   rate.Sometimes{First: 5, Interval: time.Minute},
		strangers: rate.Sometimes{First: 1, Interval: time.Minute},
	}
}

// complain logs a client's mistake, at a limited rate.
func (l *clientLog) complain(text string, args ...any) {
	l.lines.Do(func() { l.Warn(text, args...) })
}

// defect logs a panic with its stack, and returns the error for the client.
func (l *clientLog) defect(panicked any) error {
	l.defects.Do(func() {
		l.Error("internal error in a Kafka request; please report it", "panic", panicked, "stack", string(debug.Stack()))
	})
	return fault.New(fault.Internal, "internal error (%v); the node's log says where", panicked)
}

// warnOfIgnored logs the configs without effect to which a client gives another value than the default. Kafka's protocol has no warnings.
func (l *clientLog) warnOfIgnored(topic string, configs map[string]string) {
	for _, config := range topicSettings {
		reason, ignored := strings.CutPrefix(config.doc, noEffect)
		if value, set := configs[config.name]; set && ignored && value != config.value {
			l.Warn("a topic config has no effect", "topic", topic, "config", config.name, "reason", reason)
		}
	}
}
