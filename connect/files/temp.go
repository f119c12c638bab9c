package files

import (
	"errors"
	"os"
)

// newTemp creates a temporary file without a name, so a crash leaves nothing behind.
func newTemp() (*os.File, error) {
	temp, err := os.CreateTemp("", "millrace-files-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(temp.Name()); err != nil {
		return nil, errors.Join(err, temp.Close())
	}
	return temp, nil
}

// extent is a range of bytes in a temporary file.
type extent struct{ start, size int64 }
