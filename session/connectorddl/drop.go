package connectorddl

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/sinks"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// DropExternalObjects removes what dropped sources and sinks keep in other systems, such as a replication slot. before is the catalog before the
// drop. If the other system does not respond, out receives a notice, unless it is nil.
func (ex *Executor) DropExternalObjects(ctx context.Context, before *catalogcache.Snapshot, out result.Output) error {
	if ex.DryRun != nil {
		return nil
	}
	after := ex.catalog.Snapshot()
	for _, def := range before.State.Streams {
		if def.Connector == nil || catalogcache.IsLane(def) || after.Streams[ids.StreamID(def.Stream.Id)] != nil {
			continue
		}
		if err := ex.dropExternal(ctx, def.Stream.Name, out, func(ctx context.Context) error { return ex.sources.Drop(ctx, before, def) }); err != nil {
			return err
		}
	}
	for _, def := range before.State.Sinks {
		if slices.ContainsFunc(after.State.Sinks, func(d *internalv1.SinkDef) bool { return d.Id == def.Id }) {
			continue
		}
		if err := ex.dropExternal(ctx, def.Name, out, func(ctx context.Context) error { return ex.binder.dropSink(ctx, before, def) }); err != nil {
			return err
		}
	}
	return nil
}

// dropExternal runs the cleanup of one source or sink. Only out can make it fail.
func (ex *Executor) dropExternal(ctx context.Context, name string, out result.Output, drop func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, connectorTimeout)
	defer cancel()
	err := drop(ctx)
	if err == nil {
		return nil
	}
	text := fmt.Sprintf("%q was dropped, but its objects in the other system could not be removed: %v", name, err)
	ex.binder.log.Warn(text)
	if out == nil {
		return nil
	}
	return out.Notice("01000", text)
}

// dropSink removes what a dropped sink keeps in its target. The error contains no secrets.
func (bd *Binder) dropSink(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.SinkDef) error {
	sink, secrets, err := bd.openDropped(ctx, c, def)
	if err == nil {
		defer sink.Close()
		if d, ok := sink.(connect.Dropper); ok {
			err = d.Drop(ctx)
		}
	}
	if err != nil {
		return errors.New(connect.Scrub(err.Error(), secrets))
	}
	return nil
}

func (bd *Binder) openDropped(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.SinkDef) (connect.Sink, []string, error) {
	connector, options, err := bd.Bind(c, def.Connector, sinks.Options)
	secrets := options.Secrets()
	if err != nil {
		return nil, secrets, err
	}
	reads := c.SinkReads(def)
	if reads == nil {
		reads = &sql.Object{Kind: syntax.ObjectStream} // the input is irrelevant for the cleanup
	}
	spec, err := bd.SinkSpec(c, def, reads, options)
	if err != nil {
		return nil, secrets, err
	}
	sink, err := connector.OpenSink(ctx, spec)
	return sink, secrets, err
}
