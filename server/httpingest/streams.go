package httpingest

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/slowlock"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/formats"
)

// maxStreams is the number of streams from which the endpoints create no more. Senders choose the names, so one mistake could create any
// number of streams.
const maxStreams = 1000

// CountsTowardLimit reports whether an object counts toward maxStreams. Views, whose definition is nil, and Kafka topics do not: no sender can have caused them.
func CountsTowardLimit(def *streamv1.Stream) bool {
	return def != nil && def.Format != formats.Raw
}

// streams finds the streams that rows go to, and makes those that are missing.
type streams struct {
	backend Backend
	mu      slowlock.Mutex // held while one is made or widened: senders begin at the same time
}

// open returns the stream of a name, which is the one that is called so, or else that of its plain form, with columns for all that rows bring where it is open for that.
func (s *streams) open(ctx context.Context, name string, sh *autoschema.Shape, rows []autoschema.Row) (*autoschema.Target, error) {
	t, err := s.find(ctx, name)
	if fault.KindOf(err) != fault.NotFound {
		if err != nil || t.Extra < 0 || !sh.Open || len(autoschema.MissingColumns(t, rows)) == 0 || len(t.Columns) >= autoschema.MaxColumns {
			return t, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, err = s.find(ctx, name); fault.KindOf(err) == fault.NotFound { // no other request has made it meanwhile
		err = s.create(ctx, name, autoschema.CreateStream(autoschema.PlainName(name), sh, rows))
	} else if err == nil && sh.Open && t.Extra >= 0 {
		if added := autoschema.MissingColumns(t, rows); len(added) > 0 {
			if err = s.backend.Execute(ctx, autoschema.AddColumns(t, added)); autoschema.CannotWiden(err) {
				return t, nil
			}
		}
	}
	if err != nil {
		return nil, err
	}
	return s.find(ctx, name)
}

// create runs the statement that creates a stream, unless there are too many.
func (s *streams) create(ctx context.Context, name, statement string) error {
	if n := s.backend.Streams(); n >= maxStreams {
		return fault.New(fault.Conflict, "stream %q does not exist, and it is not created automatically because the cluster already has %d streams and tables; use CREATE STREAM", autoschema.PlainName(name), n)
	}
	return s.backend.Execute(ctx, statement)
}

// openWith returns the stream of a name, which a statement creates unless another request has done so.
func (s *streams) openWith(ctx context.Context, name, statement string) (t *autoschema.Target, created bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t, err = s.find(ctx, name); fault.KindOf(err) != fault.NotFound {
		return t, false, err
	}
	failure := s.create(ctx, name, statement)
	if failure != nil && fault.KindOf(failure) != fault.Exists {
		return nil, false, failure
	}
	t, err = s.find(ctx, name)
	return t, failure == nil, err
}

func (s *streams) find(ctx context.Context, name string) (*autoschema.Target, error) {
	def, err := s.backend.Stream(ctx, name)
	if plain := autoschema.PlainName(name); fault.KindOf(err) == fault.NotFound && plain != name {
		def, err = s.backend.Stream(ctx, plain)
	}
	if err != nil {
		return nil, err
	}
	return autoschema.NewTarget(def), nil
}
