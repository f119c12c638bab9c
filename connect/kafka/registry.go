package kafka

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/web"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record/avro"
)

const (
	// maxSchemas bounds the schemas that a source remembers; beyond it they are asked for again.
	maxSchemas = 10_000
	// maxUses bounds the schemas that one refers to, directly or not.
	maxUses = 1000
	// An id that the registry doesn't know is asked for again for so long, as a follower may not have heard of it yet; then its records are dead letters.
	unknownFor   = time.Second
	unknownPause = 250 * time.Millisecond
)

// schemas makes JSON of records in Avro, by the schemas of a registry. A schema is asked for when the first record with its id comes: reading waits until the
// registry answers, so that what a record becomes doesn't depend on whether it is there at the moment.
type schemas struct {
	client *web.Client
	known  map[uint32]*avro.Decoder // nil: a schema that isn't Avro
	// Ids that were waited for in vain. A schema may get one of them later, so that they are asked for again with each record, but not waited for.
	unknown map[uint32]bool
	wait    time.Duration // unknownFor
}

func newSchemas(o connect.Options) (*schemas, error) {
	client, err := registryClient(o)
	return &schemas{client: client, known: map[uint32]*avro.Decoder{}, unknown: map[uint32]bool{}, wait: unknownFor}, err
}

var errNotRegistry = fault.New(fault.Invalid, "option registry: the server did not respond like a schema registry")

// registryClient returns a client of the server in the option registry.
func registryClient(o connect.Options) (*web.Client, error) {
	given := map[string]string{"url": o.Text("registry"), "timeout": "8s"}
	for name, from := range map[string]string{"user": "registry_user", "password": "registry_password"} {
		if o.Has(from) {
			given[name] = o.Text(from)
		}
	}
	options, err := connect.ParseOptions(web.Options("http://127.0.0.1:7080", "none"), given)
	if err != nil {
		return nil, err
	}
	client, err := web.New(options)
	var wrong *connect.OptionError
	if errors.As(err, &wrong) {
		wrong.Option = "registry"
	}
	return client, err
}

// answer is a schema as the registry sends it.
type answer struct {
	Schema     string
	SchemaType string
	References []struct {
		Name, Subject string
		Version       int
	}
}

func (s *schemas) get(ctx context.Context, path string) (*answer, error) {
	text, err := s.client.Send(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return nil, err
	}
	out := &answer{}
	if err := json.Unmarshal(text, out); err != nil || out.Schema == "" {
		return nil, errNotRegistry
	}
	return out, nil
}

// check asks whether the registry is there.
func (s *schemas) check(ctx context.Context) error {
	_, err := s.client.Send(ctx, http.MethodGet, "/subjects", nil, nil)
	if err != nil {
		return fault.Wrap(fault.KindOf(err), err, "the schema registry")
	}
	return nil
}

// schema returns the one with an id; nil: there is none, or its records can't be read.
func (s *schemas) schema(ctx context.Context, id uint32) (*avro.Decoder, error) {
	if t, ok := s.known[id]; ok {
		return t, nil
	}
	var t *avro.Decoder
	deadline := time.Now().Add(s.wait)
	for {
		a, err := s.get(ctx, fmt.Sprintf("/schemas/ids/%d", id))
		var refused *web.Refusal
		switch {
		case err == nil && (a.SchemaType == "" || a.SchemaType == "AVRO"):
			if t, err = s.compile(ctx, a); err != nil {
				return nil, err
			}
		case errors.As(err, &refused) && refused.Status == http.StatusNotFound:
			if time.Now().Before(deadline) && !s.unknown[id] {
				if retry.Pause(ctx, unknownPause) != nil {
					return nil, ctx.Err()
				}
				continue
			}
			if len(s.unknown) >= maxSchemas {
				clear(s.unknown)
			}
			s.unknown[id] = true
			return nil, nil
		case err != nil:
			return nil, fault.Wrap(fault.KindOf(err), err, "fetching schema %d from the schema registry", id)
		}
		if len(s.known) >= maxSchemas {
			clear(s.known)
		}
		s.known[id] = t
		delete(s.unknown, id)
		return t, nil
	}
}

// compile fetches what a schema refers to. One that Avro's rules refuse has no readable records.
func (s *schemas) compile(ctx context.Context, a *answer) (*avro.Decoder, error) {
	var uses []string
	done := map[string]bool{}
	var add func(*answer) error
	add = func(a *answer) error {
		for _, r := range a.References {
			path := fmt.Sprintf("/subjects/%s/versions/%d?deleted=true", url.PathEscape(r.Subject), r.Version)
			if done[path] {
				continue
			}
			if done[path] = true; len(done) > maxUses {
				return fault.New(fault.Invalid, "a schema refers to more than %d others", maxUses)
			}
			next, err := s.get(ctx, path)
			if err == nil {
				err = add(next)
			}
			if err != nil {
				return err
			}
			uses = append(uses, next.Schema)
		}
		return nil
	}
	var refused *web.Refusal
	if err := add(a); errors.As(err, &refused) && refused.Status == http.StatusNotFound {
		return nil, nil // a dead letter shows the record
	} else if err != nil {
		return nil, fault.Wrap(fault.KindOf(err), err, "the schema registry")
	}
	t, err := avro.Parse(a.Schema, uses)
	if err != nil {
		return nil, nil //nolint:nilerr // a dead letter shows the record
	}
	return avro.NewDecoder(t, nil, nil), nil
}

const headBytes = 5 // of Confluent's serializers: 0 and the schema's id

// open returns a key or value as JSON, if it is Avro that can be read, and else as it came.
func (s *schemas) open(ctx context.Context, data []byte) ([]byte, error) {
	if len(data) < headBytes || data[0] != 0 {
		return data, nil
	}
	id := binary.BigEndian.Uint32(data[1:])
	if id == 0 { // ids begin with 1; a number of eight bytes looks like this
		return data, nil
	}
	t, err := s.schema(ctx, id)
	if err != nil || t == nil {
		return data, err
	}
	out, err := t.AppendJSON(nil, data[headBytes:])
	if err != nil {
		return data, nil //nolint:nilerr // a dead letter shows the record
	}
	return out, nil
}

// record makes JSON of a record. A key that is a text alone is that text.
func (s *schemas) record(ctx context.Context, r *connect.Record) (err error) {
	if r.Value, err = s.open(ctx, r.Value); err != nil {
		return err
	}
	key, err := s.open(ctx, r.Key)
	if err != nil {
		return err
	}
	var text string
	if len(key) > 0 && key[0] == '"' && len(r.Key) > 0 && r.Key[0] == 0 && json.Unmarshal(key, &text) == nil {
		key = []byte(text)
	}
	r.Key = key
	return nil
}
