package ingest

import (
	"context"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// AppendTogether implements millracev1.IngestServer.
func (ap *Appender) AppendTogether(ctx context.Context, req *millracev1.AppendTogetherRequest) (*millracev1.AppendTogetherResponse, error) {
	seen := ids.Tick(req.SeenTick)
	parts, free, err := ap.admitTogether(ctx, seen, req.Streams...)
	if err != nil {
		return nil, err
	}
	defer free()
	res, _, err := ap.commit(ctx, seen, parts, nil)
	if err != nil {
		return nil, err
	}
	return &millracev1.AppendTogetherResponse{Tick: uint64(res.Tick)}, nil
}

// streamRecords are a client's validated records for one stream or table.
type streamRecords struct {
	def     *streamv1.Stream
	records formats.BatchBuilder
}

// admitTogether validates the records of an atomic append, and waits for their memory and for the role's rate limit. The caller must call free.
func (ap *Appender) admitTogether(ctx context.Context, seen ids.Tick, streams ...*millracev1.StreamRecords) (parts []streamRecords, free func(), err error) {
	if err := ap.awaitSeen(ctx, seen); err != nil {
		return nil, nil, err
	}
	size := int64(0)
	for _, s := range streams {
		records := formats.EncodeRecords(s.Records)
		def, underPolicies, err := ap.target(ctx, s.Stream, false)
		if err == nil {
			err = ap.checkRecords(records)
		}
		if err == nil && underPolicies {
			err = ap.CheckRecordPolicies(ctx, seen, def, records)
		}
		if err != nil {
			return nil, nil, fault.Wrap(fault.KindOf(err), err, "stream %q", s.Stream)
		}
		parts, size = append(parts, streamRecords{def, records}), size+int64(records.Bytes())
	}
	// The request is already in memory, so claim it without reserving first.
	conn, leave := ap.Admission.conn(ctx)
	claim := &claim{in: ap.Admission, conn: conn}
	free = func() {
		claim.free()
		leave()
	}
	if err = claim.resize(ctx, size); err == nil {
		err = ap.Throttle(ctx, size, AdmissionWait)
	}
	if err != nil {
		free()
		return nil, nil, err
	}
	return parts, free, nil
}

// ownWrites adds the node's own records to a client's commit, and the writers that inspect them.
type ownWrites func(*commits.Set, map[ids.StreamID]*rowguard.Writer) error

// commit commits some parts atomically, and returns the runs of each. own may be nil.
func (ap *Appender) commit(ctx context.Context, seen ids.Tick, parts []streamRecords, own ownWrites) (res commits.Result, runs [][]commits.Run, err error) {
	ctx, cancel := retry.WithinDeadline(ctx, ap.StatementTimeout)
	defer cancel()
	err = retry.Do(ctx, retry.Promptly, func(int) (again bool, err error) {
		res, runs, err = ap.commitOnce(ctx, seen, parts, own)
		// A commit that is refused for a width has no effect, so all records are placed again.
		return staleWidth(err), err
	})
	return res, runs, err
}

func (ap *Appender) commitOnce(ctx context.Context, seen ids.Tick, parts []streamRecords, own ownWrites) (res commits.Result, runs [][]commits.Run, err error) {
	set, runs := commits.NewSet(ap.Applied, ap), make([][]commits.Run, len(parts))
	var who access.Identity
	writers := map[ids.StreamID]*rowguard.Writer{} // by the table's log
	for i, p := range parts {
		runs[i], err = set.AddEncoded(p.def, p.records)
		if err == nil && len(p.def.PrimaryKey) > 0 {
			who, writers[ids.StreamID(p.def.Id)], err = ap.tableWriter(ctx, p.def, ap.width(p.def))
		}
		if err != nil {
			return res, nil, fault.Wrap(fault.KindOf(err), err, "stream %q", p.def.Name)
		}
	}
	if own != nil {
		if err := own(set, writers); err != nil {
			return res, nil, err
		}
	}
	res, err = ap.commitInspected(ctx, seen, set.Writes(), writers)
	ap.refusedRows(who, "", err)
	return res, runs, err
}

// positionsOf returns the positions of committed records.
func positionsOf(runs []commits.Run, res commits.Result) (out []*millracev1.Appended) {
	for _, r := range runs {
		out = append(out, r.Appended(res))
	}
	return out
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
