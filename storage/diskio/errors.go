package diskio

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/fault"
)

// Reasons of the errors that make a store refuse writes. They are stable.
const (
	ReasonDiskFull  = "DISK_FULL"    // kind Exhausted
	ReasonIOError   = "IO_ERROR"     // kind Unavailable
	ReasonCorrupted = "CORRUPTED"    // kind Corrupted
	ReasonClosed    = "STORE_CLOSED" // kind Unavailable
)

// Classify converts an error of Pebble or the file system to a fault that names the remedy. what describes the operation, as in
// "read the directory /data".
func Classify(err error, what string, args ...any) error {
	if err == nil {
		return nil
	}
	var own *fault.Error
	if errors.As(err, &own) {
		return err
	}
	what = fmt.Sprintf(what, args...)
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fault.Wrap(fault.Exhausted, err, "could not %s: the disk is full; free disk space", what).
			WithReason(ReasonDiskFull)
	case pebble.IsCorruptionError(err):
		return fault.Wrap(fault.Corrupted, firstLine{err}, "could not %s: stored data is damaged", what).WithReason(ReasonCorrupted)
	case errors.Is(err, pebble.ErrClosed):
		return ErrClosed
	case errors.Is(err, syscall.EROFS):
		return fault.Wrap(fault.Unavailable, err, "could not %s: the disk is read-only; check the system log, remount the disk read-write, then restart the node", what).
			WithReason(ReasonIOError)
	case errors.Is(err, fs.ErrPermission):
		return fault.Wrap(fault.Unavailable, err, "the node's operating system user is not permitted to %s; make that user the owner of the directory and its contents, then restart the node", what).
			WithReason(ReasonIOError)
	}
	return fault.Wrap(fault.Unavailable, err, "could not %s; check the disk, then restart the node", what).WithReason(ReasonIOError)
}

// FirstLine wraps an error, and omits the lines that Pebble adds below its text.
func FirstLine(err error) error { return firstLine{err} }

type firstLine struct{ error }

func (e firstLine) Error() string {
	text, _, _ := strings.Cut(e.error.Error(), "\n")
	return text
}

func (e firstLine) Unwrap() error { return e.error }

// ErrClosed is the error of an operation on a closed store.
var ErrClosed = fault.New(fault.Unavailable, "storage: the store is closed").WithReason(ReasonClosed)

// Corrupted returns a fault with ReasonCorrupted.
func Corrupted(format string, args ...any) error {
	return fault.New(fault.Corrupted, format, args...).WithReason(ReasonCorrupted)
}

// Unreadable reports whether a read has failed because the data is gone: the file is too short, or the disk cannot read a sector.
func Unreadable(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.EIO) }
