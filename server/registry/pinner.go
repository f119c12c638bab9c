package registry

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// Cluster is what a Pinner needs of its node.
type Cluster interface {
	// Stream returns the current definition of a stream, or of the stream that a lane belongs to; nil if there is none.
	Stream(id uint64) *streamv1.Stream
	// Closed waits for a tick, no lower than least, that all of the stream's partitions have closed.
	Closed(ctx context.Context, stream *streamv1.Stream, least ids.Tick) (ids.Tick, error)
	// Pin returns when Stream shows the command's effect.
	Pin(ctx context.Context, c *internalv1.PinAvroSchemas) error
}

// Pinner copies schemas from the registry into the definitions of Avro and protobuf streams when their readers need them. See record.AvroSource.
type Pinner struct {
	registry *Registry
	cluster  Cluster
	log      *slog.Logger
	turn     chan struct{} // held while one ID is pinned: the readers of all partitions meet it at once
	requests chan pinRequest
}

type pinRequest struct {
	stream uint64
	id     uint32
	tick   ids.Tick
}

const (
	// maxPinRequests bounds the queue of Request. A reader whose request is dropped asks again.
	maxPinRequests = 256
	// pinTimeout bounds one attempt.
	pinTimeout = 30 * time.Second
)

// NewPinner returns a Pinner. Request has no effect until Run is called.
func NewPinner(r *Registry, c Cluster, log *slog.Logger) *Pinner {
	return &Pinner{registry: r, cluster: c, log: log, turn: make(chan struct{}, 1), requests: make(chan pinRequest, maxPinRequests)}
}

// Run serves the queue of Request until ctx ends.
func (p *Pinner) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-p.requests:
			if _, err := p.pin(ctx, r); err != nil && ctx.Err() == nil && fault.KindOf(err) != fault.NotFound {
				p.log.Warn("a schema of the registry cannot be fetched; the views that need it wait and retry", "stream", r.stream, "schema", r.id, "error", err)
			}
		}
	}
}

// Request is a record.AvroSource that never blocks. View workers use it, because reading the registry needs a view worker too.
func (p *Pinner) Request(stream uint64, id uint32, tick ids.Tick) (*millracev1.Avro, error) {
	def := p.cluster.Stream(stream)
	if formats.AvroCovers(def.GetAvro(), id, tick) {
		return def.Avro, nil
	}
	select {
	case p.requests <- pinRequest{stream, id, tick}:
	default:
	}
	return nil, formats.AvroPending(def.GetName(), id)
}

// Source returns a record.AvroSource that waits, until ctx ends.
func (p *Pinner) Source(ctx context.Context) formats.AvroSource {
	return func(stream uint64, id uint32, tick ids.Tick) (*millracev1.Avro, error) {
		pins, err := p.pin(ctx, pinRequest{stream, id, tick})
		if err != nil && ctx.Err() != nil {
			return p.Request(stream, id, tick) // so that callers with short deadlines get there eventually
		}
		return pins, err
	}
}

// pin makes the stream's pins cover a request. With tick 0, it leaves an unregistered ID uncovered.
func (p *Pinner) pin(ctx context.Context, r pinRequest) (*millracev1.Avro, error) {
	ctx, cancel := context.WithTimeout(ctx, pinTimeout)
	defer cancel()
	covered := func() (*streamv1.Stream, bool) {
		def := p.cluster.Stream(r.stream)
		return def, def != nil && formats.AvroCovers(def.Avro, r.id, cmp.Or(r.tick, ^ids.Tick(0)))
	}
	if def, ok := covered(); ok {
		return def.Avro, nil
	}
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return nil, fault.Wrap(fault.Unavailable, ctx.Err(), "fetching schema %d", r.id)
	}
	def, ok := covered()
	if def == nil {
		return nil, fault.New(fault.NotFound, "the stream was dropped")
	}
	if ok {
		return def.Avro, nil
	}
	cmd, err := p.command(ctx, def, r)
	if err == nil && cmd != nil {
		err = p.cluster.Pin(ctx, cmd)
	}
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "fetching schema %d for %q", r.id, def.Name)
	}
	return p.cluster.Stream(r.stream).GetAvro(), nil
}

func (p *Pinner) command(ctx context.Context, def *streamv1.Stream, r pinRequest) (cmd *internalv1.PinAvroSchemas, err error) {
	schema := p.registry.cached(r.id)
	if schema == nil {
		// The tick is closed before the registry is read. A producer registers before it appends, so the gap cannot cover a valid record.
		var closed ids.Tick
		if r.tick != 0 {
			if closed, err = p.cluster.Closed(ctx, def, r.tick); err != nil {
				return nil, err
			}
		}
		var gap *millracev1.AvroGap
		if schema, gap, err = p.registry.fetch(ctx, r.id); err != nil || schema == nil && r.tick == 0 {
			return nil, err
		}
		if schema == nil {
			gap.ThroughTick = uint64(closed)
			return &internalv1.PinAvroSchemas{Stream: def.Id, Gaps: []*millracev1.AvroGap{gap}}, nil
		}
	}
	pin, err := pinOf(r.id, schema, def.Format)
	return &internalv1.PinAvroSchemas{Stream: def.Id, Schemas: []*millracev1.AvroSchema{pin}}, err
}

// Admit returns def with the schemas that are needed to find the keys of records about to be appended. A table refuses a record with an
// unregistered ID: it would be placed without its key, and become a second row for that key if the ID were registered before it is read.
func (p *Pinner) Admit(ctx context.Context, def *streamv1.Stream, values iter.Seq[[]byte]) (*streamv1.Stream, error) {
	if !formats.UsesRegistry(def) || !formats.HasKey(def) {
		return def, nil
	}
	pins := def.Avro
	for value := range values {
		id, ok := formats.AvroID(value)
		if !ok || formats.PinnedAvro(pins, id) != nil {
			continue
		}
		var err error
		if pins, err = p.Pin(ctx, def.Id, id); err != nil {
			return nil, err
		}
		if formats.PinnedAvro(pins, id) != nil {
			continue
		}
		if len(def.PrimaryKey) == 0 {
			break // one look at the registry for each batch of invalid records is enough
		}
		return nil, fault.New(fault.Invalid, "a record for table %q names schema %d, which is not in the cluster's schema registry or exceeds the table's limit for schemas; "+
			"set the producer's schema.registry.url to a node's HTTP address", def.Name, id).WithReason(recordbatch.ReasonInvalidRecord)
	}
	if pins != def.Avro {
		def = proto.CloneOf(def)
		def.Avro = pins
	}
	return def, nil
}

// Pin pins a schema for a record that is about to be appended, and returns the stream's pins. It pins no gap if the ID is not registered.
func (p *Pinner) Pin(ctx context.Context, stream uint64, id uint32) (*millracev1.Avro, error) {
	return p.pin(ctx, pinRequest{stream: stream, id: id})
}
