package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

var (
	retryOptions = []string{syntax.OptionLockTimeout, syntax.OptionMaxAttempts, syntax.OptionBackoff, syntax.OptionMaxBackoff}
	queueOptions = append(slices.Clip(retryOptions), syntax.OptionDeliverAt, syntax.OptionDelay, syntax.OptionOrdered, syntax.OptionDeadLetters, syntax.OptionQueueStart)
)

func createQueue(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CreateQueue{Base: c.Base(), IfNotExists: acceptIfNotExists(c)}
	name, at, err := clause.NewRelation(c, "the queue's name")
	if err != nil {
		return nil, err
	}
	if err := syntax.CheckNameWithin(c.Src, at, name, syntax.MaxStoredName); err != nil {
		return nil, err
	}
	if s.Name = name; !c.Accept("on") {
		return nil, c.Expected("ON and the name of a stream, materialized view or table")
	}
	if s.On, s.OnAt, err = clause.Relation(c, "the name of a stream, materialized view or table"); err != nil {
		return nil, err
	}
	s.Options, err = clause.Options(c, queueOptions)
	return s, cmp.Or(err, c.Finish())
}

// alterQueue parses the actions that only queues have.
func (p alterParser) alterQueue() (_ syntax.Statement, err error) {
	s := &syntax.AlterQueue{Base: p.Base(), Name: p.target.Name, IfExists: p.target.IfExists}
	if p.Peek() == "redrive" && p.Word(p.Index+1) == "where" {
		if s.IfExists {
			return nil, p.Src.Unsupported(p.Pos(), "omit IF EXISTS", "IF EXISTS is not supported for REDRIVE with WHERE")
		}
		redrive := &syntax.ChangeJobs{Base: s.Base, Verb: syntax.RedriveJobs, Queue: s.Name, QueueAt: p.Pos()}
		p.Index++
		redrive.Rows, err = convert.JobSelection(p.Cursor, 0, "REDRIVE, WHERE and a condition")
		return redrive, err
	}
	if w := p.Peek(); w == "pause" || w == "resume" {
		s.Paused = new(w == "pause")
	}
	if p.Accept("redrive") || p.Accept("pause") || p.Accept("resume") {
		return s, p.Finish()
	}
	if !p.Accept("set") {
		return nil, p.Expected("SET, REDRIVE, PAUSE, RESUME, OWNER TO or RENAME TO")
	}
	s.Options, err = clause.OptionList(p.Cursor, queueOptions)
	for _, o := range s.Options {
		if !slices.Contains(retryOptions, o.Name) {
			return nil, p.Src.Unsupported(o.At, "the options that can be changed are "+strings.Join(retryOptions, ", "), "changing option %q is not supported", o.Name)
		}
	}
	return s, cmp.Or(err, p.Finish())
}
