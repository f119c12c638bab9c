package kafka

import (
	"bytes"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/partition"
)

// FuzzProduceFromConnection compares a request that is received piece by piece with the same one in memory.
func FuzzProduceFromConnection(f *testing.F) {
	for _, version := range []int16{produceTransactions, produceFlexible, produceIDs} {
		topic := kmsg.ProduceRequestTopic{Topic: strings.Repeat("t", 249)}
		for i, size := range []int{0, 1, readAhead - 9, readAhead, 5000, 3} {
			topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: bytes.Repeat([]byte{byte(i)}, size)})
		}
		body := (&kmsg.ProduceRequest{Version: version, Topics: []kmsg.ProduceRequestTopic{topic, topic}}).AppendTo(nil)
		f.Add(version, body)
		f.Add(version, body[:len(body)-100])
		f.Add(version, append(body, make([]byte, 1000)...))
	}
	s := &produceService{logs: &partition.Host{}}
	f.Fuzz(func(t *testing.T, version int16, body []byte) {
		got, want, in := &produced{s: s, version: version}, &produced{s: s, version: version}, bytes.NewReader(body)
		err := got.parse(&reader{unread: len(body), receive: func(b []byte) error {
			if _, err := io.ReadFull(in, b); err != nil {
				t.Fatal("the reader has read beyond the request")
			}
			return nil
		}})
		if wantErr := want.parse(&reader{b: body}); (err == nil) != (wantErr == nil) {
			t.Fatalf("got %v, want %v", err, wantErr)
		}
		if err == nil && (in.Len() > 0 || !reflect.DeepEqual(got.topics, want.topics)) {
			t.Fatalf("%d bytes are left; got %v, want %v", in.Len(), got.topics, want.topics)
		}
	})
}
