// Package streamv1 has the definition of a stream as nodes store it, and converts it to and from the one that clients see.
package streamv1

import (
	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Public returns the definition for a client. The fields of nodes travel in it as unknown fields, so FromPublic restores them.
func (s *Stream) Public() *millracev1.Stream { return convert(s, &millracev1.Stream{}) }

// FromPublic is the inverse of Public.
func FromPublic(s *millracev1.Stream) *Stream { return convert(s, &Stream{}) }

// convert panics only if a string is not valid UTF-8, which no definition that gRPC or Raft has delivered can have.
func convert[M proto.Message](from proto.Message, to M) M {
	encoded, err := proto.Marshal(from)
	if err == nil {
		err = proto.Unmarshal(encoded, to)
	}
	if err != nil {
		panic(err)
	}
	return to
}
