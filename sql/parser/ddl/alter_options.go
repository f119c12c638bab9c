package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/syntax"
)

// readingOptions say how records are read. ALTER ... SET changes them for the records that come after it.
var readingOptions = []string{"reading", "time_unit", "date_order"}

// setOptions parses SET (option = value, ...) of ALTER STREAM and ALTER TABLE.
func (p alterParser) setOptions() (syntax.Statement, error) {
	p.Index++
	st := &syntax.AlterColumns{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists}
	var err error
	if st.Options, err = clause.OptionList(p.Cursor, streamOptions); err != nil {
		return nil, err
	}
	for _, o := range st.Options {
		if o.Name == syntax.OptionPartitions {
			return p.alterPartitions(o, len(st.Options))
		}
		if changeable := append(slices.Clone(readingOptions), syntax.OptionPartitions, syntax.OptionMaxAhead, syntax.OptionMaxBehind, syntax.OptionIdle, syntax.OptionQuietAfter, syntax.OptionRetention, syntax.OptionRetentionBytes, syntax.OptionLocalRetention, syntax.OptionArchive, syntax.OptionSealAfter, syntax.OptionSubject,
			syntax.OptionProto, syntax.OptionDescriptor, syntax.OptionMessage); !slices.Contains(changeable, o.Name) {
			return nil, p.Src.Unsupported(o.At, "the options that can be changed are "+strings.Join(changeable, ", "), "changing option %q is not supported", o.Name)
		}
	}
	return st, p.Finish()
}

// setWatermark parses SET WATERMARK FOR column AS column - INTERVAL '...'.
func (p alterParser) setWatermark() (syntax.Statement, error) {
	p.Index++
	var stream syntax.CreateStream
	if err := (streamParser{p.Cursor, &stream}).watermark(); err != nil {
		return nil, err
	}
	return &syntax.AlterColumns{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists, Watermark: stream.Watermark}, p.Finish()
}
