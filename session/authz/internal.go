package authz

import (
	"context"

	"github.com/millrace/millrace/cluster/systable"
)

// CheckNotInternal applies systable.CheckNotInternal to the current catalog.
func (pr *Principal) CheckNotInternal(ctx context.Context, names ...string) error {
	return systable.CheckNotInternal(ctx, pr.catalog.Snapshot(), names...)
}
