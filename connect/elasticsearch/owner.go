package elasticsearch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connect"
)

// ownersField is the field in the _meta of a mapping that has an owner for each sink of the index, by the sink's ID.
const ownersField = "millrace_sinks"

// owner records that a sink writes to an index.
type owner struct {
	Name    string `json:"name"`
	Index   string `json:"index"` // a clone of the index has the same _meta, but not the same sinks
	Mirrors bool   `json:"mirrors"`
	// Exclusive is true if the index had no documents of other applications when the sink claimed it. It is nil until that is known.
	Exclusive *bool `json:"exclusive,omitempty"`
}

// index is the mapping of the sink's index.
type index struct {
	name    string
	mapping mapping
	owners  map[string]owner
}

// readIndex returns nil if the mapping is not available: the index does not exist, the name is an alias of several, or the user lacks the privilege.
func (s *sink) readIndex(ctx context.Context) (*index, error) {
	var indices map[string]struct{ Mappings mapping }
	if err := s.call(ctx, "GET", s.path+"/_mapping", nil, &indices); err != nil || len(indices) != 1 {
		return nil, outage(err)
	}
	x := &index{owners: map[string]owner{}}
	for name, found := range indices {
		x.name, x.mapping = name, found.Mappings
	}
	var owners map[string]owner
	_ = json.Unmarshal(x.mapping.Meta[ownersField], &owners) // the field may be absent
	for id, o := range owners {
		if o.Index == x.name {
			x.owners[id] = o
		}
	}
	return x, nil
}

// writeOwners stores the owners. The server replaces _meta as a whole, so the fields of other applications are sent too.
func (s *sink) writeOwners(ctx context.Context, x *index) error {
	meta := map[string]any{}
	for name, value := range x.mapping.Meta {
		meta[name] = value
	}
	if meta[ownersField] = x.owners; len(x.owners) == 0 {
		delete(meta, ownersField)
	}
	return s.call(ctx, "PUT", s.path+"/_mapping", map[string]any{"_meta": meta}, nil)
}

var errForeign = errors.New("the index has a document of another application")

// claim records the sink as an owner of the index, if the user may change the mapping.
func (s *sink) claim(ctx context.Context, x *index) error {
	o, known := x.owners[s.spec.ID]
	if !known || o.Name != s.spec.Name {
		o.Name, o.Index, o.Mirrors = s.spec.Name, x.name, s.spec.Mirrors()
		x.owners[s.spec.ID] = o
		if err := s.writeOwners(ctx, x); err != nil {
			return outage(err)
		}
	}
	if o.Exclusive != nil || !o.Mirrors {
		return nil
	}
	err := s.scan(ctx, func(h hit) error {
		if !h.bySink() {
			return errForeign
		}
		return nil
	})
	if outage(err) != nil {
		return err
	}
	exclusive := err == nil
	o.Exclusive = &exclusive
	// The scan may have taken long, so the other fields are read again.
	if x, err = s.readIndex(ctx); x == nil {
		return err
	}
	x.owners[s.spec.ID] = o
	return outage(s.writeOwners(ctx, x))
}

// exclusive returns an *connect.OptionError if another sink writes to the index, unless both sinks only add rows.
func (s *sink) exclusive(ctx context.Context) error {
	x, err := s.readIndex(ctx)
	if x == nil {
		return err
	}
	for id, o := range x.owners {
		if id != s.spec.ID && (o.Mirrors || s.spec.Mirrors()) {
			return &connect.OptionError{
				Option: "index", Message: fmt.Sprintf("sink %q also writes to the index %s, and each sink would overwrite or delete the other's documents", o.Name, x.name),
				Hint: fmt.Sprintf("give each sink its own index; if that sink no longer exists, remove %q from _meta.%s in the mapping", id, ownersField),
			}
		}
	}
	return nil
}

// listed returns the test for the documents that VERIFY and RESYNC consider part of the target.
func (s *sink) listed(ctx context.Context) (func(hit) bool, error) {
	x, err := s.readIndex(ctx)
	if x != nil {
		if exclusive := x.owners[s.spec.ID].Exclusive; exclusive != nil && *exclusive {
			return func(hit) bool { return true }, nil
		}
	}
	return hit.bySink, err
}

// Drop implements connect.Dropper. The documents remain.
func (s *sink) Drop(ctx context.Context) error {
	x, err := s.readIndex(ctx)
	if x == nil || x.owners[s.spec.ID].Index == "" {
		return err
	}
	delete(x.owners, s.spec.ID)
	return s.writeOwners(ctx, x)
}
