package cassandra

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/netip"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/millrace/millrace/connect/readback"
	"github.com/millrace/millrace/record"
)

// holds reports whether a stored cell means a value.
func (c cell) holds(f record.Field, want record.Value) bool {
	got := c.decode()
	if got == nil && !want.Null && f.Type.IsArray() { // an empty collection that is not frozen is stored as NULL
		got = []any{}
	}
	return readback.Matches(f, want, got)
}

// decode returns the cell for package readback. A cell that cannot be decoded is returned as it is, and matches nothing.
func (c cell) decode() any {
	if c.data == nil {
		return nil
	}
	switch kind := c.info.Type(); {
	case kind == gocql.TypeBlob, kind == gocql.TypeUUID, kind == gocql.TypeTimeUUID:
		return c.data
	case kind == gocql.TypeText, kind == gocql.TypeVarchar, kind == gocql.TypeAscii:
		return string(c.data)
	case len(c.data) == 0: // the driver would return a zero
		return c
	case kind == gocql.TypeInet:
		address, _ := netip.AddrFromSlice(c.data)
		return address
	case kind == gocql.TypeList:
		return c.elements()
	case kind == gocql.TypeSet:
		return readback.Set(c.elements())
	}
	var value any
	if gocql.Unmarshal(c.info, c.data, &value) != nil {
		return c
	}
	switch v := value.(type) {
	case bool, float32, float64:
		return v
	case time.Time:
		return readback.Millis(v.UnixMilli())
	case time.Duration:
		return record.Value{Type: record.Time, Int: v.Microseconds()}
	case gocql.Duration:
		return record.Value{Type: record.IntervalT, Interval: record.Interval{Months: v.Months, Days: v.Days, Micros: v.Nanoseconds / 1000}}
	}
	return json.Number(fmt.Sprint(value)) // an integer of any width, or a decimal
}

// elements decodes a list or set: a count, and then each element after its length.
func (c cell) elements() (all []any) {
	collection, ok := c.info.(gocql.CollectionType)
	for data := c.data[min(4, len(c.data)):]; ok && len(data) >= 4; {
		end := 4 + min(int(binary.BigEndian.Uint32(data)), len(data)-4)
		all, data = append(all, cell{collection.Elem, data[4:end]}.decode()), data[end:]
	}
	return all
}
