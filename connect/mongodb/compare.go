package mongodb

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/readback"
	"github.com/millrace/millrace/record"
)

// Compare implements connect.Comparer.
func (s *sink) Compare(ctx context.Context, rows []connect.Change) ([]connect.Comparison, error) {
	var ops []operation
	var places []int
	for i := range rows {
		if id, err := s.id(&rows[i]); err == nil {
			ops, places = append(ops, operation{id: id}), append(places, i)
		}
	}
	stored, err := s.find(ctx, ops, nil)
	if err != nil {
		return nil, err
	}
	results := make([]connect.Comparison, len(rows))
	for i, document := range stored {
		if document != nil {
			results[places[i]] = connect.Comparison{Found: true, Equal: s.holds(document, rows[places[i]].Row), Key: idText(document)}
		}
	}
	return results, nil
}

// holds reports whether a stored document, apart from its tick, means a row.
func (s *sink) holds(stored bson.Raw, row []record.Value) bool {
	fields := decodeDocument(stored)
	id := fields["_id"]
	if delete(fields, tickField); s.spec.Columns.Index("_id") < 0 {
		delete(fields, "_id")
	}
	for _, c := range s.spec.Key {
		f, got := s.spec.Columns[c], id
		if parts, _ := id.(map[string]any); len(s.spec.Key) > 1 {
			got = parts[f.Name]
		}
		if !readback.Field(f, row[c], got) {
			return false
		}
	}
	return readback.Document(s.spec.Columns, row, fields)
}

func decodeDocument(document bson.Raw) map[string]any {
	elements, _ := document.Elements() // the driver has validated it
	fields := make(map[string]any, len(elements))
	for _, e := range elements {
		fields[e.Key()] = decode(e.Value())
	}
	return fields
}

// decode returns a stored value for package readback. A type that the sink never writes matches nothing.
func decode(v bson.RawValue) any {
	switch v.Type {
	case bson.TypeNull:
		return nil
	case bson.TypeBoolean:
		return v.Boolean()
	case bson.TypeString:
		return v.StringValue()
	case bson.TypeInt32, bson.TypeInt64:
		return json.Number(strconv.FormatInt(v.AsInt64(), 10))
	case bson.TypeDouble:
		return json.Number(strings.Replace(strconv.FormatFloat(v.Double(), 'f', -1, 64), "Inf", "Infinity", 1))
	case bson.TypeDecimal128:
		return json.Number(v.Decimal128().String())
	case bson.TypeDateTime:
		return readback.Millis(v.DateTime())
	case bson.TypeBinary:
		_, data := v.Binary()
		return data
	case bson.TypeEmbeddedDocument:
		return decodeDocument(v.Document())
	case bson.TypeArray:
		values, _ := v.Array().Values() // the driver has validated it
		list := make([]any, len(values))
		for i, element := range values {
			list[i] = decode(element)
		}
		return list
	}
	return v
}

// idText returns the _id of a document as extended JSON.
func idText(document bson.Raw) string {
	id := document.Lookup("_id")
	text, err := bson.MarshalExtJSON(bson.D{{Key: "v", Value: id}}, false, false)
	if err != nil {
		return id.String()
	}
	return strings.TrimSuffix(strings.TrimPrefix(string(text), `{"v":`), "}")
}

// Keys implements connect.Comparer.
func (s *sink) Keys(ctx context.Context, fn func(key string) error) error {
	filter, err := s.listed(ctx)
	if err != nil {
		return err
	}
	return s.scan(ctx, filter, bson.M{"_id": 1}, func(document bson.Raw) error { return fn(idText(document)) })
}

// scan calls fn with each document that matches a filter. The document is valid during the call. A nil projection selects all fields.
func (s *sink) scan(ctx context.Context, filter any, projection bson.M, fn func(bson.Raw) error) error {
	o := options.Find()
	if projection != nil {
		o.SetProjection(projection)
	}
	cursor, err := s.target.Find(ctx, filter, o)
	if err != nil {
		return explain(err, "cannot read the collection %s", s.target.Name())
	}
	defer cursor.Close(ctx)
	for cursor.Next(ctx) {
		if err := fn(cursor.Current); err != nil {
			return err
		}
	}
	return explain(cursor.Err(), "cannot read the collection %s", s.target.Name())
}

// find returns the stored document of each operation, or nil where there is none.
func (s *sink) find(ctx context.Context, ops []operation, projection bson.M) ([]bson.Raw, error) {
	stored := make([]bson.Raw, 0, len(ops))
	for len(ops) > 0 {
		n, size := 0, 0
		for ; n < min(len(ops), lookupIDs) && size < requestBytes; n++ {
			size += len(ops[n].id.Value)
		}
		part, err := s.findPart(ctx, ops[:n], projection)
		if err != nil {
			return nil, err
		}
		stored, ops = append(stored, part...), ops[n:]
	}
	return stored, nil
}

func (s *sink) findPart(ctx context.Context, ops []operation, projection bson.M) ([]bson.Raw, error) {
	name := func(id bson.RawValue) string { return string(rune(id.Type)) + string(id.Value) }
	var ids bson.A
	asked := map[string]bool{}
	for _, op := range ops {
		if !hasOperator(op.id) {
			ids, asked[name(op.id)] = append(ids, op.id), true
		}
	}
	found, respelled := map[string]bson.Raw{}, false
	if len(ids) > 0 {
		err := s.scan(ctx, bson.M{"_id": bson.M{"$in": ids}}, projection, func(document bson.Raw) error {
			id := name(document.Lookup("_id"))
			found[id], respelled = slices.Clone(document), respelled || !asked[id]
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	stored := make([]bson.Raw, len(ops))
	for i, op := range ops {
		if stored[i] = found[name(op.id)]; stored[i] != nil || !respelled || hasOperator(op.id) {
			continue
		}
		// MongoDB considers 1, 1.0 and 1.00 equal, so only the server can say which row such a document belongs to.
		var err error
		if stored[i], err = s.target.FindOne(ctx, byID(op.id)).Raw(); err != nil && !errors.Is(err, mongo.ErrNoDocuments) {
			return nil, explain(err, "cannot read the collection %s", s.target.Name())
		}
	}
	return stored, nil
}

// hasOperator reports whether an ID is a document with a field that starts with $. MongoDB stores no such ID, and rejects it in $in.
func hasOperator(id bson.RawValue) bool {
	document, ok := id.DocumentOK()
	if !ok {
		return false
	}
	fields, _ := document.Elements() // the sink has encoded it
	return slices.ContainsFunc(fields, func(e bson.RawElement) bool { return strings.HasPrefix(e.Key(), "$") })
}
