package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// maxRecordRunes bounds the JSON text of an attached record.
const maxRecordRunes = 1024

// attachmentField is the annotation or detail that holds an attachment. Its prefix keeps it apart from the alert's columns.
const attachmentField = "millrace_records"

// rejectedRecords is the reason for omitting records after a 4xx response.
const rejectedRecords = "the receiver rejected the first attempt to send this notification"

// Attachment is a sample of the input records behind a firing instance. It is never stored, and is immutable once it has been returned.
type Attachment struct {
	Statement string   `json:"statement,omitempty"`   // the TRACE that returns all records
	Tick      uint64   `json:"tick,string,omitempty"` // as of which the records were traced; 0: the present
	Records   []Record `json:"records"`
	Warnings  []string `json:"warnings,omitempty"` // why records are missing or may be unrelated
}

// Record is a row of TRACE.
type Record struct {
	Relation  string          `json:"relation"`
	Partition *int64          `json:"partition"`
	Offset    *int64          `json:"offset"` // nil for a table's row
	Record    json.RawMessage `json:"record"`
	Truncated bool            `json:"truncated,omitempty"` // Record is a string with the start of the JSON text
}

// SetRecord copies a record's JSON text, up to maxRecordRunes.
func (r *Record) SetRecord(text []byte) {
	short := cut(string(text[:min(len(text), 4*maxRecordRunes+4)]), maxRecordRunes)
	if r.Record = json.RawMessage(short); short != string(text) || !json.Valid(text) {
		r.Record, _ = json.Marshal(short) // a string cannot fail
		r.Truncated = true
	}
}

// NoRecords returns an attachment that only says why it has no records.
func NoRecords(why string) *Attachment {
	return &Attachment{Records: []Record{}, Warnings: []string{"no records are attached: " + cut(why, maxValueRunes)}}
}

// Attacher finds the records behind the instances of an alert.
type Attacher interface {
	// Attach returns an attachment for each instance, in their order. It returns within a few seconds, whether or not it has found records.
	Attach(ctx context.Context, a *Alert, firing []*Instance) []*Attachment
}

// attach adds records to the changes that begin to fire, if the alert asks for them.
func (l *Lane) attach(ctx context.Context, n *Notice) {
	if n.Alert.Records == 0 {
		return
	}
	var firing []*Instance
	var changes []*Change
	for i := range n.Changes {
		c := &n.Changes[i]
		switch {
		case c.State != Firing || c.Counted || slices.Contains(c.Labels, Field{IncompleteLabel, "true"}):
		case l.rejected.edges[edgeID{key: c.Key, fired: c.Fired.UnixMicro()}]: // the records may be the reason, and must not block the notification
			c.Attachment = NoRecords(rejectedRecords)
		default:
			firing, changes = append(firing, c.Instance), append(changes, c)
		}
	}
	if len(firing) == 0 {
		return
	}
	for i, attachment := range l.Attacher.Attach(ctx, n.Alert, firing) {
		changes[i].Attachment = attachment
	}
}

// hasRecords reports whether the requests of a notice contain records.
func (n *Notice) hasRecords() bool {
	return slices.ContainsFunc(n.Changes, func(c Change) bool { return c.Attachment != nil && len(c.Attachment.Records) > 0 })
}

// dropRecords removes the records from a notice that was rejected.
func (n *Notice) dropRecords() {
	for i, c := range n.Changes {
		if c.Attachment != nil {
			n.Changes[i].Attachment = NoRecords(rejectedRecords)
		}
	}
}

// lines returns an attachment as text: the records, the warnings and the statement.
func (a *Attachment) lines() (out []string) {
	for _, r := range a.Records {
		where, text := r.Relation, string(r.Record)
		if r.Partition != nil && r.Offset != nil {
			where += fmt.Sprintf(" %d/%d", *r.Partition, *r.Offset)
		}
		if r.Truncated {
			_ = json.Unmarshal(r.Record, &text) // SetRecord has encoded it
		}
		out = append(out, oneLine(where)+": "+text)
	}
	for _, w := range a.Warnings {
		out = append(out, "warning: "+oneLine(w))
	}
	if a.Statement != "" {
		out = append(out, a.Statement)
	}
	return out
}

func (a *Attachment) text() string { return strings.Join(a.lines(), "\n") }
