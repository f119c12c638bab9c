package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Every request is a length, of four bytes, and so many bytes more: its head, and what kmsg reads.
const (
	lengthBytes = 4
	// keyBytes are those behind the length that tell the request's kind, its version and its number.
	keyBytes = 8
	// maxOtherBytes bounds requests other than Produce. Those of groups carry their members' metadata.
	maxOtherBytes = 16 << 20
	// plausibleBytes is what a request may have with Kafka's brokers, unless they are set otherwise.
	plausibleBytes = 100 << 20
	// claimedBytes is from what size on a request is counted among what the node holds; Produce always is.
	claimedBytes = 64 << 10
	// decodedSize is how much larger a request may be that kmsg has read, when it holds little but short lists.
	decodedSize = 8
)

// requestHead is what each request begins with.
type requestHead struct {
	key, version int16
	correlation  int32
	clientID     []byte
}

var errShort = errors.New("the request is truncated")

// parseHead reads the head of a request, and returns what follows it.
func parseHead(r *reader) (h requestHead, err error) {
	h = requestHead{key: r.int16(), version: r.int16(), correlation: r.int32()}
	h.clientID = r.string(false) // in all versions
	r.tags(flexible(h.key, h.version))
	if r.short {
		return h, errShort
	}
	return h, nil
}

// flexible tells whether a request's head has tagged fields.
func flexible(key, version int16) bool {
	if key == kmsg.Produce.Int16() {
		return version >= produceFlexible
	}
	req := kmsg.RequestForKey(key)
	if req == nil {
		return false
	}
	req.SetVersion(version)
	return req.IsFlexible()
}

// appendHead begins an answer: room for its length, the request's number, and tagged fields, of which there are none. Those of ApiVersions
// have none in any version, as a client reads them before it knows what the other side speaks.
func appendHead(dst []byte, correlation int32, resp kmsg.Response) []byte {
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlation))
	if resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		dst = append(dst, 0)
	}
	return dst
}

// notKafka tells what speaks with this port when the length that a request begins with can't be one.
func notKafka(first []byte, limit int) string {
	switch string(first[:lengthBytes]) {
	case "GET ", "POST", "PUT ", "HEAD", "OPTI", "DELE", "PATC", "CONN":
		return "received an HTTP request on the Kafka port; use the HTTP port (http= in the ready line)"
	case "PRI ":
		return "received a gRPC request on the Kafka port; use the gRPC port (grpc= in the ready line)"
	}
	if first[0] == 0x16 && first[1] == 3 {
		return "a Kafka client requested TLS, which is not enabled; set security.protocol=PLAINTEXT"
	}
	length := int32(binary.BigEndian.Uint32(first))
	if int(length) > limit && length <= plausibleBytes {
		return fmt.Sprintf("a request of %d bytes exceeds the limit of %d, which depends on the node's memory; lower the producer's max.request.size, or raise --memory", length, limit)
	}
	return fmt.Sprintf("invalid request size of %d bytes", length)
}
