package files

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// icebergField is a column, or a field of a struct, in a table's schema.
type icebergField struct {
	ID       int             `json:"id"`
	Name     string          `json:"name"`
	Required bool            `json:"required"`
	Type     json.RawMessage `json:"type"`
}

// adoptIDs matches shapes by name with the fields of a struct type, and gives them the fields' IDs. Readers find columns by ID, and a catalog or
// ALTER TABLE may number them differently than newShapes does.
func adoptIDs(shapes []*shape, structType json.RawMessage, prefix string) error {
	var nested struct{ Fields []icebergField }
	if json.Unmarshal(structType, &nested) != nil {
		return fmt.Errorf("column %q has type %s, not a struct", strings.TrimSuffix(prefix, "."), structType)
	}
	for _, f := range nested.Fields {
		if f.Required {
			return fmt.Errorf("column %q is required, but the sink writes only optional columns", prefix+f.Name)
		}
	}
	for _, s := range shapes {
		i := slices.IndexFunc(nested.Fields, func(f icebergField) bool { return f.Name == s.field.Name })
		if i < 0 {
			typ, _ := json.Marshal(s.icebergType()) // it consists of maps and strings
			return fmt.Errorf("column %q of type %s is missing", prefix+s.field.Name, typ)
		}
		if err := s.adopt(nested.Fields[i].ID, nested.Fields[i].Type, prefix+s.field.Name); err != nil {
			return err
		}
	}
	return nil
}

func (s *shape) adopt(id int, typ json.RawMessage, name string) error {
	s.id = id
	switch s.kind {
	case kindRow:
		return adoptIDs(s.below, typ, name+".")
	case kindList:
		var list struct {
			ID       int             `json:"element-id"`
			Required bool            `json:"element-required"`
			Element  json.RawMessage `json:"element"`
		}
		if json.Unmarshal(typ, &list) != nil || list.Element == nil || list.Required {
			return fmt.Errorf("column %q has type %s, not a list of optional elements", name, typ)
		}
		return s.below[0].adopt(list.ID, list.Element, name+".element")
	}
	has, want := strings.NewReplacer(" ", "", `"`, "").Replace(string(typ)), strings.ReplaceAll(s.icebergType().(string), " ", "")
	if has == "long" && want == "int" {
		s.kind = kindLong
	} else if has != want {
		return fmt.Errorf("column %q has type %s, not %s", name, has, want)
	}
	return nil
}

// icebergSchema is the JSON of a schema.
func icebergSchema(shapes []*shape) map[string]any {
	return map[string]any{"type": "struct", "schema-id": 0, "fields": icebergFields(shapes)}
}

func icebergFields(shapes []*shape) []any {
	out := make([]any, len(shapes))
	for i, s := range shapes {
		out[i] = map[string]any{"id": s.id, "name": s.field.Name, "required": false, "type": s.icebergType()}
	}
	return out
}

func (s *shape) icebergType() any {
	switch s.kind {
	case kindBool:
		return "boolean"
	case kindInt:
		return "int"
	case kindLong:
		return "long"
	case kindDouble:
		return "double"
	case kindDecimal:
		return fmt.Sprintf("decimal(%d, %d)", s.field.Declared.Size, s.field.Declared.Scale)
	case kindBytes:
		return "binary"
	case kindDate:
		return "date"
	case kindTime:
		if s.field.Type == record.Timestamp {
			return "timestamp"
		}
		return "timestamptz"
	case kindList:
		return map[string]any{"type": "list", "element-id": s.below[0].id, "element-required": false, "element": s.below[0].icebergType()}
	case kindRow:
		return map[string]any{"type": "struct", "fields": icebergFields(s.below)}
	}
	return "string"
}

func (s *shape) lastID() int {
	last := s.id
	for _, b := range s.below {
		last = max(last, b.lastID())
	}
	return last
}
