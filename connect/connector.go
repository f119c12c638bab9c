package connect

import (
	"context"
	"slices"
	"strings"
)

// Connector is one kind of system.
type Connector struct {
	Type    string   // as statements name it: WITH (connector = 'kafka', ...)
	Aliases []string // that are taken for it
	Example string   // of the options of a connection: url = 'postgres://app@db:5432/shop', password = SECRET name

	// Connection are the options of CREATE CONNECTION. A source or sink without a connection takes them itself.
	Connection []Option
	Source     []Option // besides these, of a stream or table; what all of them have isn't here
	Sink       []Option // likewise

	// Check logs in and out again, so that CREATE CONNECTION tells what is wrong. nil: there is nothing to ask.
	Check func(ctx context.Context, o Options) error
	// OpenSource returns a source; nil: nothing can be read.
	OpenSource func(ctx context.Context, spec SourceSpec) (Source, error)
	// OpenCapture is set instead of OpenSource by a connector that captures the changes of tables from a shared log.
	OpenCapture func(ctx context.Context, spec CaptureSpec) (Capture, error)
	// CaptureOptions names the options in Source that belong to the log reader, such as slot. Tables share a capture only if they agree on these.
	CaptureOptions []string
	// OpenSink returns a sink; nil: nothing can be written.
	OpenSink func(ctx context.Context, spec SinkSpec) (Sink, error)
	// Target identifies what a sink writes to, without connecting, and returns the option that names it. CREATE SINK rejects a second sink with the same
	// target if either sink mirrors its input. If Target is nil or returns an empty target, sinks may share targets.
	Target func(o Options) (option, target string)
}

// Connectors are those that a program has.
type Connectors []*Connector

// Find returns the connector of a type, or of an alias of it, in any case; nil: there is none.
func (c Connectors) Find(name string) *Connector {
	name = strings.ToLower(strings.TrimSpace(name))
	i := slices.IndexFunc(c, func(c *Connector) bool { return c.Type == name || slices.Contains(c.Aliases, name) })
	if i < 0 {
		return nil
	}
	return c[i]
}

// Types returns the names of all, sorted.
func (c Connectors) Types() []string {
	out := make([]string, len(c))
	for i, c := range c {
		out[i] = c.Type
	}
	slices.Sort(out)
	return out
}
