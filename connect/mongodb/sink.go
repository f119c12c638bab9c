package mongodb

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// tickField holds the tick of the commit that wrote a document.
const tickField = "_tick"

type sink struct {
	spec    connect.SinkSpec
	client  *mongo.Client
	target  *mongo.Collection
	owners  *mongo.Collection
	columns []int    // those that become fields: all except _id
	claimed bool     // see claim
	notices []string // set by Check
	pace    connect.Pace

	lateUntil   time.Time // see tombstone
	sweeper     sync.WaitGroup
	stopSweeper context.CancelFunc // nil unless it was started
}

// names returns the database and the collection that the options name. The database is empty if they name none.
func names(o connect.Options) (database, collection string) {
	database, collection = o.Text("database"), o.Text("collection")
	if _, path, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(o.Text("url"), "mongodb://"), "mongodb+srv://"), "/"); ok && database == "" {
		database, _, _ = strings.Cut(path, "?")
	}
	if before, after, ok := strings.Cut(collection, "."); ok && database == "" {
		return before, after
	}
	return database, collection
}

func openSink(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) {
	database, name := names(spec.Options)
	s := &sink{spec: spec}
	for i, f := range spec.Columns {
		switch {
		case f.Name == tickField:
			return nil, fault.New(fault.Invalid, "a column cannot be named %s, because the sink stores its tick in that field; give it another name with AS", tickField)
		case f.Name != "_id":
			s.columns = append(s.columns, i)
		case len(spec.Key) != 1 || spec.Key[0] != i:
			return nil, &connect.OptionError{Option: "key", Message: "the column _id must be the key, because it identifies a document", Hint: "write key = '_id'"}
		}
	}
	var err error
	if s.client, err = dial(spec.Options); err != nil {
		return nil, err
	}
	if database == "" || name == "" {
		disconnect(s.client)
		return nil, &connect.OptionError{Option: "collection", Message: fmt.Sprintf("option collection: the database of %q is missing", spec.Options.Text("collection")),
			Hint: "write collection = 'database.collection', or the option database"}
	}
	s.target, s.owners = s.client.Database(database).Collection(name), s.client.Database(database).Collection(owners)
	return s, nil
}

func (s *sink) Close() error {
	if s.stopSweeper != nil {
		s.stopSweeper()
		s.sweeper.Wait()
	}
	disconnect(s.client)
	return nil
}

// Check implements connect.Sink.
func (s *sink) Check(ctx context.Context) error {
	// Deleting a document that does not exist tests the login, the privilege and the kind of the collection.
	if _, err := s.target.DeleteOne(ctx, bson.D{{Key: "_id", Value: "millrace/check/" + s.spec.ID}}); err != nil {
		return explain(err, "cannot write to the collection %s", s.target.Name())
	}
	found, err := s.lookUp(ctx)
	if connect.IsOutage(err) {
		return err
	}
	if found != nil {
		if err := s.checkOptions(found.Options); err != nil {
			return err
		}
	}
	indexes, _ := s.target.Indexes().ListSpecifications(ctx) // a missing privilege only costs the notice
	for _, index := range indexes {
		if index.ExpireAfterSeconds != nil && s.spec.Mirrors() {
			s.notices = append(s.notices, fmt.Sprintf("the TTL index %s deletes expired documents, and the sink does not write them again; drop the index to keep all rows", index.Name))
		}
	}
	for _, c := range s.columns {
		if f := s.spec.Columns[c]; f.Type.Elem().IsInstant() && (f.Declared.Kind == record.DeclaredNothing || f.Declared.Size > 3) {
			s.notices = append(s.notices, fmt.Sprintf("MongoDB truncates the times in column %s to milliseconds", f.Name))
		}
	}
	if n, err := s.target.EstimatedDocumentCount(ctx); err != nil || n == 0 {
		return nil // a user without the privilege to count fails at the first write
	}
	if s.spec.Mirrors() {
		s.notices = append(s.notices, fmt.Sprintf("the collection %s is not empty; the sink overwrites the documents that have the key of a row and leaves the others. "+
			"ALTER SINK ... RESYNC deletes documents that an earlier sink wrote", s.target.Name()))
	}
	return s.exclusive(ctx)
}

// checkOptions rejects a collection that would silently merge or drop rows.
func (s *sink) checkOptions(raw bson.Raw) error {
	var o struct {
		Capped    bool
		Collation *struct {
			Strength        int
			NumericOrdering bool `bson:"numericOrdering"`
			Alternate       string
		}
	}
	if len(raw) > 0 {
		if err := bson.Unmarshal(raw, &o); err != nil {
			return fault.Wrap(fault.Invalid, err, "the options of the collection %s cannot be read", s.target.Name())
		}
	}
	textKey := slices.ContainsFunc(s.spec.Key, func(i int) bool { return s.spec.Columns[i].Type.Elem() == record.Text })
	switch c := o.Collation; {
	case textKey && c != nil && (c.Strength < 3 || c.NumericOrdering || c.Alternate == "shifted"):
		return &connect.OptionError{Option: "collection", Message: fmt.Sprintf("the default collation of the collection %s treats different keys as equal", s.target.Name()),
			Hint: "use a collection without a default collation, and put the collation on its indexes"}
	case o.Capped && s.spec.Mirrors():
		return &connect.OptionError{Option: "collection", Message: fmt.Sprintf("the collection %s is capped, so MongoDB would delete rows", s.target.Name()),
			Hint: "use a collection that is not capped"}
	}
	return nil
}

// Notice implements connect.Noticer.
func (s *sink) Notice() string { return strings.Join(s.notices, "; ") }

// NewDefaults implements connect.Defaulter.
func (s *sink) NewDefaults() map[string]string {
	if slices.ContainsFunc(s.spec.Key, func(i int) bool { return s.spec.Columns[i].Type.Elem().IsInstant() }) {
		return map[string]string{"exact_keys": "true"}
	}
	return nil
}

// lookUp returns the description of the collection, or nil if it does not exist.
func (s *sink) lookUp(ctx context.Context) (*mongo.CollectionSpecification, error) {
	found, err := s.target.Database().ListCollectionSpecifications(ctx, bson.D{{Key: "name", Value: s.target.Name()}})
	if err != nil || len(found) == 0 {
		return nil, explain(err, "cannot look up the collection %s", s.target.Name())
	}
	return &found[0], nil
}

// Identity implements connect.Identified with the UUID of the collection.
func (s *sink) Identity(ctx context.Context) (string, error) {
	found, err := s.lookUp(ctx)
	switch {
	case found == nil:
		return "", err
	case found.UUID != nil:
		return fmt.Sprintf("%x", found.UUID.Data), nil
	}
	return "there", nil
}

// Filled implements connect.Identified. Rewriting the rows is harmless.
func (s *sink) Filled(context.Context) (bool, error) { return false, nil }
