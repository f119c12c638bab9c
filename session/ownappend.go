package session

import (
	"context"

	"github.com/millrace/millrace/cluster/systable"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// OwnAppend appends records as the node itself, which may change internal tables.
func (n *Server) OwnAppend(ctx context.Context, table string, records []*millracev1.Record) error {
	return Own(n).AppendRecords(systable.AsCluster(ctx), table, records)
}
