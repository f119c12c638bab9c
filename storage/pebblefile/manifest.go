package pebblefile

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/record"
)

// VerifyManifest checks that the first size bytes of a manifest consist of complete, intact records.
func VerifyManifest(f io.Reader, size int64) error {
	in := &io.LimitedReader{R: f, N: size}
	records := record.NewReader(in, 0)
	for {
		r, err := records.Next()
		if errors.Is(err, io.EOF) {
			if in.N > 0 {
				return io.ErrUnexpectedEOF
			}
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, r); err != nil {
			return err
		}
	}
}
