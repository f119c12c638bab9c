package backend

import (
	"context"
	"net/http"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/server/console"
)

// Enter implements console.Door.
func (b *Backend) Enter(r *http.Request) (*http.Request, error) {
	return b.Auth.AdmitRequest(r)
}

// Who implements console.Door.
func (b *Backend) Who(ctx context.Context) (access.Identity, error) {
	who, err := b.Auth.Who(ctx)
	if err == nil {
		err = b.Applied.Policy().Standing(who)
	}
	return who, err
}

// Logins implements console.Door.
func (b *Backend) Logins() console.Logins { return b.Auth }
