package datafile

import (
	"bytes"
	"fmt"

	"github.com/millrace/millrace/internal/charset"
)

// CheckStart returns an error that names the line if the text that is buffered before the first record is not valid in an encoding. file means that
// all of the input is available, unlike that of a pipe.
func (in *Lines) CheckStart(e charset.Encoding, file bool) error {
	text, _, err := in.sample(file)
	if err != nil {
		return err
	}
	if e.Check(text) == nil {
		return nil
	}
	rest := NewLines(bytes.NewReader(text), in.limit)
	for {
		line, number, err := rest.next()
		if isEOF(err) {
			return nil
		}
		if err := e.Check(line); err != nil {
			return fmt.Errorf("line %d: %w", in.line+number, err)
		}
	}
}
