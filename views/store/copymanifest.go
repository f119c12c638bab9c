package store

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/storage"
)

// A copy has a key for each file, and one for its manifest:
//
//	manifest  version:1, shape of the rows, tick, count, number of parts, parts, CRC-32:4
//	part      start, 0 or 1 plus the file's rows; with a file: ID, bytes, number of changed keys, keys
//
// Numbers are varints, and strings follow their lengths. A manifest of another version is treated as missing.
const manifestVersion = 1

func manifestKey(prefix []byte) []byte { return append(slices.Clip(prefix), 'm') }

func fileKey(prefix []byte, id uint64) []byte {
	return binary.BigEndian.AppendUint64(append(slices.Clip(prefix), 'f'), id)
}

// shape describes the columns and the key.
func (c *Codec) shape() string {
	out := binary.AppendUvarint(nil, uint64(len(c.schema)))
	for _, f := range c.schema {
		out = binary.AppendUvarint(out, uint64(f.Type))
	}
	for _, col := range c.key {
		out = binary.AppendUvarint(out, uint64(col))
	}
	return string(out)
}

func appendManifest(dst []byte, codec *Codec, at position, parts []copyPart) []byte {
	number := func(n uint64) { dst = binary.AppendUvarint(dst, n) }
	text := func(s string) { dst = append(binary.AppendUvarint(dst, uint64(len(s))), s...) }
	from := len(dst)
	dst = append(dst, manifestVersion)
	text(codec.shape())
	number(uint64(at.tick))
	number(uint64(at.count))
	number(uint64(len(parts)))
	for _, p := range parts {
		if text(p.start); p.file == nil {
			number(0)
			continue
		}
		number(uint64(p.file.rows) + 1)
		number(p.file.id)
		number(uint64(p.file.bytes))
		number(uint64(len(p.changes)))
		for _, k := range p.changes {
			text(k.key)
		}
	}
	return binary.LittleEndian.AppendUint32(dst, crc32.ChecksumIEEE(dst[from:]))
}

// manifestInput reads the fields of a manifest. After an error, all are zero.
type manifestInput struct {
	rest []byte
	bad  bool
}

func (in *manifestInput) number(limit uint64) uint64 {
	v, n := binary.Uvarint(in.rest)
	if in.bad = in.bad || n <= 0 || v > limit; in.bad {
		return 0
	}
	in.rest = in.rest[n:]
	return v
}

// count reads the number of some following items, each of which has at least one byte.
func (in *manifestInput) count() int {
	n := in.number(^uint64(0))
	if in.bad = in.bad || n > uint64(len(in.rest)); in.bad {
		return 0
	}
	return int(n)
}

func (in *manifestInput) text() string {
	n := in.count()
	s := string(in.rest[:n])
	in.rest = in.rest[n:]
	return s
}

// parseManifest returns false unless the manifest is intact, and describes rows of a codec.
func parseManifest(raw []byte, codec *Codec) (at position, parts []copyPart, ok bool) {
	end := len(raw) - crc32.Size
	if end < 1 || raw[0] != manifestVersion || crc32.ChecksumIEEE(raw[:end]) != binary.LittleEndian.Uint32(raw[end:]) {
		return at, nil, false
	}
	in := manifestInput{rest: raw[1:end]}
	if in.text() != codec.shape() {
		return at, nil, false
	}
	at = position{ids.Tick(in.number(^uint64(0))), int64(in.number(1 << 62))}
	parts = make([]copyPart, in.count())
	last := "" // the highest start or changed key so far
	for i := range parts {
		p := &parts[i]
		p.start = in.text()
		in.bad, last = in.bad || i == 0 && p.start != "" || i > 0 && p.start <= last, p.start
		rows := in.number(columnar.MaxRows + 1)
		if rows == 0 {
			continue
		}
		p.file = &copyFile{rows: int(rows - 1), id: in.number(^uint64(0)), bytes: int64(in.number(storage.MaxBatchBytes))}
		for k := range in.count() {
			key := in.text()
			in.bad, last = in.bad || key < last || k > 0 && key == last, key
			p.changes = append(p.changes, &keyChange{key: key})
		}
	}
	return at, parts, !in.bad && len(in.rest) == 0 && len(parts) > 0
}

// readManifest returns false if there is no usable manifest, for whatever reason.
func readManifest(r storage.Reader, prefix []byte, codec *Codec) (at position, parts []copyPart, ok bool) {
	raw, err := r.Load(nil, manifestKey(prefix))
	if err != nil {
		return at, nil, false
	}
	return parseManifest(raw, codec)
}

// findGarbage finds the stored files that no part has, because a scan was interrupted before it could list them.
func (c *columnCopy) findGarbage() error {
	listed := map[uint64]bool{}
	for _, p := range c.parts {
		if p.file != nil {
			listed[p.file.id] = true
		}
	}
	it, err := c.all.Store.Iter(fileKey(c.prefix, 0), manifestKey(c.prefix))
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		if suffix := it.Key()[len(c.prefix)+1:]; len(suffix) == 8 && !listed[binary.BigEndian.Uint64(suffix)] {
			c.garbage, c.unstored = append(c.garbage, binary.BigEndian.Uint64(suffix)), true
		}
	}
	return it.Close()
}
