package console

import (
	"context"

	"github.com/millrace/millrace/internal/access"
)

// identifier is the part of Door that identifies the client of a request.
type identifier interface {
	Who(context.Context) (access.Identity, error)
}

// visibility is the part of Door that reports which objects the client may monitor.
type visibility interface {
	Sees(ctx context.Context, object string) bool
}

// privileges reports what the client may monitor and do.
type privileges interface {
	visibility
	Authorizer
}

// roleKey returns the key under which the console stores the client's cached values, results and uploads.
func roleKey(ctx context.Context, identity identifier) (access.Key, error) {
	who, err := identity.Who(ctx)
	return who.Key(), err
}

// userLabel returns the client's name for display. It is empty if the client has not logged in, or if authentication is off.
func userLabel(ctx context.Context, identity identifier) string {
	who, err := identity.Who(ctx)
	if err != nil || who.How == access.Unasked {
		return ""
	}
	return who.Label()
}
