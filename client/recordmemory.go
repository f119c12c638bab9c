package client

import (
	"sync"

	"github.com/millrace/millrace/record/formats"
)

// recordMemory is what the records of open batches are put into. One that is compressed gives it back before it is sent: so few batches' records take turns in memory that is
// still in the processor's cache, however many wait for their acknowledgement.
type recordMemory struct {
	most int // bytes of records whose memory is kept: a single large one made the rest
	free sync.Pool
}

func (m *recordMemory) get() formats.BatchBuilder {
	if r, ok := m.free.Get().(*formats.BatchBuilder); ok {
		return *r
	}
	return formats.BatchBuilder{}
}

// put takes the memory of records that nobody reads any more.
func (m *recordMemory) put(r formats.BatchBuilder) {
	if r.Bytes() > 0 && r.Bytes() <= m.most {
		r.Reset()
		m.free.Put(&r)
	}
}
