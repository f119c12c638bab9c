package sample

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"

	"github.com/millrace/millrace/record"
)

// The members of a key that have no column, in the order in which they begin it.
const (
	derivedMember = `,"_derived":true`
	otlpMember    = `,"_otlp":true`
	upDownMember  = `,"_updown":true`
	startMember   = `,"_start":`
	helpMember    = `,"_help":`
)

// Key is the part of a record that the samples of a series share. An empty field is NULL.
type Key struct {
	Name                      []byte
	Labels                    []byte // members of a JSON object, without its braces
	Type, Unit, Service, Host []byte
	Resource                  []byte // like Labels

	Derived bool   // the row repeats a part of a native histogram for SQL
	OTLP    bool   // the names are OpenTelemetry's. Service, Host and Resource imply that.
	UpDown  bool   // the gauge is a non-monotonic sum in OpenTelemetry, which affects its name
	Start   int64  // when a counter began, in milliseconds since 1970; 0 if unknown. See also FirstDelta.
	Help    []byte // the description of the metric, on one of its series
}

// FirstDelta takes the place of the start time in the index of OTLP deltas. If a request has further points of a series for the same microsecond, their
// keys count down from it, which tells them from the repetitions of a retry.
const FirstDelta = MinTime

// IsDelta reports whether a start time marks deltas.
func IsDelta(start int64) bool { return start <= FirstDelta }

// HasDeltas reports whether each sample counts only what has happened since the previous one.
func (k *Key) HasDeltas() bool { return bytes.HasPrefix(k.Type, []byte("delta")) }

func (k *Key) hasSource() bool { return len(k.Service)+len(k.Host)+len(k.Resource) > 0 }

// Append appends the key of a canonical record.
func (k *Key) Append(dst []byte) []byte {
	if k.Derived {
		dst = append(dst, derivedMember...)
	}
	if k.OTLP && !k.hasSource() {
		dst = append(dst, otlpMember...)
	}
	if k.UpDown {
		dst = append(dst, upDownMember...)
	}
	if k.Start != 0 {
		dst = strconv.AppendInt(append(dst, startMember...), k.Start, 10)
	}
	dst = appendText(dst, helpMember, k.Help)
	dst = appendText(dst, `,"name":`, k.Name)
	dst = appendObject(dst, `,"labels":{`, k.Labels)
	dst = appendText(dst, `,"type":`, k.Type)
	dst = appendText(dst, `,"unit":`, k.Unit)
	dst = appendText(dst, `,"service":`, k.Service)
	dst = appendText(dst, `,"host":`, k.Host)
	return append(appendObject(dst, `,"resource":{`, k.Resource), '}')
}

func appendText(dst []byte, member string, text []byte) []byte {
	if len(text) == 0 {
		return dst
	}
	return appendString(append(dst, member...), text)
}

func appendObject(dst []byte, member string, members []byte) []byte {
	if len(members) == 0 {
		return dst
	}
	return append(append(append(dst, member...), members...), '}')
}

// appendString appends a JSON string. It replaces NUL, which TEXT cannot contain.
func appendString(dst, text []byte) []byte {
	for _, c := range text {
		if c-' ' > '~'-' ' || c == '"' || c == '\\' {
			return record.AppendJSONString(dst, bytes.ReplaceAll(text, []byte{0}, []byte("\ufffd")))
		}
	}
	return append(append(append(dst, '"'), text...), '"')
}

// AddLabel sets the name or adds a label. It keeps a reference to the name's value.
func (k *Key) AddLabel(name, value []byte) {
	if string(name) == nameLabel {
		k.Name = value
		return
	}
	if len(k.Labels) > 0 {
		k.Labels = append(k.Labels, ',')
	}
	k.Labels = appendString(append(appendString(k.Labels, name), ':'), value)
}

// ReadUndeclared sets the fields that have no column, from the text of a key that is valid JSON.
func (k *Key) ReadUndeclared(text []byte) {
	text, k.Derived = cutPrefix(text, derivedMember)
	text, k.OTLP = cutPrefix(text, otlpMember)
	text, k.UpDown = cutPrefix(text, upDownMember)
	if rest, ok := cutPrefix(text, startMember); ok {
		end := max(bytes.IndexByte(rest, ','), 0)
		k.Start, _ = strconv.ParseInt(string(rest[:end]), 10, 64) // any other value means that it is unknown
		text = rest[end:]
	}
	if rest, ok := cutPrefix(text, helpMember); ok && len(rest) > 0 && rest[0] == '"' {
		k.Help = unquote(rest[:valueEnd(rest)])
	}
}

// valueEnd returns the length of the valid JSON value with which a text begins.
func valueEnd(text []byte) int {
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			if quoted = !quoted; !quoted && depth == 0 {
				return i + 1
			}
		case quoted:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		case c == ',' && depth == 0:
			return i
		}
	}
	return len(text)
}

// unquote returns the text of a JSON string, nothing for null, and any other value in its compact form.
func unquote(value []byte) []byte {
	switch {
	case len(value) == 0 || value[0] == 'n':
		return nil
	case value[0] == '[' || value[0] == '{':
		compact := jsontext.Value(bytes.Clone(value))
		_ = compact.Compact() // an error leaves it unchanged
		return compact
	case value[0] != '"':
		return value
	case bytes.IndexByte(value, '\\') < 0:
		return value[1 : len(value)-1]
	}
	text, _ := jsontext.AppendUnquote(nil, value) // it replaces what is not UTF-8
	return text
}

// eachMember calls fn with the name and the text of the members of a valid JSON object without its braces.
func eachMember(members []byte, fn func(name, value string)) {
	next := func() string {
		members = bytes.TrimLeft(members, " :,")
		value := members[:valueEnd(members)]
		members = members[len(value):]
		return string(unquote(value))
	}
	for len(members) > 0 {
		fn(next(), next())
	}
}
