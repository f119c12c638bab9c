package formats

import (
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/jsonscan"
)

// jsonFormat reads records that are JSON objects. A first pass validates the whole document and notes where the
// declared columns' values stand, so that the last of doubled fields wins; a second one converts those.
type jsonFormat struct {
	cols    []declared
	reading *record.Reading // nil: names and kinds of values must be the columns' own, and numbers are microseconds
	members *jsonscan.Splitter
	shape   jsonShape
	minutes []record.TimestampParser // one for each column
	text    record.Converter
}

func newJSONFormat(cols []declared, r *record.Reading) *jsonFormat {
	f := &jsonFormat{cols: cols, reading: r, text: record.NewConverter(r)}
	f.shape.pause = shapeDelay
	names := make([]string, len(cols))
	for i, c := range cols {
		names[i] = c.Name
	}
	f.members = jsonscan.NewSplitter(names, func(i int) bool { return cols[i].need != needNothing }, r != nil)
	return f
}

func (f *jsonFormat) read(value []byte, out []record.Value) error {
	f.text.Reset()
	if f.shape.match(value, f.members) {
		return f.readSlots(value, out)
	}
	tokens, err := f.members.Split(value)
	if err != nil {
		return err
	}
	for k, token := range tokens {
		if err := f.readToken(token, &f.cols[k], &out[k]); err != nil {
			return err
		}
	}
	return nil
}

// readToken sets v to the value of a column. token is nil if the record lacks the column.
func (f *jsonFormat) readToken(token []byte, c *declared, v *record.Value) error {
	if token == nil && c.fill != nil {
		*v = *c.fill
		return nil
	}
	if v.Null = token == nil || token[0] == 'n'; v.Null {
		return nil
	}
	if err := f.text.JSON(token, &c.Field, v, c.need == needCheck); err != nil {
		return record.ColumnError(c.Name, err)
	}
	return nil
}

// readSlots is read for a record that the shape has matched. The most common values need no further look at their text.
func (f *jsonFormat) readSlots(b []byte, out []record.Value) error {
	slots, out := f.shape.slots[:len(f.cols)], out[:len(f.cols)]
	for k := range f.cols {
		c, s, v := &f.cols[k], slots[k], &out[k]
		var token []byte
		switch {
		case s.end == 0:
		case s.number >= 0 && c.Type == record.BigInt:
			v.Null, v.Int = false, s.number
			continue
		case s.number == slotString && c.Type == record.Text:
			v.Null, v.Bytes = false, b[s.start+1:s.end-1]
			continue
		default:
			if token = b[s.start:s.end]; c.Type.IsInstant() {
				if micros, ok := f.commonInstant(k, token, s.number); ok {
					v.Null, v.Int = false, micros
					continue
				}
			}
		}
		if err := f.readToken(token, c, v); err != nil {
			return err
		}
	}
	return nil
}

// commonInstant converts the usual forms of a timestamp in column k, whose slot has the given number. If ok is false, the Converter must decide.
func (f *jsonFormat) commonInstant(k int, token []byte, number int64) (micros int64, ok bool) {
	if number > 0 && f.reading != nil {
		return f.reading.ScaleEpoch(number, len(token))
	}
	if number != slotString {
		return 0, false
	}
	if f.minutes == nil {
		f.minutes = make([]record.TimestampParser, len(f.cols))
	}
	return f.minutes[k].Parse(f.cols[k].Type, token[1:len(token)-1])
}
