// Package datafile reads the files that people have: text with separators, and JSON, as spreadsheets, databases and scripts save them.
// It unpacks and decodes them to UTF-8, finds their line ends, their separator, the row that names the columns, and the objects of a JSON
// file, and numbers the lines for messages. What a value means is for whoever reads the records to say.
//
// Every reader works in linear time and within the memory of the largest record that is allowed. What can be read in two ways is refused
// with its cause.
package datafile

import (
	"errors"
	"fmt"
	"io"
)

// LineError is what is wrong with the record that begins in a line. The rest of the file can still be read.
type LineError struct{ Err error }

func (e *LineError) Error() string { return e.Err.Error() }
func (e *LineError) Unwrap() error { return e.Err }

func badLine(format string, args ...any) error { return &LineError{fmt.Errorf(format, args...)} }

func isEOF(err error) bool { return errors.Is(err, io.EOF) }

// clip shortens what a message quotes.
func clip(text []byte) string {
	const most = 60
	if len(text) <= most {
		return string(text)
	}
	return string(text[:most]) + "..."
}
