package metricsimport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/millrace/millrace/record/formats"
)

// A response that ends within a frame must not look complete.
func FuzzFrames(f *testing.F) {
	message, _ := (&prompb.ChunkedReadResponse{ChunkedSeries: []*prompb.ChunkedSeries{{Labels: []prompb.Label{{Name: "a", Value: string(make([]byte, 200))}}}}}).Marshal()
	frame := append(binary.BigEndian.AppendUint32(binary.AppendUvarint(nil, uint64(len(message))), formats.Checksum(message)), message...)
	for _, size := range []int{0, 1, 2, 6, 7, len(frame)} {
		f.Add(frame[:size])
	}
	f.Fuzz(func(t *testing.T, response []byte) {
		_, err := readFrame(bufio.NewReader(bytes.NewReader(response)))
		if (err == io.EOF) != (len(response) == 0) || bytes.HasPrefix(frame, response) && (err == nil) != (len(response) == len(frame)) {
			t.Errorf("%d bytes: %v", len(response), err)
		}
	})
}
