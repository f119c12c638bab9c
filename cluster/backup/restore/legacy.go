package restore

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// Backups of releases up to 0.3.0 can have counters that are behind their rows.

// numberedLog decodes the numbered columns of a stream or table.
type numberedLog struct {
	columns []catalog.NumberedColumn
	decoder *formats.Decoder
	rows    *record.Delta
}

// continueNumbers advances the identity columns and sequences of a backup from before 0.4.0 past the values in its logs. It reads all partitions,
// because every machine must compute the same catalog.
func (r *run) continueNumbers(ctx context.Context) error {
	logs, err := numberedLogs(r.cluster.State)
	if err != nil {
		return err
	}
	var files []*internalv1.BackupFile
	for _, p := range r.manifest.Partitions {
		if len(logs) > 0 {
			files = append(files, p.Log...)
		}
	}
	for _, f := range files {
		r.progress.Total.Add(f.Size)
	}
	stored := map[uint64]catalog.NumberRange{}
	for _, f := range files {
		file := numberedFile{logs: logs, stored: stored, sealed: map[ids.StreamID]*partition.Unsealer{}}
		if err := backup.Entries(ctx, r.from, f, func(e *internalv1.LogEntry) error { return cmp.Or(file.add(e), ctx.Err()) }); err != nil {
			return err
		}
		r.progress.Done.Add(f.Size)
	}
	r.cluster.ContinueNumbers(stored)
	return nil
}

// numberedFile reads the numbers in one file of a backup.
type numberedFile struct {
	logs   map[ids.StreamID]*numberedLog
	stored map[uint64]catalog.NumberRange
	parts  logformat.FileAssembler
	sealed map[ids.StreamID]*partition.Unsealer // each log's last column file
}

func (f *numberedFile) add(e *internalv1.LogEntry) error {
	if e.File != nil {
		whole, err := f.parts.Add(e.File)
		if whole != nil && f.logs[whole.Stream] != nil {
			f.sealed[whole.Stream] = &partition.Unsealer{File: whole.Content}
		}
		return err
	}
	var h logformat.Header
	err := h.Decode(e.Header)
	log, payload := f.logs[h.Stream], e.Payload
	if err != nil || log == nil || e.Gone || h.Flags.Has(logformat.FlagControl) {
		return err
	}
	if h.Form == logformat.Sealed {
		if payload, err = cmp.Or(f.sealed[h.Stream], &partition.Unsealer{}).Unseal(&h, payload); err != nil {
			return err
		}
	}
	return log.add(&h, payload, f.stored)
}

// numberedLogs returns the logs that have numbered columns, by ID.
func numberedLogs(st *internalv1.ClusterState) (map[ids.StreamID]*numberedLog, error) {
	logs := map[ids.StreamID]*numberedLog{}
	for _, s := range st.Streams {
		log := &numberedLog{columns: catalog.NumberedColumns(st, s.Stream)}
		if len(log.columns) == 0 || s.Stream.Log != 0 {
			continue
		}
		var names []string
		for _, c := range log.columns {
			names = append(names, c.Name)
		}
		var err error
		if log.decoder, err = dataflow.NewDecoder(s.Stream, names); err != nil {
			return nil, fault.Wrap(fault.KindOf(err), err, "read the numbers of %q", s.Stream.Name)
		}
		log.rows = record.NewDelta(log.decoder.Schema(), 0)
		logs[ids.StreamID(s.Stream.Id)] = log
		for _, lane := range s.Stream.Topic.GetLanes() {
			logs[ids.StreamID(lane)] = log
		}
	}
	return logs, nil
}

// add extends the stored ranges by the values in one batch. Superseded and aborted records count too, because their numbers were given out.
func (l *numberedLog) add(h *logformat.Header, payload []byte, stored map[uint64]catalog.NumberRange) error {
	var b logformat.Batch
	h.FillBatch(&b, payload)
	raw, err := b.Decompressed(nil)
	if err != nil {
		return err
	}
	l.rows.Reset()
	meta := b.Meta(h.Partition)
	// A schema is missing only for records from producers that nothing has read yet. SQL has not numbered those.
	if err := l.decoder.Decode(raw, meta, l.rows, nil); err != nil && !fault.Retryable(err) {
		return err
	}
	for k, c := range l.columns {
		values := &l.rows.Cols[k]
		if values.Type != record.BigInt {
			continue
		}
		for i := range l.rows.N {
			if values.Null(i) {
				continue
			}
			n := values.Ints[i]
			used, ok := stored[c.Counter]
			if !ok {
				used = catalog.NumberRange{Min: n, Max: n}
			}
			stored[c.Counter] = catalog.NumberRange{Min: min(used.Min, n), Max: max(used.Max, n)}
		}
	}
	return nil
}
