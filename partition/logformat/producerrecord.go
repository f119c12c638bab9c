package logformat

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
)

// RememberedResults is the number of results in a full ProducerRecord. It also bounds a producer's uncommitted batches in a log.
const RememberedResults = 5

// ProducerResult is the position that a producer's batch received.
type ProducerResult struct {
	LSN   LSN
	Base  ids.Offset
	Tick  ids.Tick
	Count uint32
}

// ProducerRecord is the deduplication state of one producer in one log.
type ProducerRecord struct {
	Last    uint64                            // the last sequence number of a native producer
	Tick    ids.Tick                          // of the newest batch ever seen
	Len     int                               // of the valid Results
	Results [RememberedResults]ProducerResult // of the last batches, oldest first

	Kafka *KafkaSessions // replaces Last for a Kafka producer; immutable, because copies of the record share it
}

// Note adds a batch of the producer.
func (p *ProducerRecord) Note(h *Header) {
	res := ProducerResult{h.LSN, h.Base, h.Tick, h.Count}
	if !h.Kafka {
		p.push(h.Sequence, res)
		return
	}
	next := KafkaSessions{noSession}
	if p.Kafka == nil {
		p.Len = 0
	} else {
		next = *p.Kafka
	}
	if p.Len == RememberedResults {
		copy(next[:], next[1:])
	}
	p.add(res)
	next[p.Len] = next[p.Len-1].after(h)
	p.Kafka = &next
}

// Full reports whether another batch would displace an uncommitted result, after which a truncation could not restore the record. p may be nil.
func (p *ProducerRecord) Full(commit LSN) bool {
	return p != nil && p.Len == RememberedResults && p.Results[0].LSN > commit
}

// Session returns the current state of a Kafka producer. p may be nil.
func (p *ProducerRecord) Session() KafkaSession {
	if p == nil || p.Kafka == nil {
		return noSession
	}
	return p.Kafka[p.Len]
}

// push adds the result of sequence number seq.
func (p *ProducerRecord) push(seq uint64, r ProducerResult) {
	if seq != p.Last+1 {
		p.Len = 0 // a copy that begins in the middle
	}
	p.add(r)
	p.Last = seq
}

func (p *ProducerRecord) add(r ProducerResult) {
	if p.Len == RememberedResults {
		copy(p.Results[:], p.Results[1:])
		p.Len--
	}
	p.Results[p.Len] = r
	p.Len++
	p.Tick = max(p.Tick, r.Tick)
}

// Find returns the result of seq.
func (p *ProducerRecord) Find(seq uint64) (ProducerResult, bool) {
	back := p.Last - seq
	if seq > p.Last || back >= uint64(p.Len) {
		return ProducerResult{}, false
	}
	return p.Results[p.Len-1-int(back)], true
}

// FindKafka returns the result of a Kafka producer's batch that was appended before.
func (p *ProducerRecord) FindKafka(h *Header) (ProducerResult, bool) {
	for i := p.Len - 1; i >= 0; i-- {
		s := &p.Kafka[i+1]
		marker := s.Epoch == p.Kafka[i].Epoch && s.Renames == p.Kafka[i].Renames && s.Last == p.Kafka[i].Last // it leaves the sequence as it was
		if !marker && s.numbers(h) && s.Last == h.LastSequence() && p.Results[i].Count == h.Count {
			return p.Results[i], true
		}
	}
	return ProducerResult{}, false
}

// Truncate removes the results after end, and reports whether there were any.
func (p *ProducerRecord) Truncate(end LSN) bool {
	changed := false
	for p.Len > 0 && p.Results[p.Len-1].LSN > end {
		p.Len--
		if p.Kafka == nil {
			p.Last--
		}
		changed = true
	}
	return changed
}

const resultLen = 28

// Append appends the stored form to dst.
func (p *ProducerRecord) Append(dst []byte) []byte {
	le, start := binary.LittleEndian, len(dst)
	if p.Kafka == nil {
		dst = le.AppendUint64(append(dst, Version, byte(p.Len)), p.Last)
		dst = le.AppendUint64(dst, uint64(p.Tick))
	} else {
		dst = le.AppendUint64(append(dst, kafkaVersion, byte(p.Len)), uint64(p.Tick))
		for i := range p.Kafka[:p.Len+1] {
			dst = p.Kafka[i].append(dst)
		}
	}
	for _, r := range p.Results[:p.Len] {
		dst = le.AppendUint64(dst, uint64(r.LSN))
		dst = le.AppendUint64(dst, uint64(r.Base))
		dst = le.AppendUint64(dst, uint64(r.Tick))
		dst = le.AppendUint32(dst, r.Count)
	}
	if p.renamed() {
		dst[start] = renamedVersion
		for _, s := range p.Kafka[:p.Len+1] {
			dst = le.AppendUint16(dst, s.Renames)
		}
	}
	return dst
}

// renamed reports whether the stored form ends with the sessions' Renames.
func (p *ProducerRecord) renamed() bool {
	return p.Kafka != nil && slices.ContainsFunc(p.Kafka[:p.Len+1], func(s KafkaSession) bool { return s.Renames != 0 })
}

func (p *ProducerRecord) size() int {
	if p.renamed() {
		return 10 + sessionLen + p.Len*(sessionLen+resultLen) + 2*(p.Len+1)
	}
	if p.Kafka != nil {
		return 10 + sessionLen + p.Len*(sessionLen+resultLen)
	}
	return 18 + p.Len*resultLen
}

// Decode is the inverse of Append. It fails if the value is corrupt or from a later release.
func (p *ProducerRecord) Decode(src []byte) error {
	if len(src) > 0 && src[0] > renamedVersion {
		return version.Newer("producer state", int(src[0]), renamedVersion)
	}
	bad := fault.New(fault.Corrupted, "producer state of %d bytes is invalid", len(src))
	if len(src) < 10 || src[0] == 0 || src[1] > RememberedResults {
		return bad
	}
	le := binary.LittleEndian
	*p = ProducerRecord{Len: int(src[1])}
	if src[0] >= kafkaVersion {
		p.Kafka, p.Tick = &KafkaSessions{}, ids.Tick(le.Uint64(src[2:]))
		if end := p.size(); src[0] == renamedVersion && len(src) == end+2*(p.Len+1) {
			for i := range p.Kafka[:p.Len+1] {
				p.Kafka[i].Renames = le.Uint16(src[end+2*i:])
			}
		}
		if len(src) != p.size() || p.renamed() != (src[0] == renamedVersion) {
			return bad
		}
		src = src[10:]
		for i := range p.Kafka[:p.Len+1] {
			if err := p.Kafka[i].decode(src); err != nil {
				return err
			}
			src = src[sessionLen:]
		}
	} else {
		if len(src) != p.size() {
			return bad
		}
		p.Last, p.Tick = le.Uint64(src[2:]), ids.Tick(le.Uint64(src[10:]))
		src = src[18:]
		if p.Last < uint64(p.Len) {
			return fault.New(fault.Corrupted, "producer state with %d results up to sequence %d is invalid", p.Len, p.Last)
		}
	}
	for i := range p.Results[:p.Len] {
		p.Results[i] = ProducerResult{
			LSN(le.Uint64(src)), ids.Offset(le.Uint64(src[8:])), ids.Tick(le.Uint64(src[16:])), le.Uint32(src[24:]),
		}
		src = src[resultLen:]
	}
	return nil
}
