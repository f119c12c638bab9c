package systable

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
)

// Nodes keep their own state in internal tables and streams. Their names begin with an underscore, SHOW omits them, and clients can only read them.
// A user's object with such a name is not internal.

type clusterKey struct{}

// AsCluster returns a context for the node's own statements, which may change internal tables.
func AsCluster(ctx context.Context) context.Context {
	return context.WithValue(ctx, clusterKey{}, true)
}

// IsCluster reports whether ctx comes from AsCluster.
func IsCluster(ctx context.Context) bool { return ctx.Value(clusterKey{}) != nil }

// CheckNotInternal rejects a client's change of an internal table or stream.
func CheckNotInternal(ctx context.Context, c *catalogcache.Snapshot, names ...string) error {
	if IsCluster(ctx) {
		return nil
	}
	for _, name := range names {
		if c.Internal(c.ByName[name]) && !c.IsTemporary(c.ByName[name]) {
			return fault.SQL(fault.Conflict, "42501", "%s %q is internal and read-only", c.ByName[name].Kind, name)
		}
	}
	return nil
}
