package formats

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// maxKeptUnpacked bounds the memory in bytes that a decoder keeps for unpacked batches.
const maxKeptUnpacked = 4 << 20

// decodeKafka is Decode for a batch of Kafka's clients. A record without a value is one where the value is taken as it is; in a table it deletes a row.
// What serializers put around a record is taken off first; see Envelope.
func (d *Decoder) decodeKafka(body []byte, m *Meta, out *record.Delta, dead DeadFunc) error {
	in, rows, err := d.openKafka(body)
	if err != nil || in.Head().Control() {
		return err
	}
	it := Iter{kafka: &in.Record}
	skips := d.table == nil && d.others.stream.Format != Raw
	if d.envelope == nil {
		d.envelope = NewEnvelope(d.others.stream)
	}
	run := d.beginRun(len(body), m, out, dead)
	for in.Next() {
		offset := m.BaseOffset + ids.Offset(in.OffsetDelta)
		it.key, it.hasKey = in.Key, in.Key != nil
		if rows != nil {
			if valid, err := d.readSourceValue(rows, &in.Record); err != nil {
				run.end()
				return err
			} else if valid {
				d.appendValues(&it, offset, m, out)
				continue
			}
		}
		if err = rejection(&in.Record); err == nil {
			it.value, err = d.envelope.Open(in.Value)
		}
		if err != nil {
			if run.flush(); dead != nil {
				dead(offset, it.key, it.hasKey, in.Value, err)
			}
			continue
		}
		if skips && it.value == nil {
			continue // it says that earlier records of the key may go, and is none itself
		}
		if d.pins != nil {
			if d.others.stream.Format == Avro && hasSchemaHeader(&in.Record) {
				if dead != nil {
					dead(offset, it.key, it.hasKey, in.Value, errSchemaHeader)
				}
				continue
			}
			if err := d.pins.prepare(it.value, m.Tick, d.AvroSource); err != nil {
				run.end()
				return err
			}
		}
		if run != nil {
			run.add(&it, offset)
		} else {
			d.add(&it, offset, m, out, dead)
		}
	}
	run.end()
	if cap(d.unpacked) > maxKeptUnpacked {
		d.unpacked = nil
	}
	return in.Err()
}

// RejectedHeader is the name of the header by which a source marks a record as a dead letter, in any format. Its value is the reason.
const RejectedHeader = "millrace.dead_letter"

// rejection returns the reason why a source rejected a record, or nil.
func rejection(r *recordbatch.Record) error {
	if r.Headers.Len() != 1 {
		return nil
	}
	for name, reason := range r.Headers.All() {
		if string(name) == RejectedHeader {
			return fault.New(fault.Invalid, "%s", strings.ReplaceAll(strings.ToValidUTF8(string(reason), "?"), "\x00", "?"))
		}
	}
	return nil
}

// timestampOf is a record's time in microseconds: what its producer says, or else, and where that can't be a time, when it arrived.
func timestampOf(it *Iter, m *Meta) int64 {
	if it.kafka == nil || it.kafka.Timestamp < 0 || it.kafka.Timestamp > record.MaxTimestamp/1000 {
		return m.TimeMicros
	}
	return it.kafka.Timestamp * 1000
}

// headerWriter writes a record's headers as a JSON object.
type headerWriter struct {
	json      record.Converter
	doc, text []byte
}

func (w *headerWriter) append(c *record.Column, it *Iter) {
	headers := it.Headers()
	if headers.Len() == 0 {
		c.AppendNull()
		return
	}
	w.doc = append(w.doc[:0], '{')
	for name, value := range headers.All() {
		if len(w.doc) > 1 {
			w.doc = append(w.doc, ',')
		}
		w.doc = append(w.str(w.doc, name), ':')
		if value == nil {
			w.doc = append(w.doc, "null"...)
		} else {
			w.doc = w.str(w.doc, value)
		}
	}
	var object record.Value
	w.json.Reset()
	if w.json.Text(record.JSONB, append(w.doc, '}'), &object) != nil {
		c.AppendNull() // too large for a JSON document
		return
	}
	c.AppendBytes(object.Bytes)
}

// str appends bytes as a JSON string: text as it is, all else as bytea is shown.
func (w *headerWriter) str(dst, s []byte) []byte {
	if record.CheckText(s) != nil {
		w.text = record.AppendTextValue(w.text[:0], record.Value{Type: record.Bytea, Bytes: s})
		s = w.text
	}
	return record.AppendJSONString(dst, s)
}

// TopicPartition returns the number of the stream's partition that a cluster partition stores. It agrees with ring.Topic.Partition.
func TopicPartition(s *streamv1.Stream, p ids.PartitionID) ids.PartitionID {
	t := s.GetTopic()
	if t.GetClusterPartitions() == 0 {
		return p
	}
	end := t.Partitions
	for _, e := range slices.Backward(t.Extents) {
		if end -= e.Count; e.Lane == t.Lane && uint32(p) >= e.First && uint32(p) < e.First+e.Count {
			return ids.PartitionID(end + uint32(p) - e.First)
		}
	}
	n := t.ClusterPartitions
	return ids.PartitionID(t.Lane*n + (uint32(p)+n-t.Shift%n)%n)
}
