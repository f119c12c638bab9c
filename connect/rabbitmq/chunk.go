package rabbitmq

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/internal/fault"
)

const (
	chunkHeaderBytes = 48
	// An entry with batchBit has a codec, a number of messages, and their sizes before and after compression. Any other entry is a size and a message.
	batchBit         = 0x80
	batchHeaderBytes = 11
)

var errTruncated = errors.New("an entry is truncated")

// entry is a message of a stream, or a batch that cannot be decoded.
type entry struct {
	offset  int64 // of a batch, that of its last message
	data    []byte
	invalid error
}

// readChunk calls fn for each message of a chunk.
func readChunk(chunk []byte, fn func(entry) error) error {
	offset, sum, size := int64(binary.BigEndian.Uint64(chunk[24:])), binary.BigEndian.Uint32(chunk[32:]), int(binary.BigEndian.Uint32(chunk[36:]))
	data := chunk[chunkHeaderBytes:]
	if chunk[1] != 0 { // the offsets that consumers have stored
		return nil
	}
	if size > len(data) || crc32.ChecksumIEEE(data[:size]) != sum {
		return fault.New(fault.Corrupted, "the chunk at offset %d of the stream has a wrong checksum", offset)
	}
	for data = data[:size]; len(data) > 0; {
		header := data[:0]
		if data[0]&batchBit != 0 && len(data) >= batchHeaderBytes {
			header = data[:batchHeaderBytes-4]
		}
		content, rest, err := cutSized(data[len(header):])
		if data = rest; err != nil {
			return fault.Wrap(fault.Corrupted, err, "offset %d of the stream cannot be read", offset)
		}
		messages := [][]byte{content}
		if len(header) > 0 {
			count := int64(binary.BigEndian.Uint16(header[1:]))
			if messages, err = splitBatch(header[0]>>4&7, content, count); err != nil {
				err = fmt.Errorf("the batch at offsets %d to %d cannot be decoded: %w", offset, offset+count-1, err)
				messages, offset = [][]byte{content}, offset+count-1
			}
		}
		for _, message := range messages {
			if err := fn(entry{offset, message, err}); err != nil {
				return err
			}
			offset++
		}
	}
	return nil
}

// cutSized splits off bytes that follow their size.
func cutSized(data []byte) (content, rest []byte, err error) {
	if len(data) < 4 || int(binary.BigEndian.Uint32(data)) > len(data)-4 {
		return nil, nil, errTruncated
	}
	end := 4 + int(binary.BigEndian.Uint32(data))
	return data[4:end], data[end:], nil
}

func splitBatch(codec byte, data []byte, count int64) ([][]byte, error) {
	data, err := decompress(codec, data)
	messages := make([][]byte, count)
	for i := 0; i < len(messages) && err == nil; i++ {
		messages[i], data, err = cutSized(data)
	}
	return messages, err
}

func decompress(codec byte, data []byte) (_ []byte, err error) {
	var r io.Reader = bytes.NewReader(data)
	switch codec {
	case 0:
		return data, nil
	case 1:
		r, err = gzip.NewReader(r)
	case 2:
		r = snappy.NewReader(r)
	case 3:
		r = lz4.NewReader(r)
	case 4:
		r, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxChunkBytes)) // it starts no goroutine, so it needs no Close
	default:
		err = fmt.Errorf("the compression codec %d is unknown", codec)
	}
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, maxChunkBytes))
}
