package ddl

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// checkTopicMessage rejects the definition of a materialized view whose topic could not be written as its options say.
func (ex *Executor) checkTopicMessage(name, text string, columns record.Schema) error {
	v, err := parser.StoredView(text)
	if err != nil {
		return err
	}
	message, err := define.TopicMessage(v)
	if err != nil {
		return withoutPosition(err) // it refers to the stored text
	}
	c := ex.catalog.Snapshot()
	if old := c.ByName[name]; old != nil && catalog.HasTopic(c.State, old.ID) && (messageOptions(old.Text) == "") != (message == nil) {
		return fault.SQL(fault.Conflict, "55006", "the topic of %q cannot change between JSON and protobuf; stop its consumers, and delete it with kafka-topics --delete", name)
	}
	if message == nil {
		return nil
	}
	shown, _ := columns.Shown()
	if _, err := protobuf.NewEncoder(shown, message, nil); err != nil {
		return fault.Wrap(fault.Invalid, err, "the rows of %q do not match message %s", name, message.Name())
	}
	return ex.cluster.RequireUpgrade("protobuf in the topic of a view")
}

// messageOptions returns a text that is equal for stored definitions of views with the same message. It is empty if there is none.
func messageOptions(text string) (options string) {
	if v, err := parser.StoredView(text); err == nil {
		for _, o := range v.Options {
			if o.IsOfMessage() {
				options += o.Name + " = " + syntax.LiteralText(o.Value)
			}
		}
	}
	return options
}
