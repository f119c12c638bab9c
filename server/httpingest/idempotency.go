package httpingest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"

	"github.com/millrace/millrace/internal/access"
)

// digestKey is the context key for the digest of a request that has an Idempotency-Key.
type digestKey struct{}

// withDigest notes what identifies a request and its repetitions. The digest includes the client, so that nobody can suppress another's records,
// and the content, so that a sender which reuses its keys loses none.
func withDigest(r *http.Request, body []byte) *http.Request {
	key := r.Header.Get("Idempotency-Key")
	if key == "" {
		return r
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %q %v", key, access.From(r.Context()).Label(), r.URL.RawQuery, optionsOf(r).ignoreUnknown)
	h.Write(body)
	return r.WithContext(context.WithValue(r.Context(), digestKey{}, h.Sum(nil)[:16]))
}

// idempotencyKey returns the key for Backend.AppendOnce, or "". A stream that is created again has another ID, and so accepts the same requests.
func idempotencyKey(ctx context.Context, stream uint64) string {
	if digest := ctx.Value(digestKey{}); digest != nil {
		return fmt.Sprintf("%d:%x", stream, digest)
	}
	return ""
}
