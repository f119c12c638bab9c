package ddl

import (
	"math"
	"strconv"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

func resetOffsets(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.ResetOffsets{Base: c.Base(), Partition: syntax.AllPartitions}
	if c.Index = 2; !c.Accept("group") {
		return nil, c.Expected("GROUP")
	}
	if s.Group, err = clause.KafkaName(c, "the name of a consumer group"); err != nil {
		return nil, err
	}
	if !c.Accept("reset", "offsets") {
		return nil, c.Expected("RESET OFFSETS")
	}
	if c.Accept("for", "topic") {
		if s.Topic, err = clause.KafkaName(c, "the name of a topic"); err != nil {
			return nil, err
		}
		if c.Accept("partition") {
			n, err := nonNegative(c, "the number of a partition", math.MaxInt32)
			if err != nil {
				return nil, err
			}
			s.Partition = int32(n)
		}
	}
	if err := offsetTarget(c, s); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

func offsetTarget(c *cursor.Cursor, s *syntax.ResetOffsets) (err error) {
	switch {
	case c.Accept("to", "earliest"):
		s.To = syntax.ToEarliest
	case c.Accept("to", "latest"):
		s.To = syntax.ToLatest
	case c.Accept("to", "offset"):
		s.To = syntax.ToOffset
		s.Value, err = nonNegative(c, "an offset", math.MaxInt64)
	case c.Accept("to", "timestamp"), c.Accept("to", "timestamptz"):
		pos := c.Pos()
		text, err := clause.QuotedString(c, "a time in single quotes")
		if err != nil {
			return err
		}
		v, err := syntax.ParseLiteral(c.Src, pos, record.TimestampTZ, text)
		s.To, s.Value = syntax.ToTimestamp, v.Int
		return err
	default:
		return c.Expected("TO EARLIEST, TO LATEST, TO OFFSET n or TO TIMESTAMP '...'")
	}
	return err
}

func nonNegative(c *cursor.Cursor, what string, most int64) (int64, error) {
	if c.Done() {
		return 0, c.Expected(what)
	}
	n, err := strconv.ParseInt(c.Text(c.Index), 10, 64)
	if err != nil || n > most {
		return 0, c.Expected(what)
	}
	c.Index++
	return n, nil
}
