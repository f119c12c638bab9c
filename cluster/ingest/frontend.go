package ingest

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// Frontend serves the appends of gRPC clients. Unlike the Appender, it counts their dead letters and deduplicates them.
type Frontend struct {
	*Appender
	Dedup *Deduplicator
}

// Append implements millracev1.IngestServer.
func (f Frontend) Append(ctx context.Context, req *millracev1.AppendRequest) (*millracev1.AppendResponse, error) {
	return f.call(ctx, req, (&pipeline{Frontend: f}).start)
}

// Serve serves a call of AppendStream.
func (f Frontend) Serve(stream Stream) error { return f.serve(stream, (&pipeline{Frontend: f}).start) }

// maxGroupBytes bounds the requests that share a commit. A larger request has its own.
const maxGroupBytes = 4 << 20

// pipeline starts the requests of one call. Those that are deduplicated commit in order, while the call reads further ones.
type pipeline struct {
	Frontend

	mu      sync.Mutex
	waiting []*deduplicated // bounded by the call's bytes in flight
	running bool            // a goroutine is in drain
}

// deduplicated is a valid request with a producer or an idempotency key.
type deduplicated struct {
	*request
	def *streamv1.Stream
	who access.Identity
}

func (p *pipeline) start(ctx context.Context, r *request) {
	once := r.Producer != "" || r.Sequence != 0 || r.IdempotencyKey != ""
	def, underPolicies, err := p.validate(ctx, r)
	var who access.Identity
	if err == nil && once {
		who, err = p.Auth.Who(ctx)
		err = cmp.Or(err, p.checkDeduplicated(r))
	}
	if err == nil {
		err = p.countDeadLetters(ctx, def, r)
	}
	switch {
	case err != nil:
		p.refuse(r, err)
	case once:
		p.enqueue(ctx, &deduplicated{r, def, who})
	default:
		p.startValid(ctx, r, def, underPolicies)
	}
}

// checkDeduplicated validates the fields by which a request is deduplicated.
func (p *pipeline) checkDeduplicated(r *request) (err error) {
	switch {
	case r.Batch != nil:
		err = fault.New(fault.Invalid, "a batch cannot have a producer or an idempotency key; set its producer_id and its own sequence")
	case r.IdempotencyKey != "" && (r.Producer != "" || r.Sequence != 0):
		err = fault.New(fault.Invalid, "a request must have either an idempotency key or a producer, not both")
	case r.IdempotencyKey != "":
		err = access.CheckClientName("idempotency key", r.IdempotencyKey)
	case r.Producer == "" || r.Sequence == 0:
		err = fault.New(fault.Invalid, "a request must have both a producer and a sequence, which starts at 1")
	default:
		err = access.CheckClientName("producer", r.Producer)
	}
	if err != nil {
		return err
	}
	// An older node would ignore these fields in a retry.
	return catalog.RequireUpgrade(p.Applied.State(), "an append with a producer or an idempotency key")
}

func (p *pipeline) enqueue(ctx context.Context, r *deduplicated) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting = append(p.waiting, r); !p.running {
		p.running = true
		p.Scope.Go(func() { p.drain(ctx) })
	}
}

func (p *pipeline) drain(ctx context.Context) {
	for group := p.nextGroup(); group != nil; group = p.nextGroup() {
		p.commitGroup(ctx, group)
	}
}

// nextGroup removes the first waiting request, and the further ones of its producer that can share its commit.
func (p *pipeline) nextGroup() (group []*deduplicated) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running = len(p.waiting) > 0; !p.running {
		return nil
	}
	first, size := p.waiting[0], 0
	p.waiting = slices.DeleteFunc(p.waiting, func(r *deduplicated) bool {
		if r != first && (first.Producer == "" || r.Producer != first.Producer || r.def.Id != first.def.Id) {
			return false
		}
		// The size only grows, so no request overtakes one that did not fit.
		if size += r.records.Bytes(); r != first && (size > maxGroupBytes || len(group) == rememberedRequests) {
			return false
		}
		group = append(group, r)
		return true
	})
	return group
}

// commitGroup commits some requests, and answers each.
func (p *pipeline) commitGroup(ctx context.Context, group []*deduplicated) {
	var results []result
	err := p.Scope.Guarded(func() (err error) {
		if group[0].Producer != "" {
			results, err = p.Dedup.appendSequenced(ctx, group)
		} else {
			results, err = p.Dedup.appendKeyed(ctx, group[0])
		}
		return err
	})()
	for i, r := range group {
		switch {
		case err != nil && len(group) > 1 && !fault.Retryable(err) && ctx.Err() == nil: // the records of one request may be the cause
			p.commitGroup(ctx, group[i:i+1])
		case err != nil:
			p.refuse(r.request, err)
		case results[i].refusal != nil:
			p.refuse(r.request, results[i].refusal)
		default:
			p.finish(r.request, results[i].response, nil)
		}
	}
}

// result is the response to a deduplicated request, or the reason why it alone was refused.
type result struct {
	response *millracev1.AppendResponse
	refusal  error
}
