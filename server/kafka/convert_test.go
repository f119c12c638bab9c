package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/sourcerow"
	"github.com/millrace/millrace/partition/logformat"
)

func TestConsumersGetTheJSONOfASourcesRows(t *testing.T) {
	layout := sourcerow.NewLayout([]sourcerow.Column{{Name: []byte(`"id"`), Kind: sourcerow.Integer}, {Name: []byte(`"name"`), Kind: sourcerow.Text}})
	row, size, _ := layout.AppendRow(nil, [][]byte{[]byte("7"), []byte(`a"`)})
	var b recordbatch.Builder
	b.ResetRows(layout)
	b.AddRow(&recordbatch.Record{Key: []byte("7"), Value: row}, size)
	stored, err := b.Body()
	if err != nil {
		t.Fatal(err)
	}
	body, crc, _, err := bodyOf(nil, 0, &logformat.Batch{Count: 1, Kafka: true, Payload: stored, CRC: recordbatch.Checksum(stored)})
	if err != nil {
		t.Fatal(err)
	}
	response := kmsg.FetchResponseTopicPartition{RecordBatches: append(recordbatch.Frame(nil, 0, 0, crc, len(body)), body...)}
	got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &response, kgo.DefaultDecompressor(), nil)
	if got.Err != nil || len(got.Records) != 1 || string(got.Records[0].Value) != `{"id":7,"name":"a\""}` {
		t.Errorf("got %+v", got)
	}
}
