package mongodb

import (
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// owners is the collection that has an owner document for each sink of the database.
const owners = "_millrace_sinks"

// owner records the current writer of a sink and the collection that it writes to.
type owner struct {
	ID    string `bson:"_id"`
	Epoch int64
	Name  string
	// Exclusive is true if the collection had no documents of other applications when the sink claimed it. It is nil until then.
	Exclusive *bool
	Identity  string // of the collection; empty if it did not exist
}

func (s *sink) ownID() bson.D { return bson.D{{Key: "_id", Value: s.spec.ID}} }

// Position fences older writers. The cluster keeps the tick.
func (s *sink) Position(ctx context.Context) (uint64, bool, error) {
	filter := append(s.ownID(), bson.E{Key: "epoch", Value: bson.D{{Key: "$lte", Value: s.spec.Epoch}}})
	_, err := s.owners.UpdateOne(ctx, filter, bson.M{"$set": bson.M{"epoch": s.spec.Epoch, "name": s.spec.Name}}, options.UpdateOne().SetUpsert(true))
	if mongo.IsDuplicateKeyError(err) {
		return 0, false, s.superseded()
	}
	if err == nil {
		s.startSweeper()
	}
	return 0, false, explain(err, "cannot write to the collection %s", owners)
}

// Drop deletes the owner document and the tombstones. The rows remain.
func (s *sink) Drop(ctx context.Context) error {
	_, err := s.owners.DeleteMany(ctx, bson.M{"$or": bson.A{s.ownID(), bson.M{"sink": s.spec.ID}}})
	return explain(err, "the sink's document in %s cannot be deleted", owners)
}

func (s *sink) superseded() error {
	return fault.New(fault.Conflict, "another node has taken over sink %s", s.spec.Name)
}

// readOwner returns the sink's owner document, which has no ID if it does not exist.
func (s *sink) readOwner(ctx context.Context) (o owner, err error) {
	if err = s.owners.FindOne(ctx, s.ownID()).Decode(&o); errors.Is(err, mongo.ErrNoDocuments) {
		return o, nil
	}
	return o, explain(err, "cannot read the collection %s", owners)
}

// owned returns an error if a newer writer has taken over.
func (s *sink) owned(ctx context.Context) error {
	o, err := s.readOwner(ctx)
	switch {
	case err != nil:
		return err
	case o.ID == "": // the database was dropped; the next writer recreates the document
		return fault.New(fault.Unavailable, "the sink's document in %s was deleted", owners)
	case o.Epoch != s.spec.Epoch:
		return s.superseded()
	}
	return nil
}

// identityOrUnknown is Identity for users who may lack the privilege to list collections.
func (s *sink) identityOrUnknown(ctx context.Context) (string, error) {
	identity, err := s.Identity(ctx)
	if err != nil && !connect.IsOutage(err) && ctx.Err() == nil {
		return "unknown", nil
	}
	return identity, err
}

// claim records the collection in the owner document. It is repeated until the collection exists.
func (s *sink) claim(ctx context.Context) error {
	if s.claimed {
		return nil
	}
	identity, err := s.identityOrUnknown(ctx)
	if err != nil {
		return err
	}
	o, err := s.readOwner(ctx)
	if err != nil {
		return err
	}
	set := bson.M{"collection": s.target.Name(), "identity": identity, "mirrors": s.spec.Mirrors()}
	if s.spec.Mirrors() && (o.Exclusive == nil || o.Identity != "" && o.Identity != identity) {
		foreign, err := s.target.CountDocuments(ctx, bson.M{tickField: bson.M{"$exists": false}}, options.Count().SetLimit(1))
		if err != nil && connect.IsOutage(explain(err, "")) {
			return explain(err, "cannot read the collection %s", s.target.Name())
		}
		set["exclusive"] = err == nil && foreign == 0
	}
	_, err = s.owners.UpdateOne(ctx, s.ownID(), bson.M{"$set": set})
	s.claimed = err == nil && identity != ""
	return explain(err, "cannot write to the collection %s", owners)
}

// exclusive returns an *connect.OptionError if another sink writes to the collection, unless both sinks only add rows.
func (s *sink) exclusive(ctx context.Context) error {
	identity, err := s.identityOrUnknown(ctx)
	if err != nil || identity == "" {
		return err
	}
	// The identity excludes sinks of a lost cluster whose collection has been dropped since.
	filter := bson.M{"_id": bson.M{"$ne": s.spec.ID}, "collection": s.target.Name(), "identity": identity}
	if !s.spec.Mirrors() {
		filter["mirrors"] = true
	}
	var other owner
	if err := s.owners.FindOne(ctx, filter).Decode(&other); errors.Is(err, mongo.ErrNoDocuments) {
		return nil
	} else if err != nil {
		return explain(err, "cannot read the collection %s", owners)
	}
	return &connect.OptionError{
		Option: "collection", Message: fmt.Sprintf("sink %q also writes to the collection %s, and each sink would overwrite or delete the other's documents", other.Name, s.target.Name()),
		Hint: fmt.Sprintf("give each sink its own collection; if that sink no longer exists, delete the document with _id %q from %s", other.ID, owners),
	}
}

// listed returns the filter for the documents that VERIFY and RESYNC consider part of the target.
func (s *sink) listed(ctx context.Context) (bson.M, error) {
	o, err := s.readOwner(ctx)
	if o.Exclusive != nil && *o.Exclusive {
		return bson.M{}, err
	}
	return bson.M{tickField: bson.M{"$exists": true}}, err
}
