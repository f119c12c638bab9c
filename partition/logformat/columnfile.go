package logformat

import (
	"encoding/binary"
	"io"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// fileHeadLen is the length of what precedes a stored column file: the version, and the payload bytes of the batches that it replaces.
const fileHeadLen = 1 + 8

// PutColumnFile returns the mutation that stores a file whose range ends at an offset.
func PutColumnFile(p ids.PartitionID, stream ids.StreamID, end ids.Offset, file []byte, replacedBytes int64) Mutation {
	return Mutation{Key: storage.ColumnFileKey(p, stream, end), Value: binary.LittleEndian.AppendUint64([]byte{Version}, uint64(replacedBytes)), Large: file}
}

// DeleteColumnFile returns the mutation that deletes the file whose range ends at an offset.
func DeleteColumnFile(p ids.PartitionID, stream ids.StreamID, end ids.Offset) Mutation {
	return Mutation{Key: storage.ColumnFileKey(p, stream, end)}
}

// replacedBytes returns the payload bytes that the file at the iterator replaces.
func replacedBytes(it *storage.Iter) int64 {
	if head := it.Head(); len(head) >= fileHeadLen {
		return int64(binary.LittleEndian.Uint64(head[1:]))
	}
	return 0
}

// ColumnFileBytes returns the size of a stream's column files, and that of the payloads which they replace.
func ColumnFileBytes(r storage.Reader, p ids.PartitionID, stream ids.StreamID) (files, replaced int64, err error) {
	it, err := r.Iter(storage.ColumnFileKey(p, stream, 0), storage.ColumnFileKey(p, stream+1, 0))
	if err != nil {
		return 0, 0, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		files, replaced = files+int64(it.ValueLen()), replaced+replacedBytes(it)
	}
	if err = it.Close(); fault.KindOf(err) == fault.Corrupted {
		err = nil // an estimate must not fail for a damaged file, which its readers report
	}
	return files, replaced, err
}

// NextColumnFile calls fn with the first column file of a stream whose range ends above an offset, and returns that end and fn's error. It
// returns 0 if there is no such file. The file is valid only during the call. If fn is nil, the file is not read.
func NextColumnFile(r storage.Reader, p ids.PartitionID, stream ids.StreamID, after ids.Offset, fn func(file io.ReaderAt, size int64) error) (end ids.Offset, err error) {
	return nextColumnFile(r, p, stream, after, func(it *storage.Iter) error {
		if fn == nil {
			return nil
		}
		file, size, err := it.Section(fileHeadLen)
		if err != nil {
			return err
		}
		return fn(file, size)
	})
}

// nextColumnFile is NextColumnFile, but calls fn with an iterator at the stored value.
func nextColumnFile(r storage.Reader, p ids.PartitionID, stream ids.StreamID, after ids.Offset, fn func(*storage.Iter) error) (end ids.Offset, err error) {
	it, err := r.Iter(storage.ColumnFileKey(p, stream, after+1), storage.ColumnFileKey(p, stream+1, 0))
	if err != nil {
		return 0, err
	}
	defer it.Close()
	if !it.First() {
		return 0, it.Error()
	}
	_, end, _ = storage.ParseColumnFileKey(it.Key())
	if err = fn(it); fault.KindOf(err) == fault.Corrupted {
		err = &Damage{error: err, Stream: stream, Offset: end - 1, File: true}
	}
	return end, err
}

// LastColumnFile returns the highest end of a stream's column files that is at most an offset, or 0.
func LastColumnFile(r storage.Reader, p ids.PartitionID, stream ids.StreamID, atMost ids.Offset) (end ids.Offset, err error) {
	it, err := r.Iter(storage.ColumnFileKey(p, stream, 0), storage.ColumnFileKey(p, stream, atMost+1))
	if err != nil {
		return 0, err
	}
	if it.Last() {
		_, end, _ = storage.ParseColumnFileKey(it.Key())
	}
	return end, it.Close()
}

// MissingColumnFile returns the error for a sealed batch whose records are in no file.
func MissingColumnFile(h *Header) error {
	return DamageAt(h.Stream, h.Base, fault.New(fault.Corrupted, "no column file has the batch at offset %d", h.Base))
}
