package fileload

import (
	"errors"
	"io"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/infer"
)

// cell is one value of a record. The zero value is NULL.
type cell struct {
	kind   infer.Kind
	text   []byte
	json   []byte // the value as a JSON object has it; nil for other formats
	quoted bool   // in CSV
}

// part is the records of one file, member or sheet. They are either rows under a header, or JSON objects.
type part struct {
	w          *walker
	name       string
	partitions []partition
	at         infer.Position // of the current record

	// read advances to the next record. It sets at.Line, and either object or names and cells.
	read func() error
	// preview does the same for some first records without consuming them, and calls f for each. It is nil if that is not possible.
	preview func(f func()) error

	headerLine int64
	hasHeader  bool // the records are rows
	lines      bool // the records are lines of a raw stream
	semicolons bool
	declared   record.Schema              // of Parquet and Avro
	want       func(i int, t record.Type) // tells a Parquet file the type of the column that its i-th column fills

	object  []byte
	names   []string
	cells   []cell
	own     int  // the number of names that are not from partitions
	changed bool // the names differ from those that were last bound

	sums   bool // the current row has a formula that adds up its column
	totals totalsSearch
}

// next advances to the next record. After a *datafile.LineError, the other records can still be read. It returns io.EOF at the end.
func (p *part) next() error {
	if p.at.Row && p.at.Line%1024 == 0 { // a few bytes of such a file can hold millions of rows
		if err := p.w.ctx.Err(); err != nil {
			return err
		}
	}
	var err error
	if p.hasHeader {
		err = p.readRow()
	} else {
		err = p.read()
	}
	if limit := p.w.o.MaxRecords; limit > 0 && !errors.Is(err, io.EOF) {
		if p.w.records++; p.w.records > limit {
			return fault.New(fault.TooLarge, "the data has more than %d records; split it, or load it with millrace send", limit)
		}
	}
	return err
}

// setHeader sets the names of the rows' cells.
func (p *part) setHeader(names []string) {
	p.names, p.own, p.changed = names, len(names), true
}

// split completes names and cells for the current record. It fails for a JSON value that is not an object.
func (p *part) split() error {
	if !p.hasHeader {
		if err := p.splitObject(); err != nil {
			return err
		}
	}
	if len(p.partitions) > 0 {
		p.names, p.cells = p.names[:p.own], p.cells[:p.own]
		for _, partition := range p.partitions {
			if !slices.Contains(p.names, partition.name) {
				p.names, p.cells = append(p.names, partition.name), append(p.cells, partition.value)
			}
		}
	}
	return nil
}

// splitHeader is split for the names that are known before the first record.
func (p *part) splitHeader() {
	if !p.hasHeader {
		p.object = append(p.object[:0:0], '{')
		for _, f := range p.declared {
			p.object = append(appendKey(p.object, f.Name), "null"...)
		}
		p.object = append(p.object, '}')
	}
	p.cells = make([]cell, p.own)
	_ = p.split() // a schema has fewer fields than an object may
}

func (p *part) splitObject() (err error) {
	if p.object[0] != '{' {
		return badLine("the record is not a JSON object")
	}
	p.cells = p.cells[:0]
	datafile.Members(p.object, func(name, value []byte) bool {
		i := len(p.cells)
		if i == datafile.MaxFields {
			err = &datafile.LineError{Err: datafile.ErrTooManyFields}
			return false
		}
		if i >= p.own || p.names[i] != string(name) {
			p.setHeader(append(p.names[:i], string(name)))
		}
		p.cells = append(p.cells, p.jsonCell(value))
		return true
	})
	if len(p.cells) < p.own {
		p.setHeader(p.names[:len(p.cells)])
	}
	return err
}

func (p *part) jsonCell(value []byte) cell {
	c := cell{kind: infer.Number, text: value, json: value}
	switch value[0] {
	case 'n':
		c.kind = infer.Null
	case 't', 'f':
		c.kind = infer.Bool
	case '{', '[':
		c.kind = infer.Nested
	case '"':
		if c.kind, c.text = infer.String, datafile.Unquote(value); p.w.isNull(c.text) {
			return cell{}
		}
	}
	return c
}

// isNull reports whether the user has said that a text stands for NULL.
func (w *walker) isNull(text []byte) bool {
	for _, null := range w.o.null {
		if string(text) == null {
			return true
		}
	}
	return false
}
