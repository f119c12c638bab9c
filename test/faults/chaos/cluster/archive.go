package cluster

import (
	"context"

	"google.golang.org/grpc"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/fakes3"
)

// StartArchive starts an S3 server and makes it the cluster's archive. Package faulty shrinks segments and the local retention, so that all but the last
// seconds of every stream are only there.
func (c *Cluster) StartArchive(ctx context.Context) (*fakes3.Server, error) {
	s3, err := fakes3.Start(c.Here())
	if err != nil {
		return nil, err
	}
	err = c.Nodes()[0].Call(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := millracev1.NewClusterClient(conn).Archive(ctx, &millracev1.ArchiveRequest{Url: s3.URL()})
		return err
	})
	if err != nil {
		s3.Close()
		return nil, err
	}
	return s3, nil
}
