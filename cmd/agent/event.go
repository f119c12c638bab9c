package agent

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"
)

// event is what loggers send as names and values: an event of Fluentd's, a message of GELF.
type event struct {
	at      time.Time
	members []member
	from    string // address of the sender
	source  string // what stands for a service that isn't named
}

// member is a named value in JSON.
type member struct {
	name  string
	value []byte
}

// maxEvent bounds what a record has of an event's members, bytes: the cluster takes records of 8 MiB, and refuses all that are sent with a larger one.
const maxEvent = 4 << 20

// eventColumns are the members that columns of logs are filled from, best first. Names with a point are those of Elastic's common schema.
var eventColumns = []struct {
	column string
	names  []string
}{
	{"severity", []string{"severity", "level", "levelname", "loglevel", "log.level"}},
	{"service", []string{"service", "service_name", "service.name", "container_name", "app", "ident"}},
	{"host", []string{"host", "hostname", "host.name"}},
	{"message", []string{"message", "log", "msg"}},
	{"trace_id", []string{"trace_id", "trace.id"}},
	{"span_id", []string{"span_id", "span.id"}},
}

// record makes one with the columns of logs, or of the members as they are. labels are names and values that the attributes have besides.
func (e *event) record(format string, labels ...string) []byte {
	e.bound()
	if format == formatJSON {
		return e.plain(labels)
	}
	var o object
	o.time("time", e.at)
	used := make([]bool, len(e.members))
	for _, c := range eventColumns {
		text := ""
		for _, name := range c.names {
			i := slices.IndexFunc(e.members, func(m member) bool { return m.name == name })
			if i < 0 || used[i] || string(e.members[i].value) == "null" {
				continue
			}
			used[i], text = true, plainValue(e.members[i].value)
			if c.column == "message" { // which may be empty
				o.value("message", textValue(text))
				text = ""
			}
			break
		}
		switch c.column {
		case "host":
			text = cmp.Or(text, e.from)
		case "service":
			text = cmp.Or(strings.TrimPrefix(text, "/"), e.source) // Docker's names begin so
		}
		o.text(c.column, text)
	}
	var rest object
	for i := 0; i < len(labels); i += 2 {
		rest.text(labels[i], labels[i+1])
	}
	for i, m := range e.members {
		if !used[i] && string(m.value) != "null" {
			rest.raw(m.name, m.value)
		}
	}
	if len(rest.buf) > 0 {
		o.raw("attributes", rest.end())
	}
	return o.end()
}

// plain makes a record of the members as they are, with the time and the labels that they lack.
func (e *event) plain(labels []string) []byte {
	has := func(name string) bool {
		return slices.ContainsFunc(e.members, func(m member) bool { return m.name == name })
	}
	var o object
	if !has("time") {
		o.time("time", e.at)
	}
	for _, m := range e.members {
		o.raw(m.name, m.value)
	}
	for i := 0; i < len(labels); i += 2 {
		if !has(labels[i]) {
			o.text(labels[i], labels[i+1])
		}
	}
	return o.end()
}

// bound removes the members that exceed maxEvent, and counts them in the member dropped_fields.
func (e *event) bound() {
	size, before := 0, len(e.members)
	e.members = slices.DeleteFunc(e.members, func(m member) bool {
		if size+len(m.name)+len(m.value) > maxEvent {
			return true
		}
		size += len(m.name) + len(m.value)
		return false
	})
	if dropped := before - len(e.members); dropped > 0 {
		e.members = append(e.members, member{"dropped_fields", strconv.AppendInt(nil, int64(dropped), 10)})
	}
}

// plainValue is a value of JSON as text: texts without their quotes.
func plainValue(value []byte) string {
	var text string
	if bytes.HasPrefix(value, []byte(`"`)) && json.Unmarshal(value, &text) == nil {
		return text
	}
	return string(value)
}
