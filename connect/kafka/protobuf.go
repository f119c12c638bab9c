package kafka

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/record/protobuf/protofile"
)

// protobufOptions make a sink write protobuf instead of JSON.
var protobufOptions = []connect.Option{
	{Name: "format", Choices: []string{"json", "protobuf"}, Help: "the format of the records' values; by default, protobuf if proto or descriptor is given, and otherwise json"},
	{Name: "proto", Help: "the text of a .proto file with the message that the rows are written as"},
	{Name: "descriptor", Help: "instead of proto: a serialized FileDescriptorSet in base64"},
	{Name: "message", Help: "the name of that message; by default, the first one of the file"},
	{Name: "subject", Help: "a subject of the schema registry under which proto is registered; each value then begins with the schema's ID"},
}

// protobufValues writes rows as protobuf messages.
type protobufValues struct {
	options  connect.Options
	message  *protobuf.Message
	encoder  *protobuf.Encoder
	registry *web.Client // nil without the option subject
	prefix   []byte      // set by register
}

// newProtobufValues returns nil for a sink that writes JSON.
func newProtobufValues(spec connect.SinkSpec) (v *protobufValues, err error) {
	o, source := spec.Options, "proto"
	if o.Has("descriptor") {
		source = "descriptor"
	}
	invalid := func(option, message string) (*protobufValues, error) {
		return nil, &connect.OptionError{Option: option, Message: message}
	}
	switch {
	case !o.Has(source) && (o.Text("format") == "protobuf" || o.Has("message") || o.Has("subject")):
		return invalid("format", "a sink that writes protobuf needs the option proto or descriptor")
	case !o.Has(source):
		return nil, nil
	case o.Has("proto") && o.Has("descriptor"):
		return invalid(source, "options proto and descriptor cannot be used together")
	case o.Text("format") == "json":
		return invalid("format", "option "+source+" requires format protobuf, not json")
	case o.Text("envelope") != "upsert":
		return invalid("envelope", "format protobuf supports only envelope = 'upsert'")
	case o.Has("subject") && !(o.Has("registry") && o.Has("proto")):
		return invalid("subject", "option subject needs the options registry and proto")
	}
	v = &protobufValues{options: o}
	set, err := protofile.FromOption(source, o.Text(source))
	if err == nil {
		v.message, err = protobuf.Load(set, o.Text("message"))
	}
	if err == nil {
		v.encoder, err = protobuf.NewEncoder(spec.Columns, v.message, nil)
	}
	if err != nil {
		return invalid(source, err.Error())
	}
	if o.Has("subject") {
		v.registry, err = registryClient(o)
	}
	return v, err
}

// register registers the schema if there is a subject. Doing that again returns the same ID.
func (v *protobufValues) register(ctx context.Context) error {
	if v == nil || v.registry == nil || v.prefix != nil {
		return nil
	}
	subject := v.options.Text("subject")
	body, _ := json.Marshal(map[string]string{"schemaType": "PROTOBUF", "schema": v.options.Text("proto")}) // it has no value that can fail
	header := http.Header{"Content-Type": {"application/vnd.schemaregistry.v1+json"}}
	text, err := v.registry.Send(ctx, http.MethodPost, "/subjects/"+url.PathEscape(subject)+"/versions", header, body)
	if err != nil {
		return fault.Wrap(fault.KindOf(err), err, "registering the sink's schema under subject %q", subject)
	}
	var registered struct{ ID uint32 }
	if err := json.Unmarshal(text, &registered); err != nil || registered.ID == 0 {
		return errNotRegistry
	}
	v.prefix = v.message.Prefix(registered.ID)
	return nil
}

// encode returns the value for a row. It is never nil, which would be a tombstone.
func (v *protobufValues) encode(row []record.Value) ([]byte, error) {
	return v.encoder.Append(append([]byte{}, v.prefix...), row)
}

// message returns the message of a change. After an error, which concerns only its row, it has no value.
func (w *writer) message(c *connect.Change) (m connect.Message, err error) {
	if w.protobuf == nil {
		return w.encoder.Encode(c), nil
	}
	if m = w.encoder.WithoutValue(c); !c.Delete {
		m.Value, err = w.protobuf.encode(c.Row)
	}
	return m, err
}
