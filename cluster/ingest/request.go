package ingest

import (
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// request is an append request that is being served.
type request struct {
	*millracev1.AppendRequest
	records  formats.BatchBuilder // instead of AppendRequest.Records
	received time.Time            // when a client's request arrived; zero if another node has forwarded it
	pool     *buffer.Pool         // receives the memory of the batch's payload afterwards; may be nil

	deadLetters     uint32 // see countDeadLetters
	deadLetterError string

	// respond is called once, from any goroutine. It must not block.
	respond func(*millracev1.AppendResponse)
}

// parse sets r.records. A codec may have left them encoded, as the unknown fields of an otherwise empty Records.
func (r *request) parse() (err error) {
	if len(r.Records.GetRecords()) > 0 {
		r.records = formats.EncodeRecords(r.Records.Records)
	} else if r.Records != nil {
		r.records, err = formats.ParseRecords(r.Records.ProtoReflect().GetUnknown())
	}
	return err
}

func (r *request) forwarded() bool { return r.received.IsZero() }

// appendedBytes returns the bytes that the request appends.
func (r *request) appendedBytes() int64 { return int64(len(r.Batch.GetPayload()) + r.records.Bytes()) }

// memory estimates the bytes that the request needs until it is answered. Records are copied into batches.
func (r *request) memory() int64 {
	const overhead = 256
	return overhead + r.appendedBytes() + int64(r.records.Bytes())
}

// answer responds with a result, or with the error if there is one. resp may then be nil.
func (r *request) answer(resp *millracev1.AppendResponse, err error) {
	if resp == nil {
		resp = &millracev1.AppendResponse{}
	}
	for _, a := range resp.Appended {
		resp.Tick = max(resp.Tick, a.Tick)
	}
	if resp.RequestId = r.RequestId; err != nil {
		resp.Error = fault.Status(err).Proto()
	} else {
		resp.DeadLetters, resp.DeadLetterError = r.deadLetters, r.deadLetterError
	}
	r.respond(resp)
}
