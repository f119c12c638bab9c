package registry

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"encoding/json"
	"strings"
	"uuid"

	"github.com/millrace/millrace/internal/fault"
)

// The types of schemas, as the API names them.
const (
	typeAvro     = "AVRO"
	typeJSON     = "JSON"
	typeProtobuf = "PROTOBUF"
)

// language is how schemas of one type are read. Each gets the schemas that the one in question uses, those that it needs itself before each.
type language interface {
	// check returns why a text is no schema.
	check(s *Schema, uses []named) error
	// parse is check for a schema that another registry has accepted: it only has to be readable.
	parse(s *Schema, uses []named) error
	// normal returns a form that all texts share that mean the same.
	normal(s *Schema, uses []named) (string, error)
	// reads returns why what is written with one schema can't always be read with another.
	reads(reader *Schema, readerUses []named, writer *Schema, writerUses []named) error
}

var languages = map[string]language{typeAvro: avroLanguage{}, typeJSON: jsonLanguage{}, typeProtobuf: protobufLanguage{}}

// identity is equal for schemas that are the same but for white space and the order of attributes.
func (s *Schema) identity() string {
	text := strings.TrimSpace(s.Text)
	if s.Type != typeProtobuf {
		text = sortedJSON(text)
	}
	refs, _ := json.Marshal(append([]Reference{}, s.References...)) // absent and empty are the same
	return s.Type + "\n" + string(refs) + "\n" + text
}

// guid names a schema by its content, for serializers that put the name into a record header. It is the MD5 hash of the text and the
// references, as in Confluent's registry.
func (s *Schema) guid() string {
	content := []byte(s.Text)
	for _, r := range s.References {
		content = binary.BigEndian.AppendUint32(append(content, r.Name+r.Subject...), uint32(r.Version))
	}
	return uuid.UUID(md5.Sum(content)).String()
}

// sortedJSON returns a document without white space and with sorted names, or the text itself where it isn't one.
func sortedJSON(text string) string {
	v, err := parseJSON(text)
	if err != nil {
		return text
	}
	out, err := json.Marshal(v)
	if err != nil {
		return text
	}
	return string(out)
}

// parseJSON reads one document, with numbers as they are written.
func parseJSON(text string) (v any, err error) {
	dec := json.NewDecoder(strings.NewReader(text))
	dec.UseNumber()
	if err := dec.Decode(&v); err != nil {
		return nil, err
	}
	if dec.More() {
		return nil, fault.New(fault.Invalid, "unexpected text after the document")
	}
	return v, nil
}

// compact is the text without white space, as it is kept.
func (s *Schema) compact() {
	var out bytes.Buffer
	if s.Type != typeProtobuf && json.Compact(&out, []byte(s.Text)) == nil {
		s.Text = out.String()
	}
}

func (e *Entry) marshal() ([]byte, error) { return json.Marshal(e) }

func parseEntry(text []byte) (*Entry, error) {
	e := &Entry{}
	if err := json.Unmarshal(text, e); err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "an entry of the schema registry")
	}
	return e, nil
}
