package backups

import (
	"context"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// recordWriter sends the records of a backup's file in responses of about backupPieceBytes.
type recordWriter struct {
	ctx  context.Context
	send func(*internalv1.ArchiveReadResponse) error
	out  *internalv1.ArchiveReadResponse
	raw  []byte

	// A run of log entries has the column files that they need, and ends once it has runBytes. The client stores each run in one file.
	runBytes, run uint64
}

func (w *recordWriter) add(record []byte) error {
	if w.out.Data == nil {
		w.out.Data = make([]byte, 0, max(backupPieceBytes, len(record))+binary.MaxVarintLen64+1<<10)
	}
	w.out.Data = append(binary.AppendUvarint(w.out.Data, uint64(len(record))), record...)
	if len(w.out.Data) >= backupPieceBytes {
		return w.flush()
	}
	return w.ctx.Err()
}

func (w *recordWriter) flush() error {
	if len(w.out.Data) == 0 {
		return nil
	}
	full := w.out
	w.out = &internalv1.ArchiveReadResponse{}
	return w.send(full)
}

// File implements partition.EntryWriter.
func (w *recordWriter) File(part *internalv1.ColumnFilePart) error {
	w.out.Continues = true
	if err := w.encode(&internalv1.LogEntry{File: part}); err != nil {
		return err
	}
	return w.add(w.raw)
}

// Entry implements partition.EntryWriter.
func (w *recordWriter) Entry(lsn logformat.LSN, term logformat.Term, e *internalv1.LogEntry) (endsRun bool, err error) {
	if err := w.encode(e); err != nil {
		return false, err
	}
	endsRun = w.run >= w.runBytes
	w.out.Last, w.out.LastTerm, w.out.Continues = uint64(lsn), term.Proto(), !endsRun
	if err := w.add(w.raw); err != nil || !endsRun || w.runBytes == 0 {
		return false, err
	}
	w.run = 0
	return true, w.flush()
}

func (w *recordWriter) encode(e *internalv1.LogEntry) (err error) {
	if w.raw, err = (proto.MarshalOptions{}).MarshalAppend(w.raw[:0], e); err != nil {
		return fault.Wrap(fault.Internal, err, "encode an entry of a log")
	}
	w.run += uint64(len(w.raw))
	return nil
}
