package ingest

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// AppendTogether implements millracev1.IngestServer.
func (ap *Appender) AppendTogether(ctx context.Context, req *millracev1.AppendTogetherRequest) (*millracev1.AppendTogetherResponse, error) {
	return ap.commitRequest(ctx, req, nil)
}

// ownWrites adds the node's own records to a client's commit, and the writers that inspect them.
type ownWrites func(*commits.Set, map[ids.StreamID]*rowguard.Writer) error

// commitRequest commits the records of a request. own may be nil.
func (ap *Appender) commitRequest(ctx context.Context, req *millracev1.AppendTogetherRequest, own ownWrites) (*millracev1.AppendTogetherResponse, error) {
	until := time.Now().Add(ap.StatementTimeout)
	return retry.Call(ctx, retry.Promptly, func(int) (*millracev1.AppendTogetherResponse, bool, error) {
		resp, err := ap.appendTogether(ctx, req, own)
		// A commit that is refused for a width has no effect, so all records are placed again.
		return resp, staleWidth(err) && !time.Now().After(until), err
	})
}

func (ap *Appender) appendTogether(ctx context.Context, req *millracev1.AppendTogetherRequest, own ownWrites) (*millracev1.AppendTogetherResponse, error) {
	seen, size := ids.Tick(req.SeenTick), int64(0)
	if err := ap.awaitSeen(ctx, seen); err != nil {
		return nil, err
	}
	set := commits.NewSet(ap.Applied, ap)
	var who access.Identity
	writers := map[ids.StreamID]*rowguard.Writer{} // by the table's log
	for _, part := range req.Streams {
		def, err := ap.Applied.Stream(ctx, part.Stream)
		underPolicies := false
		if err == nil {
			underPolicies, err = ap.Auth.AllowAppend(ctx, ap.Auth.Relation(def.Name))
		}
		if err == nil {
			err = ap.checkWritable(ctx, def, false)
		}
		if err == nil {
			err = ap.checkRecords(part.Records)
		}
		if err == nil && underPolicies {
			err = ap.CheckRecordPolicies(ctx, seen, def, part.Records)
		}
		if err == nil {
			err = set.AddRecords(def, part.Records)
		}
		if err == nil && len(def.PrimaryKey) > 0 {
			who, writers[ids.StreamID(def.Id)], err = ap.tableWriter(ctx, def, ap.width(def))
		}
		if err != nil {
			return nil, fault.Wrap(fault.KindOf(err), err, "stream %q", part.Stream)
		}
		for _, r := range part.Records {
			size += int64(len(r.Key) + len(r.Value))
		}
	}
	if own != nil {
		if err := own(set, writers); err != nil {
			return nil, err
		}
	}
	// The request is already in memory, so claim it without reserving first.
	conn, leave := ap.Admission.conn(ctx)
	defer leave()
	claim := &claim{in: ap.Admission, conn: conn}
	if err := claim.resize(ctx, size); err != nil {
		return nil, err
	}
	defer claim.free()
	if err := ap.Throttle(ctx, size, AdmissionWait); err != nil {
		return nil, err
	}
	ctx, cancel := retry.WithinDeadline(ctx, ap.StatementTimeout)
	defer cancel()
	res, err := ap.commitInspected(ctx, seen, set.Writes(), writers)
	if err != nil {
		ap.refusedRows(who, "", err)
		return nil, err
	}
	return &millracev1.AppendTogetherResponse{Tick: uint64(res.Tick)}, nil
}

// commitInspected commits writes after authorizing their effect on the tables that have a writer.
func (ap *Appender) commitInspected(ctx context.Context, seen ids.Tick, writes []commits.Write, writers map[ids.StreamID]*rowguard.Writer) (res commits.Result, err error) {
	var conditional []*rowguard.Batch
	var places []int // of each conditional batch in writes
	for i, write := range writes {
		w := writers[write.Log]
		if w == nil {
			continue
		}
		parts := make([]*millracev1.Batch, len(write.Batches))
		for k, b := range write.Batches {
			parts[k] = b.Batch
		}
		b, err := w.InspectBatch(parts...)
		if err != nil {
			return res, err
		}
		if w.InsertOnly() {
			write.Batches[0].Keys = append(write.Batches[0].Keys, b.Keys...)
			conditional, places = append(conditional, b), append(places, i)
		}
	}
	if len(conditional) == 0 {
		return ap.Commits.Commit(ctx, seen, writes)
	}
	err = ap.RowGuard().Append(ctx, conditional, false, func([]*rowguard.Batch) { // all batches share one result, so all are pending
		for k, b := range conditional {
			writes[places[k]].Since = b.Since
		}
		var err error
		res, err = ap.Commits.Commit(ctx, seen, writes)
		for _, b := range conditional {
			b.Err = err
		}
	})
	return res, err
}
