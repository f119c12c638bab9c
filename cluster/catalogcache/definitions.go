package catalogcache

import (
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/sql"
)

// Check does with what is new in st what every node will do with it once it is published; prev is the newest one here. It returns
// the snapshot of st.
func Check(was, st *internalv1.ClusterState, prev *Snapshot) (*Snapshot, error) {
	if err := checkAdded(was, st); err != nil {
		return nil, err
	}
	c, err := New(st, prev, time.Now)
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "an object definition is invalid")
	}
	return c, nil
}

func checkAdded(was, st *internalv1.ClusterState) error {
	for _, s := range added(was.Streams, st.Streams) {
		if err := knownTypes(s.Stream.Name, s.Stream.Columns); err != nil {
			return err
		}
		if _, err := datagen.NewDecoder(s.Stream, nil); err != nil {
			return fault.Wrap(fault.Invalid, err, "the definition of %q", s.Stream.Name)
		}
	}
	for _, v := range added(was.Views, st.Views) {
		if err := knownTypes(v.Name, v.Columns); err != nil {
			return err
		}
	}
	for _, v := range added(was.PlainViews, st.PlainViews) {
		if err := knownTypes(v.Name, v.Columns); err != nil {
			return err
		}
	}
	return nil
}

func knownTypes(of string, columns []*millracev1.Column) error {
	for _, c := range columns {
		if _, ok := record.ParseType(c.Type); !ok && c.Type != record.Unknown.String() { // of a view's NULL
			return fault.New(fault.Invalid, "column %q of %q has unknown type %q", c.Name, of, c.Type)
		}
	}
	return nil
}

// added returns the definitions of a list that were created or altered.
func added[T catalog.Definition](old, now []T) (out []T) {
	for _, c := range catalog.Changes(old, now) {
		if c.New != nil {
			out = append(out, c.New)
		}
	}
	return out
}

// Comments returns what was said about a relation, by column, about itself under no name, and about its constraints.
func (c *Snapshot) Comments(o *sql.Object) (columns, constraints map[string]string) {
	if s := c.Streams[ids.StreamID(o.Stream.GetId())]; s != nil {
		return s.Comments, s.ConstraintComments
	}
	if v := c.Views[ids.StreamID(o.ID)]; v != nil {
		return v.Comments, nil
	}
	for _, v := range c.State.PlainViews {
		if v.Id == o.ID {
			return v.Comments, nil
		}
	}
	return nil, nil
}
