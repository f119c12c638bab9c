package ddl

import (
	"slices"
	"strconv"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/sql/syntax"
)

// What a stream with a source has unless it says otherwise.
const (
	defaultRate           = 10_000
	defaultWatermarkDelay = "4 seconds" // as Nexmark's specification has it
)

// sourceOptions are those that only a stream with a source has.
var sourceOptions = []string{"kind", "events", "rate", "event_rate"}

// setSource reads the options of a stream whose records are made, and gives it the columns that it doesn't declare.
func setSource(s *syntax.CreateStream) error {
	at := slices.IndexFunc(s.Options, func(o syntax.Option) bool { return o.Name == "source" })
	if at < 0 {
		for _, o := range s.Options {
			if slices.Contains(sourceOptions, o.Name) {
				return s.Src.Fail(o.At, syntax.StateParameter, "add source = '"+datagen.NexmarkName+"'", "option %q applies only to streams with a source", o.Name)
			}
		}
		return nil
	}
	m := &millracev1.Source{Generator: syntax.LowerASCII(s.Options[at].Value), Kind: "all", Rate: defaultRate}
	if m.Generator != datagen.NexmarkName {
		return s.Src.Fail(s.Options[at].ValueAt, syntax.StateParameter, "use "+datagen.NexmarkName, "unknown source %q", m.Generator)
	}
	for _, o := range s.Options {
		var err error
		switch o.Name {
		case "kind":
			m.Kind = syntax.LowerASCII(o.Value)
			if _, err = datagen.ParseKind(m.Kind); err != nil {
				err = s.Src.LiteralError(o.ValueAt, err)
			}
		case "events":
			m.Events, err = numberOption(s.Src, o)
		case "rate":
			m.Rate, err = numberOption(s.Src, o)
		case "event_rate":
			m.EventRate, err = numberOption(s.Src, o)
		}
		if err != nil {
			return err
		}
	}
	if m.EventRate == 0 { // event time goes with the clock
		if m.EventRate = m.Rate; m.Rate == 0 {
			m.EventRate = defaultRate
		}
	}
	if _, err := datagen.NewShares(m); err != nil {
		return s.Src.LiteralError(s.Options[at].At, err)
	}
	s.Made = m
	fillColumns(s)
	return nil
}

// fillColumns gives a stream without columns all that its source makes, and the watermark.
func fillColumns(s *syntax.CreateStream) {
	if len(s.Columns) > 0 {
		return
	}
	kind, _ := datagen.ParseKind(s.Made.Kind) // checked before
	for _, f := range datagen.Table(kind) {
		s.Columns = append(s.Columns, syntax.ColumnDef{Name: f.Name, At: s.NameAt, Type: f.Type})
	}
	if s.Watermark == nil {
		s.Watermark = &syntax.WatermarkDef{
			Column: datagen.TimeColumn, At: s.NameAt, Again: datagen.TimeColumn, AgainAt: s.NameAt,
			Delay: defaultWatermarkDelay, DelayAt: s.NameAt,
		}
	}
}

// numberOption reads a whole number that isn't negative.
func numberOption(s *syntax.Source, o syntax.Option) (uint64, error) {
	n, err := strconv.ParseUint(o.Value, 10, 63)
	if err != nil {
		return 0, s.Fail(o.ValueAt, syntax.StateParameter, "write a non-negative number", "malformed %s %q", o.Name, o.Value)
	}
	return n, nil
}
