package registry

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// maxSubject bounds a subject's name, in bytes.
const maxSubject = 1000

func (s *Server) subjects(r *http.Request) (any, error) {
	out := []string{}
	err := s.read(r.Context(), true, func(c *content) error {
		prefix := strings.TrimPrefix(r.URL.Query().Get("subjectPrefix"), ":*:")
		for _, name := range slices.Sorted(maps.Keys(c.subjects)) {
			all, seen := c.subjects[name], c.versions(name, false)
			wanted := len(seen) > 0
			if flag(r, "deletedOnly") {
				wanted = len(seen) < len(all)
			} else if flag(r, "deleted") {
				wanted = true
			}
			if wanted && strings.HasPrefix(name, prefix) {
				out = append(out, name)
			}
		}
		return nil
	})
	return page(r, out), err
}

func (s *Server) versions(r *http.Request) (any, error) {
	subject, out := r.PathValue("subject"), []int{}
	err := s.read(r.Context(), true, func(c *content) error {
		for _, v := range c.subjects[subject] {
			if v.hidden && flag(r, "deletedAsNegative") {
				out = append(out, -v.number)
			} else if v.hidden && (flag(r, "deleted") || flag(r, "deletedOnly")) || !v.hidden && !flag(r, "deletedOnly") {
				out = append(out, v.number)
			}
		}
		if len(out) == 0 {
			return errorf(noSubject, "subject %q does not exist", subject)
		}
		return nil
	})
	return page(r, out), err
}

// registered is a version of a subject as clients get it.
type registered struct {
	Subject    string      `json:"subject"`
	Version    int         `json:"version"`
	ID         int         `json:"id"`
	GUID       string      `json:"guid"`
	Type       string      `json:"schemaType,omitempty"`
	References []Reference `json:"references,omitempty"`
	Schema     string      `json:"schema"`
}

func (c *content) registered(subject string, v version) registered {
	s := c.schemas[v.id]
	return registered{Subject: subject, Version: v.number, ID: v.id, GUID: s.guid(), Type: shownType(s.Type), References: s.References, Schema: c.readable(s)}
}

// shownType leaves Avro unsaid, as clients from before there were others expect.
func shownType(t string) string {
	if t == typeAvro {
		return ""
	}
	return t
}

func (s *Server) version(r *http.Request) (any, error) {
	var out registered
	number, err := versionOf(r)
	if err != nil {
		return nil, err
	}
	err = s.read(r.Context(), true, func(c *content) error {
		v, err := c.find(r.PathValue("subject"), number, flag(r, "deleted"))
		if err != nil {
			return err
		}
		out = c.registered(r.PathValue("subject"), v)
		out.Schema, err = c.formatted(c.schemas[v.id], r)
		return err
	})
	return out, err
}

func (s *Server) versionText(r *http.Request) (any, error) {
	out, err := s.version(r)
	if err != nil {
		return nil, err
	}
	return text(out.(registered).Schema), nil
}

func (s *Server) referencedBy(r *http.Request) (any, error) {
	out := []int{}
	number, err := versionOf(r)
	if err != nil {
		return nil, err
	}
	err = s.read(r.Context(), true, func(c *content) error {
		v, err := c.find(r.PathValue("subject"), number, true)
		if err == nil {
			out = c.users(r.PathValue("subject"), v.number)
		}
		return err
	})
	return page(r, out), err
}

func (s *Server) allSchemas(r *http.Request) (any, error) {
	out := []registered{}
	err := s.read(r.Context(), true, func(c *content) error {
		prefix := strings.TrimPrefix(r.URL.Query().Get("subjectPrefix"), ":*:")
		for _, name := range slices.Sorted(maps.Keys(c.subjects)) {
			seen := c.versions(name, flag(r, "deleted"))
			if !strings.HasPrefix(name, prefix) || len(seen) == 0 {
				continue
			}
			if flag(r, "latestOnly") {
				seen = seen[len(seen)-1:]
			}
			for _, v := range seen {
				out = append(out, c.registered(name, v))
			}
		}
		return nil
	})
	return page(r, out), err
}

// lookup finds the version of a subject that has a schema.
func (s *Server) lookup(r *http.Request) (any, error) {
	var out registered
	_, schema, err := sentSchema(r)
	if err != nil {
		return nil, err
	}
	subject := r.PathValue("subject")
	err = s.read(r.Context(), true, func(c *content) error {
		among := c.versions(subject, flag(r, "deleted"))
		if len(among) == 0 {
			return errorf(noSubject, "subject %q does not exist", subject)
		}
		uses, err := c.resolve(schema, true) // a lookup adds nothing, and must find imported schemas
		if err != nil {
			return err
		}
		v, ok := c.same(schema, uses, among)
		if !ok {
			return errorf(noSchema, "subject %q does not have this schema", subject)
		}
		out = c.registered(subject, v)
		out.Schema, err = c.formatted(c.schemas[v.id], r)
		return err
	})
	return out, err
}

// register makes a schema the next version of a subject, unless it has it.
func (s *Server) register(r *http.Request) (any, error) {
	in, schema, err := sentSchema(r)
	if err != nil {
		return nil, err
	}
	subject := r.PathValue("subject")
	var out struct {
		ID      int    `json:"id"`
		Version int    `json:"version"`
		GUID    string `json:"guid"`
	}
	if strings.TrimSpace(subject) == "" || len(subject) > maxSubject || strings.ContainsFunc(subject, func(c rune) bool { return c < ' ' || c == '\ufffd' }) {
		return nil, errorf(badSubject, "a subject name must have 1 to %d bytes and only printable characters", maxSubject)
	}
	err = s.change(r.Context(), func(c *content) (*Entry, error) {
		importing := c.mode(subject) == modeImport && in.ID > 0
		uses, err := c.resolve(schema, true)
		if err != nil {
			return nil, err
		}
		among := slices.DeleteFunc(c.versions(subject, false), func(v version) bool {
			return in.ID > 0 && v.id != in.ID || importing && in.Version > 0 && v.number != in.Version
		})
		if v, ok := c.same(schema, uses, among); ok {
			out.ID, out.Version, out.GUID = v.id, v.number, c.schemas[v.id].guid()
			return nil, nil
		}
		if uses, err = c.resolve(schema, importing); err != nil {
			return nil, err
		}
		e, err := c.next(subject, schema, uses, in)
		if err != nil {
			return nil, err
		}
		out.ID, out.Version, out.GUID = e.ID, e.Version, cmp.Or(c.schemas[e.ID], schema).guid()
		return e, nil
	})
	return out, err
}

// next returns the entry by which a schema becomes a subject's next version.
func (c *content) next(subject string, schema *Schema, uses []named, in *sent) (*Entry, error) {
	all := c.subjects[subject]
	e := &Entry{Kind: kindSchema, Subject: subject, Version: 1}
	if len(all) > 0 {
		e.Version = all[len(all)-1].number + 1
	}
	if err := c.mayWrite(subject); err != nil {
		return nil, err
	}
	e.ID = c.ids[schema.identity()]
	if c.mode(subject) == modeImport {
		return e, c.imported(e, schema, uses, in)
	}
	if in.ID > 0 && in.ID != e.ID {
		return nil, errorf(notPermitted, "a schema id can be specified only in mode IMPORT, and subject %q is not in that mode", subject)
	}
	found, err := c.compatible(schema, c.level(subject), c.versions(subject, false))
	if err != nil {
		return nil, err
	}
	if len(found) > 0 {
		return nil, errorf(incompatible, "the schema is not compatible with subject %q, whose level is %s: %s", subject, c.level(subject), strings.Join(found, "; "))
	}
	if e.ID == 0 {
		if c.newestID == maxID {
			return nil, errorf(storeFailed, "no schema ids are left, because the highest possible id was imported")
		}
		for e.ID, e.Schema = c.newestID+1, schema; c.schemas[e.ID] != nil; e.ID++ {
			if e.ID == maxID {
				return nil, errorf(storeFailed, "no schema ids are left")
			}
		}
	}
	return e, c.room(schema)
}

// room refuses what would be more than nodes keep.
func (c *content) room(schema *Schema) error {
	if c.bytes+len(schema.Text) > maxBytes {
		return errorf(storeFailed, "the registry has reached its limit of %d MiB of schemas", maxBytes>>20)
	}
	return nil
}

// maxID is the highest id: records have four bytes for it, and most clients a signed number.
const maxID = 1<<31 - 1

// imported takes the id and the version that another registry has given.
func (c *content) imported(e *Entry, schema *Schema, uses []named, in *sent) error {
	if in.ID < 1 || in.ID > maxID {
		return errorf(notPermitted, "subject %q is in mode IMPORT, which requires an id for each schema", e.Subject)
	}
	if c.schemas[in.ID] != nil {
		if _, same := c.same(schema, uses, []version{{id: in.ID}}); !same {
			return errorf(notPermitted, "id %d belongs to another schema", in.ID)
		}
	}
	if e.ID = in.ID; c.schemas[in.ID] == nil {
		e.Schema = schema
	}
	if in.Version > 0 {
		if slices.ContainsFunc(c.subjects[e.Subject], func(v version) bool { return v.number == in.Version }) {
			return errorf(notPermitted, "subject %q already has version %d", e.Subject, in.Version)
		}
		e.Version = in.Version
	}
	return c.room(schema)
}

func (s *Server) deleteSubject(r *http.Request) (any, error) {
	subject, permanent, out := r.PathValue("subject"), flag(r, "permanent"), []int{}
	err := s.change(r.Context(), func(c *content) (*Entry, error) {
		out = out[:0]
		all, seen := c.subjects[subject], c.versions(subject, false)
		switch {
		case len(all) == 0:
			return nil, errorf(noSubject, "subject %q does not exist", subject)
		case len(seen) == 0 && !permanent:
			return nil, errorf(subjectHidden, "subject %q was soft-deleted; use permanent=true to delete it permanently", subject)
		case len(seen) > 0 && permanent:
			return nil, errorf(subjectNotSoft, "subject %q must be deleted without permanent=true first", subject)
		}
		if err := c.mayWrite(subject); err != nil {
			return nil, err
		}
		if users := c.users(subject, 0); len(users) > 0 {
			return nil, errorf(stillUsed, "subject %q is referenced by the schemas with ids %d", subject, users)
		}
		e := &Entry{Kind: kindHide, Subject: subject}
		if permanent {
			e.Kind, seen = kindRemove, all
		}
		for _, v := range seen {
			out = append(out, v.number)
		}
		return e, nil
	})
	if err == nil && permanent {
		err = s.forgetConfig(r.Context(), subject)
	}
	return out, err
}

// forgetConfig removes the compatibility level of a subject without versions, which a new subject of that name would otherwise inherit.
func (s *Server) forgetConfig(ctx context.Context, subject string) error {
	return s.change(ctx, func(c *content) (*Entry, error) {
		if len(c.subjects[subject]) > 0 || c.configs[subject] == "" && c.normalize[subject] == nil {
			return nil, nil
		}
		return &Entry{Kind: kindConfig, Subject: subject}, nil
	})
}

func (s *Server) deleteVersion(r *http.Request) (any, error) {
	subject, permanent, out := r.PathValue("subject"), flag(r, "permanent"), 0
	number, err := versionOf(r)
	if err != nil {
		return nil, err
	}
	err = s.change(r.Context(), func(c *content) (*Entry, error) {
		v, err := c.find(subject, number, true)
		switch {
		case err != nil:
			return nil, err
		case number == latest && !permanent:
			if v, err = c.find(subject, number, false); err != nil {
				return nil, err
			}
		case v.hidden && !permanent:
			return nil, errorf(versionHidden, "version %d of subject %q was soft-deleted; use permanent=true to delete it permanently", v.number, subject)
		}
		if !v.hidden && permanent {
			return nil, errorf(versionNotSoft, "version %d of subject %q must be deleted without permanent=true first", v.number, subject)
		}
		if err := c.mayWrite(subject); err != nil {
			return nil, err
		}
		if users := c.users(subject, v.number); len(users) > 0 {
			return nil, errorf(stillUsed, "version %d of subject %q is referenced by the schemas with ids %d", v.number, subject, users)
		}
		out = v.number
		if permanent {
			return &Entry{Kind: kindRemove, Subject: subject, Version: v.number}, nil
		}
		return &Entry{Kind: kindHide, Subject: subject, Version: v.number}, nil
	})
	if err == nil && permanent {
		err = s.forgetConfig(r.Context(), subject)
	}
	return out, err
}
