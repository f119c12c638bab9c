package datafile

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"
)

const bzip2Advice = "it is compressed with bzip2; decompress it first with bzip2 -d"

// containers are what begins with the bytes of magic: a reader for what is in it, if there is one, and what to do about it elsewhere.
var containers = []struct {
	magic  string
	open   func(in io.Reader, memory uint64) (io.Reader, error)
	advice string
	binary Format
}{
	{"\x1f\x8b", openGzip, "it is compressed with gzip; decompress it first with gzip -d", ""},
	{"\x28\xb5\x2f\xfd", openZstd, "it is compressed with zstd; decompress it first with zstd -d", ""},
	{"BZh1", openBzip2, bzip2Advice, ""}, {"BZh2", openBzip2, bzip2Advice, ""}, {"BZh3", openBzip2, bzip2Advice, ""},
	{"BZh4", openBzip2, bzip2Advice, ""}, {"BZh5", openBzip2, bzip2Advice, ""}, {"BZh6", openBzip2, bzip2Advice, ""},
	{"BZh7", openBzip2, bzip2Advice, ""}, {"BZh8", openBzip2, bzip2Advice, ""}, {"BZh9", openBzip2, bzip2Advice, ""},
	{magic: "\xfd7zXZ\x00", advice: "it is compressed with xz; decompress it first with xz -d"},
	{magic: "\x04\x22\x4d\x18", advice: "it is compressed with lz4; decompress it first with lz4 -d"},
	{magic: "7z\xbc\xaf\x27\x1c", advice: "it is a 7z archive; extract it first"},
	{magic: "Rar!\x1a\x07", advice: "it is a RAR archive; extract it first"},
	{magic: "PK\x03\x04", binary: Zip, advice: "it is a ZIP archive or a workbook (xlsx, ods); extract it first, or save the sheet as CSV"},
	{magic: "\xd0\xcf\x11\xe0", advice: "it is an Excel workbook in the old format (xls) or with a password; save the sheet as CSV"},
	{magic: "PAR1", binary: Parquet, advice: "it is a Parquet file; save it as CSV or JSON lines"},
	{magic: "Obj\x01", binary: Avro, advice: "it is an Avro file; save it as CSV or JSON lines"},
	{magic: "ARROW1", advice: "it is an Arrow file; save it as CSV or JSON lines"},
	{magic: "SQLite format 3", advice: "it is an SQLite database; save the table as CSV"},
	{magic: "%PDF-", advice: "it is a PDF document"},
}

// fileMemory bounds what unpacking a file takes, bytes: twice the window that zstd itself takes without --long.
const fileMemory = 256 << 20

func openGzip(in io.Reader, _ uint64) (io.Reader, error) { return gzip.NewReader(in) }

func openZstd(in io.Reader, memory uint64) (io.Reader, error) {
	return zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(memory))
}

func openBzip2(in io.Reader, _ uint64) (io.Reader, error) { return bzip2.NewReader(in), nil }

// Unpack returns what src holds: what is packed with gzip, zstd or bzip2, also several times, and else src itself. What begins as another
// kind of file, which isn't text, is an error that says what to do.
func Unpack(src io.Reader) (*bufio.Reader, error) { return UnpackWithin(src, fileMemory) }

// UnpackWithin is Unpack with a bound for the memory that it takes, bytes: a file that needs more is an error when it is read.
func UnpackWithin(src io.Reader, memory uint64) (*bufio.Reader, error) {
	c, err := Open(src, memory)
	if err == nil && c.Binary != "" {
		return nil, notText(c.advice)
	}
	return c.Reader, err
}

func notText(advice string) error { return fmt.Errorf("the input is not a text file: %s", advice) }

// Content is a file after decompression.
type Content struct {
	*bufio.Reader
	Binary     Format // Parquet, Avro or Zip; empty for text
	Compressed bool
	advice     string
}

// BufferBytes is the size of the buffer through which Open reads. It allocates none for a bufio.Reader of that size.
const BufferBytes = 64 << 10

// Open is UnpackWithin for callers that also read Parquet, Avro and ZIP files.
func Open(src io.Reader, memory uint64) (Content, error) {
	for depth := 0; ; depth++ {
		c := Content{Reader: bufio.NewReaderSize(src, BufferBytes), Compressed: depth > 0}
		begin, err := begins(c.Reader)
		if err != nil {
			return Content{}, err
		}
		found := -1
		for i, c := range containers {
			if bytes.HasPrefix(begin, []byte(c.magic)) {
				found = i
			}
		}
		if found >= 0 && containers[found].binary == Parquet {
			if begin, _ = c.Peek(len("PAR1") + 1); BinaryFormat(begin) == "" {
				found = -1
			}
		}
		switch {
		case found < 0 && isTar(c.Reader, depth > 0):
			return Content{}, notText("it is a tar archive; extract it first with tar -x")
		case found < 0:
			return c, nil
		case containers[found].binary != "":
			c.Binary, c.advice = containers[found].binary, containers[found].advice
			return c, nil
		case containers[found].open == nil:
			return Content{}, notText(containers[found].advice)
		case depth == 3:
			return Content{}, fmt.Errorf("the input has more than %d layers of compression", depth)
		}
		if src, err = containers[found].open(c.Reader, memory); err != nil {
			return Content{}, err
		}
	}
}

// BinaryFormat returns Parquet, Avro or Zip for the first five or more bytes of such a file, and otherwise "".
func BinaryFormat(begin []byte) Format {
	for _, c := range containers {
		rest, ok := bytes.CutPrefix(begin, []byte(c.magic))
		// A header may well start with PAR1. In Parquet, the byte 0x15 starts the first page or the footer.
		if ok && (c.binary != Parquet || len(rest) > 0 && (rest[0] < ' ' && !isBlank(rest[0]) || rest[0] >= utf8.RuneSelf)) {
			return c.binary
		}
	}
	return ""
}

// isTar tells whether an archive begins, which its files' names would be taken for titles of. It doesn't wait for more of what may be typed.
func isTar(b *bufio.Reader, unpacked bool) bool {
	const at, magic = 257, "ustar"
	size := at + len(magic)
	if !unpacked && b.Buffered() < size {
		return false
	}
	head, err := b.Peek(size)
	return err == nil && string(head[at:]) == magic
}

// begins returns the first bytes, as many as are needed to tell what they begin. It doesn't wait for more than two where those are text, as
// whoever types them waits for an answer.
func begins(b *bufio.Reader) ([]byte, error) {
	begin, err := b.Peek(2)
	if err != nil && !isEOF(err) {
		return nil, err
	}
	for _, c := range containers {
		if len(begin) == 2 && c.magic[:2] == string(begin) {
			more, err := b.Peek(len(c.magic))
			if err != nil && !isEOF(err) {
				return nil, err
			}
			if len(more) > len(begin) {
				begin = more
			}
		}
	}
	return begin, nil
}

// NotText says what data is that begins so and isn't text in UTF-8, and what to do about it. Empty: it may be text, or isn't known. psql leaves out the zero bytes.
func NotText(begin []byte) string {
	begin = begin[:min(len(begin), 64)]
	if bytes.HasPrefix(begin, []byte("\xff\xfe")) || bytes.HasPrefix(begin, []byte("\xfe\xff")) {
		return "it is UTF-16; save it as UTF-8"
	}
	text := func(r rune) bool { return r != utf8.RuneError && (r >= ' ' || r == '\t' || r == '\n' || r == '\r') }
	if bytes.IndexFunc(begin, func(r rune) bool { return !text(r) }) < 0 {
		return "" // a text may well begin with PAR1
	}
	for _, c := range containers {
		if bytes.HasPrefix(begin, bytes.TrimRight([]byte(c.magic), "\x00")) {
			return c.advice
		}
	}
	return ""
}
