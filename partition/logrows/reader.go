package logrows

import (
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// Reader appends the rows of one log's batches to deltas. It decodes every batch until OpenFiles is called. It is not safe for concurrent use.
type Reader struct {
	Partition ids.PartitionID
	Decoder   *formats.Decoder // selects the columns, and tracks the highest event time
	Buffer    *Buffer

	// Invalid, if not nil, receives each record that does not decode. A column file omits such records, so a batch that has any is then decoded.
	Invalid func(offset ids.Offset, key []byte, hasKey bool, value []byte, err error)

	files *columnscan.Cursor // nil: every batch is decoded
}

// Result describes how a batch was read. It is also valid together with an error.
type Result struct {
	FromFile   bool // the rows are from a column file
	RawBytes   int  // the size of the decompressed payload, if that was decoded
	Unreadable bool // the error is the log's and not the decoder's: the payload could not be rebuilt or decompressed
}

// OpenFiles makes Append use column files until CloseFiles. It loads up to ahead offsets of a file at a time, or the rest of the file if ahead
// is 0. It returns false if column files do not apply to the stream.
func (r *Reader) OpenFiles(files columnscan.Files, ahead ids.Offset) bool {
	if r.files = columnscan.NewCursor(files, r.Partition, r.Decoder); r.files != nil {
		r.files.Ahead = ahead
	}
	return r.HasFiles()
}

// HasFiles reports whether column files are open.
func (r *Reader) HasFiles() bool { return r.files != nil }

// CloseFiles frees the loaded columns, which take a few megabytes. It does nothing if no files are open.
func (r *Reader) CloseFiles() {
	if r.files != nil {
		r.files.Close()
		r.files = nil
	}
}

// MayUseFile reports whether a column file can supply the rows of a batch. A file stores a transaction's rows together under its marker's offset,
// and still has the records that a trim has hidden.
func MayUseFile(b *logformat.Batch) bool { return !b.Transactional && b.Trimmed == 0 }

// Append appends the rows of a batch to out, from a column file if one has them. While files are open, the offsets of batches outside
// transactions must increase. A sealed batch of a Lazy cursor is rebuilt only if it has to be decoded.
func (r *Reader) Append(b *logformat.Batch, out *record.Delta) (Result, error) {
	if r.files != nil && MayUseFile(b) {
		required := 0
		if r.Invalid != nil {
			required = int(b.Count)
		}
		if found, err := r.files.Append(b.BaseOffset, required, out); found {
			return Result{FromFile: true}, err
		}
	}
	return r.Decode(b, out)
}

// Decode is Append without column files.
func (r *Reader) Decode(b *logformat.Batch, out *record.Delta) (Result, error) {
	raw, err := r.Buffer.Decompressed(b)
	if err != nil {
		return Result{Unreadable: true}, err
	}
	return Result{RawBytes: len(raw)}, r.Decoder.Decode(raw, b.Meta(r.Partition), out, r.Invalid)
}
