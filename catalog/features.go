package catalog

import (
	_ "embed"
	"fmt"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// previousSchema lists the fields and enum values of commands that the previous release knows, one full name per line. TestPreviousSchema generates it
// when a release is made.
//
//go:embed previous_schema.txt
var previousSchema string

var previousNames = sync.OnceValue(func() map[protoreflect.FullName]bool {
	names := map[protoreflect.FullName]bool{}
	for name := range strings.FieldsSeq(previousSchema) {
		names[protoreflect.FullName(name)] = true
	}
	return names
})

// NewFeature names a part of cmd that the previous release does not know, for use in an error message. It returns "" if there is none. A node of that
// release would stop at such a command.
func NewFeature(cmd *internalv1.Command) string { return newFeature(cmd, previousNames()) }

func newFeature(cmd *internalv1.Command, known map[protoreflect.FullName]bool) string {
	feature := ""
	walk(cmd.ProtoReflect(), func(d protoreflect.Descriptor, v protoreflect.Value) bool {
		encoded, isBytes := v.Interface().([]byte)
		switch {
		case !known[d.FullName()]:
			feature = fmt.Sprintf("the feature %q", strings.ToLower(string(d.Name())))
		case isBytes && holdsPlan(d):
			// The leader rejects a plan that cannot be decoded when it compiles it.
			if p, err := plan.Unmarshal(encoded); err == nil {
				feature = p.NewFeature()
			}
		}
		return feature == ""
	})
	return feature
}

// holdsPlan reports whether a field of bytes contains an encoded plan.
func holdsPlan(field protoreflect.Descriptor) bool {
	return field.Name() == "plan" || field.Name() == "condition"
}

// walk calls visit for every populated field of m and its nested messages, and for every enum value in them. It returns false as soon as visit does, or
// when it finds a field or enum value that this binary does not know.
func walk(m protoreflect.Message, visit func(protoreflect.Descriptor, protoreflect.Value) bool) bool {
	if len(m.GetUnknown()) > 0 {
		return false
	}
	ok := true
	m.Range(func(fd protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		ok = visit(fd, v)
		switch {
		case fd.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
				ok = ok && walkValue(fd.MapValue(), v, visit)
				return ok
			})
		case fd.IsList():
			for i := 0; ok && i < v.List().Len(); i++ {
				ok = walkValue(fd, v.List().Get(i), visit)
			}
		default:
			ok = ok && walkValue(fd, v, visit)
		}
		return ok
	})
	return ok
}

// walkValue is walk for a single value of the field fd.
func walkValue(fd protoreflect.FieldDescriptor, v protoreflect.Value, visit func(protoreflect.Descriptor, protoreflect.Value) bool) bool {
	switch {
	case fd.Message() != nil:
		return walk(v.Message(), visit)
	case fd.Enum() != nil:
		value := fd.Enum().Values().ByNumber(v.Enum())
		return value != nil && visit(value, v)
	}
	return true
}
