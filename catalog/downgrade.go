package catalog

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
)

// WithPortablePlans returns a command whose plans mean the same on all members. Until the cluster is Upgraded, a new view or constraint therefore
// follows the rules of the previous release, instead of being rejected.
func WithPortablePlans(st *internalv1.ClusterState, cmd *internalv1.Command) *internalv1.Command {
	if Upgraded(st) {
		return cmd
	}
	cmd = proto.CloneOf(cmd)
	_ = protorange.Range(cmd.ProtoReflect(), func(path protopath.Values) error { // it returns only the errors of this function
		last := path.Index(-1)
		if field := last.Step.FieldDescriptor(); field != nil && field.Kind() == protoreflect.BytesKind && holdsPlan(field) {
			path.Index(-2).Value.Message().Set(field, protoreflect.ValueOfBytes(plan.Downgrade(last.Value.Bytes())))
		}
		return nil
	})
	return cmd
}

// holdsPlan reports whether a field of bytes contains an encoded plan.
func holdsPlan(field protoreflect.Descriptor) bool {
	return field.Name() == "plan" || field.Name() == "condition"
}
