package console

import (
	"strconv"

	"github.com/millrace/millrace/record"
)

// recordPosition are the columns that precede the stream's own in a query for a recordTable.
const recordPosition = "_partition, _offset, _time"

// recordTable is the data of the template "recordtable": records of a stream, each with a link to its own page.
type recordTable struct {
	StreamName string
	Label      string // for screen readers
	Positions  bool   // the partition and the offset have columns
	Columns    record.Schema
	Rows       []Row
}

// recordsOf converts the result of a query whose select list starts with recordPosition.
func recordsOf(stream, label string, got *rows) recordTable {
	const position = 3 // the columns of recordPosition
	t := recordTable{StreamName: stream, Label: label, Columns: got.Columns[position:]}
	for _, cells := range got.Rows {
		partition, _ := strconv.ParseUint(cells[0].Text, 10, 32) // both are integers that the node has formatted
		offset, _ := strconv.ParseUint(cells[1].Text, 10, 64)
		t.Rows = append(t.Rows, Row{Partition: uint32(partition), Offset: offset, Time: timeOf(cells[2].Text), Cells: cells[position:]})
	}
	return t
}
