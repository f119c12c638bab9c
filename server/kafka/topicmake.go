package kafka

import (
	"context"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// makeTopic makes a topic that a client writes to or reads before anybody has made it, with as many partitions as the cluster.
func (s *Server) makeTopic(ctx context.Context, name string) error {
	_, err := s.proposeForClient(ctx, &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
		Def: newTopic(name, 0, nil), IfNotExists: true,
	}}})
	return err
}
