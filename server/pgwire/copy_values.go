package pgwire

import (
	"bytes"

	"github.com/millrace/millrace/record"
)

// copyValues converts the fields of COPY as Locale.Parse and Declared.Fit do, but without allocating for the usual ones.
type copyValues struct {
	text    record.Converter
	minutes record.TimestampParser
	fitted  []byte
}

func (p *copyValues) append(c *record.Column, f *record.Field, locale *record.Locale, text []byte) (err error) {
	p.text.Reset()
	v, ok := p.usual(f.Type, locale, text)
	if !ok {
		if v, err = locale.Parse(*f, string(text)); err != nil {
			return err
		}
	}
	if f.Declared.Kind != record.DeclaredNothing {
		if p.fitted, err = f.Declared.Fit(p.fitted[:0], &v); err != nil {
			return err
		}
	}
	c.AppendValue(v)
	return nil
}

// usual converts a value on whose form the locale has no influence. It reports false for all others, including invalid ones.
func (p *copyValues) usual(t record.Type, locale *record.Locale, text []byte) (v record.Value, ok bool) {
	v.Type = t
	switch t {
	case record.Timestamp, record.TimestampTZ:
		v.Int, ok = p.minutes.Parse(t, text)
		if ok && t == record.TimestampTZ && !bytes.ContainsAny(text[len("2026-01-02T13:00:00"):], "+-zZ") {
			v.Int = locale.Instant(v.Int)
		}
	case record.Date:
		if midnight := []byte("yyyy-mm-ddT00:00:00"); len(text) == len("yyyy-mm-dd") {
			copy(midnight, text)
			v.Int, ok = p.minutes.Parse(record.Timestamp, midnight)
			v.Int /= record.MicrosPerDay
		}
	case record.Boolean, record.BigInt, record.Double, record.Numeric, record.Text, record.UUID:
		ok = p.text.Text(t, text, &v) == nil
	}
	return v, ok
}
