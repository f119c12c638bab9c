package kafka

import (
	"context"

	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A view is a topic too, as soon as a client names it: of how its rows change, by their keys.

// followView starts the log of a view's changes, if the name is that of a view.
func (s *metadataService) followView(ctx context.Context, c *client, name string) error {
	id, err := s.viewTopics.View(name)
	if id == 0 || err != nil {
		return err
	}
	if err := s.view.Policy().Check(c.is.Identity, access.Select, relation(name)); err != nil {
		return err
	}
	made, err := s.proposer.proposeOwn(ctx, &internalv1.Command{Op: &internalv1.Command_KeepChanges{KeepChanges: &internalv1.KeepChanges{View: id}}})
	if err == nil {
		s.viewTopics.AwaitRows(ctx, id, made.ObjectId)
	}
	return err
}

// viewNames returns the names of the views that have a name now, by id.
func viewNames(st *internalv1.ClusterState) map[uint64]string {
	out := map[uint64]string{}
	for _, v := range st.GetViews() {
		if v.Replaces == 0 && v.ReplacedBy == 0 {
			out[v.Id] = v.Name
		}
	}
	return out
}
