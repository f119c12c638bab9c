package connect

import (
	"testing"
	"time"

	"github.com/millrace/millrace/record"
)

func TestMessageKeysAreDistinct(t *testing.T) {
	columns := record.Schema{{Name: "a", Type: record.Text}, {Name: "n", Type: record.Numeric}}
	empty, null := record.Value{Type: record.Text}, record.Value{Type: record.Text, Null: true}
	number, noNumber := record.Value{Type: record.Numeric, Bytes: []byte("1.50")}, record.Value{Type: record.Numeric, Null: true}
	for _, c := range []struct {
		key  []int
		row  []record.Value
		want string
	}{
		{[]int{0}, []record.Value{empty, number}, ""},
		{[]int{0}, []record.Value{null, number}, "[null]"},
		{[]int{1}, []record.Value{empty, noNumber}, "[null]"},
		{[]int{0, 1}, []record.Value{empty, number}, `["","1.5"]`},
		{[]int{0, 1}, []record.Value{null, number}, `[null,"1.5"]`},
		{[]int{0, 1}, []record.Value{empty, noNumber}, `["",""]`},
	} {
		e := Encoder{spec: SinkSpec{Columns: columns, Key: c.key}}
		if got := e.Encode(&Change{Row: c.row}).Key; got == nil || string(got) != c.want {
			t.Errorf("key %v of %v is %#v, want %s", c.key, c.row, got, c.want)
		}
	}
}

func TestEmptyMessageDeletesOnlyByKey(t *testing.T) {
	table := SourceSpec{Table: true}
	if r := table.Received([]byte{}, []byte{}, nil, time.Time{}); r.Value != nil || r.Invalid != nil {
		t.Errorf("the empty key does not delete its row: %+v", r)
	}
	if r := table.Received(nil, nil, nil, time.Time{}); r.Invalid == nil {
		t.Errorf("a message without a key deletes a row: %+v", r)
	}
}
