package streamv1

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

func TestPublicStreamHasTheSameEncoding(t *testing.T) {
	stored, public := (&Stream{}).ProtoReflect().Descriptor().Fields(), (&millracev1.Stream{}).ProtoReflect().Descriptor()
	shared := 0
	for i := range stored.Len() {
		f := stored.Get(i)
		if public.ReservedRanges().Has(f.Number()) {
			continue
		}
		shared++
		if same := public.Fields().ByNumber(f.Number()); same == nil || !proto.Equal(protodesc.ToFieldDescriptorProto(f), protodesc.ToFieldDescriptorProto(same)) {
			t.Errorf("millrace.v1.Stream must declare %s in the same way, or reserve its number", f.Name())
		}
	}
	if shared != public.Fields().Len() {
		t.Errorf("only %d of the %d public fields are stored", shared, public.Fields().Len())
	}
	s := &Stream{Name: "s", Truncated: true, InheritedEventTimes: map[uint32]int64{3: 7}}
	if got := FromPublic(s.Public()); !proto.Equal(got, s) {
		t.Errorf("got %v, want %v", got, s)
	}
}
