package parquetfile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"slices"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"
)

const (
	// maxPageHeader bounds the header of a page, whose statistics may contain long values, in bytes.
	maxPageHeader = 16 << 20
	// valueBytes is the memory for a value of a row that has been read, with room for the growth of its slice.
	valueBytes = 64
)

// checkGroup verifies that a row group decodes within the memory limit, and returns the number of rows to read at once. If only is not nil, it
// checks just the leaves with those numbers.
func (r *Reader) checkGroup(index int, only []int) (batch int, err error) {
	group := &r.file.Metadata().RowGroups[index]
	leaves := leavesOf(r.file.Root(), nil)
	if len(group.Columns) != len(leaves) {
		return 0, malformed("a row group does not have the schema's columns")
	}
	c := pageChecker{memory: r.limits.Memory}
	var held, batched int64 // the memory for reading one row at a time, and for a whole batch
	for i, leaf := range leaves {
		if only != nil && !slices.Contains(only, i) {
			continue
		}
		cost, err := c.chunk(r.data, &group.Columns[i].MetaData, leaf)
		if err == nil && cost.rows != group.NumRows {
			err = fmt.Errorf("its pages have %d rows, but the row group declares %d", cost.rows, group.NumRows)
		}
		held += cost.dictionary + cost.largestPage + cost.longestRow*valueBytes
		batched += cost.dictionary + min(cost.allPages, batchRows*cost.largestPage) + batchRows*cost.longestRow*valueBytes
		if errors.Is(err, errBudget) || held > r.limits.Memory {
			return 0, fmt.Errorf("the pages of a Parquet row group need more than %d MiB of memory; write the file with smaller pages or row groups", r.limits.Memory>>20)
		} else if err != nil {
			return 0, malformed(fmt.Sprintf("column %.100q: %v", leaf.Name(), err))
		}
	}
	if len(leaves) == 0 && group.NumRows > 0 {
		return 0, malformed("the file has rows but no columns")
	}
	if batched > r.limits.Memory {
		return 1, nil
	}
	return batchRows, nil
}

func leavesOf(c *parquet.Column, leaves []*parquet.Column) []*parquet.Column {
	for _, child := range c.Columns() {
		if child.Leaf() {
			leaves = append(leaves, child)
		} else {
			leaves = leavesOf(child, leaves)
		}
	}
	return leaves
}

// chunkCost describes a column of a row group. Sizes are in bytes after decoding.
type chunkCost struct {
	dictionary, largestPage, allPages int64
	rows                              int64
	longestRow, lastRow               int64 // in values
}

// pageChecker reads pages as the library will, but allocates nothing that a page merely declares.
type pageChecker struct {
	memory        int64
	in            *bufio.Reader
	stored, plain []byte
	levels        []byte
	zstd          *zstd.Decoder
}

func (c *pageChecker) chunk(data io.ReaderAt, meta *format.ColumnMetaData, leaf *parquet.Column) (cost chunkCost, err error) {
	at := cmp.Or(meta.DictionaryPageOffset, meta.DataPageOffset)
	if c.in == nil {
		c.in = bufio.NewReader(nil)
	}
	for end := at + meta.TotalCompressedSize; at < end && meta.NumValues != 0; {
		section := io.NewSectionReader(data, at, min(end-at, maxPageHeader))
		c.in.Reset(section)
		scanner := thriftScanner{in: c.in, budget: 1 << 16}
		if err := scanner.value(thriftStruct, 0); err != nil {
			return cost, fmt.Errorf("invalid page header: %v", err)
		}
		read, _ := section.Seek(0, io.SeekCurrent) // it cannot fail
		size := read - int64(c.in.Buffered())
		c.in.Reset(io.NewSectionReader(data, at, size))
		var h format.PageHeader
		if err := thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(c.in)).Decode(&h); err != nil {
			return cost, err
		}
		if at += size; h.CompressedPageSize < 0 || h.UncompressedPageSize < 0 || int64(h.CompressedPageSize) > end-at {
			return cost, errors.New("a page exceeds its column chunk")
		}
		if int64(max(h.CompressedPageSize, h.UncompressedPageSize)) > c.memory/2 {
			return cost, errBudget
		}
		c.stored = resize(c.stored, int(h.CompressedPageSize))
		if n, err := data.ReadAt(c.stored, at); n < len(c.stored) {
			return cost, err
		}
		at += int64(len(c.stored))
		if err := c.page(&h, meta.Codec, leaf, &cost); err != nil {
			return cost, err
		}
	}
	return cost, nil
}

func resize(b []byte, n int) []byte {
	if cap(b) < n {
		return make([]byte, n)
	}
	return b[:n]
}

// page checks the page in c.stored.
func (c *pageChecker) page(h *format.PageHeader, codec format.CompressionCodec, leaf *parquet.Column, cost *chunkCost) (err error) {
	size, width := int64(h.UncompressedPageSize), int64(max(leaf.Type().Length()/8, 8))
	if leaf.Type().Kind() == parquet.FixedLenByteArray {
		width = int64(leaf.Type().Length())
	}
	var count int64
	var encoding format.Encoding
	var levels [2][]byte // repetition and definition
	values := c.stored
	switch h.Type {
	case format.DictionaryPage:
		count, encoding = int64(h.DictionaryPageHeader.V.NumValues), h.DictionaryPageHeader.V.Encoding
		values, err = c.decompress(codec, values, size)
	case format.DataPage:
		count, encoding = int64(h.DataPageHeader.V.NumValues), h.DataPageHeader.V.Encoding
		if values, err = c.decompress(codec, values, size); err == nil {
			levels, values, err = splitLevels(&h.DataPageHeader.V, leaf, values)
		}
	case format.DataPageV2:
		v2 := &h.DataPageHeaderV2.V
		count, encoding = int64(v2.NumValues), v2.Encoding
		// Lengths beyond the page panic, which guarded reports.
		values = values[:len(values):len(values)]
		levels[0], values = values[:v2.RepetitionLevelsByteLength], values[v2.RepetitionLevelsByteLength:]
		levels[1], values = values[:v2.DefinitionLevelsByteLength], values[v2.DefinitionLevelsByteLength:]
		if len(values) > 0 && (!v2.IsCompressed.Valid || v2.IsCompressed.V) {
			values, err = c.decompress(codec, values, size)
		}
	default:
		return fmt.Errorf("a page has the unsupported type %d", h.Type)
	}
	if err != nil {
		return err
	}
	if size = max(size, int64(len(values))) + count*(width+2); count < 0 || size > c.memory {
		return errBudget
	}
	//lint:ignore SA1019 older writers use this name for the same encoding
	if encoding == format.PlainDictionary && h.Type != format.DictionaryPage {
		encoding = format.RLEDictionary
	}
	expansion, err := checkValues(encoding, values, count)
	if size += expansion; err != nil || h.Type == format.DictionaryPage {
		cost.dictionary += size
		return err
	}
	cost.largestPage, cost.allPages = max(cost.largestPage, size), cost.allPages+size
	if err := checkRuns(levels[1], bits.Len(uint(leaf.MaxDefinitionLevel())), count, nil); err != nil {
		return err
	}
	return c.countRows(levels[0], leaf, count, cost)
}

// splitLevels separates the levels at the start of a version 1 page from its values.
func splitLevels(h *format.DataPageHeader, leaf *parquet.Column, page []byte) (levels [2][]byte, values []byte, err error) {
	encodings := [2]format.Encoding{h.RepetitionLevelEncoding, h.DefinitionLevelEncoding}
	for i, most := range [2]int{leaf.MaxRepetitionLevel(), leaf.MaxDefinitionLevel()} {
		if most == 0 {
			continue
		}
		if encodings[i] != format.RLE {
			return levels, nil, errors.New("the levels have an obsolete encoding")
		}
		if len(page) < 4 || int64(binary.LittleEndian.Uint32(page)) > int64(len(page)-4) {
			return levels, nil, errors.New("the levels exceed their page")
		}
		end := 4 + int(binary.LittleEndian.Uint32(page))
		levels[i], page = page[4:end], page[end:]
	}
	return levels, page, nil
}

// countRows adds the rows of a page. A row starts at each repetition level of 0, and may continue in the next page.
func (c *pageChecker) countRows(repetitions []byte, leaf *parquet.Column, count int64, cost *chunkCost) error {
	if leaf.MaxRepetitionLevel() == 0 {
		cost.rows, cost.longestRow = cost.rows+count, 1
		return nil
	}
	c.levels = c.levels[:0]
	if err := checkRuns(repetitions, bits.Len(uint(leaf.MaxRepetitionLevel())), count, &c.levels); err != nil {
		return err
	}
	for _, level := range c.levels[:min(count, int64(len(c.levels)))] {
		if level == 0 {
			cost.rows, cost.lastRow = cost.rows+1, 0
		}
		cost.lastRow++
		cost.longestRow = max(cost.longestRow, cost.lastRow)
	}
	return nil
}

// decompress fails if the data has more than the declared size. The library would grow its buffer without a limit.
func (c *pageChecker) decompress(codec format.CompressionCodec, data []byte, size int64) (plain []byte, err error) {
	if codec == format.Uncompressed {
		return data, nil
	}
	errLarger := errors.New("a page is larger than it declares")
	c.plain = resize(c.plain, int(size)+1)
	var r io.Reader
	switch codec {
	case format.Snappy:
		if n, err := snappy.DecodedLen(data); err != nil || int64(n) > size {
			return nil, cmp.Or(err, errLarger)
		}
		return snappy.Decode(c.plain, data)
	case format.Lz4Raw:
		n, err := lz4.UncompressBlock(data, c.plain)
		return c.plain[:max(n, 0)], err
	case format.Zstd:
		if c.zstd == nil { // without concurrency, it starts no goroutine and needs no Close
			if c.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true)); err != nil {
				return nil, err
			}
		}
		return c.zstd.DecodeAll(data, c.plain[:0:len(c.plain)])
	case format.Gzip:
		if r, err = gzip.NewReader(bytes.NewReader(data)); err != nil {
			return nil, err
		}
	case format.Brotli:
		r = brotli.NewReader(bytes.NewReader(data))
	default:
		return nil, fmt.Errorf("the codec %v is not supported; write the file with snappy, zstd or gzip", codec)
	}
	n, err := io.ReadFull(r, c.plain)
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		return c.plain[:n], nil
	}
	return nil, cmp.Or(err, errLarger)
}
