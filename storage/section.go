package storage

import (
	"bytes"
	"io"
)

// Section returns what follows the head of a log store's value, or a file of a column copy, for reading in parts, and its size. It is valid until the iterator moves.
// The parts are not verified, so the value needs checksums of its own. headLen is the length of the head that was given to SetParts.
func (i *Iter) Section(headLen int) (io.ReaderAt, int64, error) {
	stored, err := i.it.ValueAndErr()
	if err != nil {
		return nil, 0, i.s.readError(err)
	}
	ref, elsewhere, err := i.s.values.referenceOf(i.it.Key(), stored)
	if !elsewhere || err != nil {
		stored = stored[min(headLen, len(stored)):]
		return bytes.NewReader(stored), int64(len(stored)), err
	}
	i.evicted.evict(i.s.values, ref.place)
	return io.NewSectionReader(valueFileReader{i.s, ref.file}, ref.offset, int64(ref.length)), int64(ref.length), nil
}

// valueFileReader reads a value file.
type valueFileReader struct {
	s    *Store
	file uint64
}

func (r valueFileReader) ReadAt(dst []byte, offset int64) (int, error) {
	if err := r.s.values.read(dst, place{r.file, offset, len(dst)}); err != nil {
		return 0, r.s.readError(err)
	}
	return len(dst), nil
}
