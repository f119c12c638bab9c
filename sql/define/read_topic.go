package define

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// ReadTopic applies the option topic of s to def, the result of StreamOf, and checks the privileges on the topic.
func ReadTopic(s *syntax.CreateStream, def *streamv1.Stream, c sql.Catalog) error {
	o, ok := s.Option(syntax.OptionTopic)
	if !ok {
		return nil
	}
	t, ok := c.Lookup(o.Value)
	switch {
	case !ok:
		hint := syntax.Suggest(o.Value, c.Names())
		if hint == "" {
			hint = "SHOW TOPICS lists the topics; create one with a Kafka client or with CREATE STREAM " + syntax.NameText(o.Value) + " WITH (format = 'raw')"
		}
		return s.Src.Fail(o.ValueAt, syntax.StateNoRelation, hint, "unknown topic %q", o.Value)
	case t.Kind != syntax.ObjectStream:
		return s.Src.Fail(o.ValueAt, syntax.StateWrongObject, "", "%q is %s, not a topic", o.Value, t.Kind.One())
	case t.Stream.Source != nil:
		return s.Src.Fail(o.ValueAt, syntax.StateWrongObject, "", "stream %q has a source, so it cannot be read as a topic", o.Value)
	}
	if def.Log = t.Stream.Log; def.Log == 0 {
		def.Log = t.ID
	}
	return sql.Allow(c, t, access.Select|access.Insert, nil) // the stream will be a way to read and to write it
}
