package syntax

import (
	"slices"
	"strconv"
	"strings"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// readingOptions say how records are read. ALTER ... SET changes them for the records that come after it.
var readingOptions = []string{"reading", "time_unit", "date_order"}

// Reading returns how records are read that were read as old says, once the options are set; other options are passed over. Version 1 is nil, so that
// older nodes know such a stream.
func (s *Source) Reading(old *millracev1.Reading, options []Option) (*millracev1.Reading, error) {
	r := &millracev1.Reading{TimeUnit: old.GetTimeUnit(), DateOrder: old.GetDateOrder(), AvroReader: old.GetAvroReader(), AvroWriter: old.GetAvroWriter()}
	r.Altitudes = old.GetAltitudes()
	version, at := record.ReadingVersion(old), -1
	for _, o := range options {
		switch o.Name {
		case "reading":
			n, err := strconv.ParseUint(o.Value, 10, 32)
			if err != nil || n < record.ReadingExact || n > record.ReadingNewest {
				return nil, s.Fail(o.ValueAt, StateParameter, "", "option reading must be a decoding rules version from %d to %d, not %q", record.ReadingExact, record.ReadingNewest, o.Value)
			}
			version = int(n)
		case "time_unit":
			unit, ok := record.ParseTimeUnit(o.Value)
			if !ok {
				return nil, s.Fail(o.ValueAt, StateParameter, "use s, ms, us, ns or days", "unknown time_unit %q", o.Value)
			}
			r.TimeUnit, at = unit.String(), o.At
		case "date_order":
			order, ok := record.ParseDateOrder(o.Value)
			if !ok {
				return nil, s.Fail(o.ValueAt, StateParameter, "use dmy, mdy or ymd", "unknown date_order %q", o.Value)
			}
			r.DateOrder, at = order.String(), o.At
		}
	}
	if version != record.ReadingExact {
		record.SetReadingVersion(r, version)
		return r, nil
	}
	if at >= 0 && r.TimeUnit+r.DateOrder != "" {
		return nil, s.Fail(at, StateParameter, "write SET (reading = 3, ...)", "options time_unit and date_order require reading = 2 or higher")
	}
	return nil, nil
}

// ReadingText returns the options that make a stream's records be read as they are.
func ReadingText(r *millracev1.Reading) (out []string) {
	if v := record.ReadingVersion(r); v != record.ReadingNewest {
		out = append(out, "reading = "+strconv.Itoa(v))
	}
	if r.GetTimeUnit() != "" {
		out = append(out, "time_unit = "+LiteralText(r.TimeUnit))
	}
	if r.GetDateOrder() != "" {
		out = append(out, "date_order = "+LiteralText(r.DateOrder))
	}
	return out
}

// setOptions takes SET (option = value, ...) of ALTER STREAM and ALTER TABLE.
func (c *cursor) setOptions(r *Rename) (Statement, error) {
	c.i++
	st := &AlterColumns{Base: r.Base, Kind: r.Kind, Name: r.Name, IfExists: r.IfExists}
	var err error
	if st.Options, err = c.optionList(streamOptions); err != nil {
		return nil, err
	}
	for _, o := range st.Options {
		if o.Name == OptionPartitions {
			return c.alterPartitions(r, o, len(st.Options))
		}
		if changeable := append(slices.Clone(readingOptions), OptionPartitions, OptionMaxAhead, OptionQuietAfter, OptionRetention, OptionRetentionBytes, OptionLocalRetention, OptionArchive, OptionSubject); !slices.Contains(changeable, o.Name) {
			return nil, c.src.Unsupported(o.At, "the options that can be changed are "+strings.Join(changeable, ", "), "changing option %q is not supported", o.Name)
		}
	}
	return st, c.finish()
}
