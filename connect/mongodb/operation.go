package mongodb

import (
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// maxDocument is MongoDB's limit on the size of a document.
const maxDocument = 16 << 20

// operation is a change, encoded for MongoDB.
type operation struct {
	change   connect.ChangeID
	id       bson.RawValue
	document bson.Raw // without _id; nil for a deletion
	reason   error    // why a unique index rejected it
}

func (o *operation) size() int { return len(o.id.Value) + len(o.document) }

// encode returns the operation of a change. An error is the reason to refuse the row.
func (s *sink) encode(change *connect.Change, tick int64) (op operation, err error) {
	op.change = change.ID()
	if op.id, err = s.id(change); err != nil || change.Delete {
		return op, err
	}
	fields := make(bson.D, 0, len(s.columns)+1)
	for _, c := range s.columns {
		v, err := value(s.spec.Columns[c], change.Row[c])
		if err != nil {
			return op, fmt.Errorf("column %s: %w", s.spec.Columns[c].Name, err)
		}
		fields = append(fields, bson.E{Key: s.spec.Columns[c].Name, Value: v})
	}
	if op.document, err = bson.Marshal(append(fields, bson.E{Key: tickField, Value: tick})); err == nil && op.size() > maxDocument {
		err = fmt.Errorf("the document has %d bytes, and MongoDB accepts at most %d", op.size(), maxDocument)
	}
	return op, err
}

// id returns the _id of a row: the value of its key, a document of several key columns, or the name of the change if rows have no key.
func (s *sink) id(change *connect.Change) (bson.RawValue, error) {
	var key bson.D
	for _, c := range s.spec.Key {
		f := s.spec.Columns[c]
		v, err := value(f, change.Row[c])
		if err == nil && v == nil && f.Type == record.JSONB && !change.Row[c].Null {
			err = errors.New("MongoDB cannot distinguish JSON null from NULL")
		}
		if err != nil {
			return bson.RawValue{}, fmt.Errorf("key column %s: %w", f.Name, err)
		}
		if s.spec.Options.Bool("exact_keys") {
			v = exactTimes(v)
		} else if hasMicros(v) {
			s.spec.WarnOfMergedKey(c, "is truncated to milliseconds")
		}
		key = append(key, bson.E{Key: f.Name, Value: v})
	}
	var id any = key
	switch len(key) {
	case 0:
		id = fmt.Sprintf("%s/%d/%d", s.spec.ID, change.Tick, change.Number)
	case 1:
		id = key[0].Value
	}
	if _, list := id.(bson.A); list {
		return bson.RawValue{}, errors.New("MongoDB does not accept an array as _id")
	}
	encoded, err := bson.Marshal(bson.D{{Key: "_id", Value: id}})
	if err != nil {
		return bson.RawValue{}, err
	}
	return bson.Raw(encoded).Lookup("_id"), nil
}

// hasMicros reports whether a value is a time that BSON would round to milliseconds.
func hasMicros(v any) bool {
	t, ok := v.(time.Time)
	return ok && t.Nanosecond()%int(time.Millisecond) != 0
}

// exactTimes replaces times that BSON would round to milliseconds with their text, so that distinct keys stay distinct.
func exactTimes(v any) any {
	switch v := v.(type) {
	case time.Time:
		if hasMicros(v) {
			return v.Format(time.RFC3339Nano)
		}
	case bson.A:
		for i := range v {
			v[i] = exactTimes(v[i])
		}
	}
	return v
}

// byID is the filter for one document. Without $eq, a JSONB key such as {"$gt": 0} would be a query that matches other documents.
func byID(id bson.RawValue) bson.D {
	return bson.D{{Key: "_id", Value: bson.D{{Key: "$eq", Value: id}}}}
}

// model returns the write of an operation. Unless it is forced, it skips a document that has this tick or a later one; an upsert then fails with a
// duplicate key.
func (o *operation) model(tick int64, forced bool) mongo.WriteModel {
	filter := byID(o.id)
	if !forced {
		filter = append(filter, bson.E{Key: tickField, Value: bson.M{"$not": bson.M{"$gte": tick}}}) // also matches documents without a tick
	}
	if o.document == nil {
		return mongo.NewDeleteOneModel().SetFilter(filter)
	}
	return mongo.NewReplaceOneModel().SetFilter(filter).SetReplacement(o.document).SetUpsert(true)
}
