package console

import (
	"context"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// clusterStatus caches the description of the cluster and the metrics of its relations, which many pages show. Each cache has its own lock.
type clusterStatus struct {
	backend interface {
		Describe(context.Context, *millracev1.DescribeRequest) (*millracev1.DescribeResponse, error)
		Figures(context.Context) (*Figures, error)
	}
	description *roleCache[*millracev1.DescribeResponse]
	relations   *roleCache[*Figures]
}

// describe returns the cluster's nodes, partitions and moves.
func (c *clusterStatus) describe(ctx context.Context) (*millracev1.DescribeResponse, error) {
	return c.description.get(ctx, func(ctx context.Context) (*millracev1.DescribeResponse, error) {
		return c.backend.Describe(ctx, &millracev1.DescribeRequest{})
	})
}

// figures returns the metrics of the streams, tables and views that the role may see.
func (c *clusterStatus) figures(ctx context.Context) (*Figures, error) {
	return c.relations.get(ctx, c.backend.Figures)
}

// invalidate discards the cached metrics after a form has changed a relation.
func (c *clusterStatus) invalidate() { c.relations.invalidate() }
