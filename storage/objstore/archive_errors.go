package objstore

import (
	"context"
	"errors"
	"net/http"

	"github.com/minio/minio-go/v7"

	"github.com/millrace/millrace/internal/awsauth"
	"github.com/millrace/millrace/internal/fault"
)

// archiveErrors explains the errors of an archive in S3 to its operator, who supplies the keys through the environment.
type archiveErrors struct{ bucket *Bucket }

// ExplainRead implements BucketErrors.
func (a archiveErrors) ExplainRead(ctx context.Context, err error, name string) error {
	switch r := minio.ToErrorResponse(err); {
	case r.Code == minio.NoSuchKey:
		return ErrMissing
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return ErrShort
	case r.StatusCode == http.StatusForbidden:
		if absent, _ := a.bucket.Absent(ctx, name); absent { // if the listing fails too, the read's own error is reported
			return ErrMissing
		}
	}
	return a.Explain(err, name)
}

// Explain implements BucketErrors.
func (a archiveErrors) Explain(err error, name string) error {
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, ErrShort) {
		return err
	}
	r := minio.ToErrorResponse(err)
	what := a.bucket.URL(name)
	switch {
	case errors.Is(err, awsauth.ErrNoCredentials):
		return fault.Wrap(fault.Invalid, err, "%s", what)
	case r.Code == "InvalidAccessKeyId" || r.Code == "SignatureDoesNotMatch":
		return fault.Wrap(fault.Invalid, err, "%s: the server rejected the access keys; check $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY", what)
	case r.Code == "InvalidObjectState":
		return fault.Wrap(fault.Invalid, ErrCold, "%s", what)
	case r.Code == minio.NoSuchBucket:
		return fault.Wrap(fault.Invalid, err, "%s: there is no bucket %q at %s", what, a.bucket.Name, a.bucket.Client.EndpointURL())
	case r.Code == "RequestTimeTooSkewed":
		return fault.Wrap(fault.Invalid, err, "%s: this machine's clock differs too much from the server's; synchronize it", what)
	case r.Code == "ExpiredToken":
		return fault.Wrap(fault.Invalid, err, "%s: the access keys have expired; obtain new keys, and also set $AWS_SESSION_TOKEN", what)
	case r.Code == minio.AccessDenied || r.StatusCode == http.StatusForbidden:
		return fault.Wrap(fault.Invalid, err, "%s: access is denied; the keys must allow listing, reading, writing and deleting there, and an IAM role is used only with ?credentials=aws", what)
	case r.StatusCode >= 400 && r.StatusCode < 500 && r.StatusCode != http.StatusTooManyRequests && r.StatusCode != http.StatusRequestTimeout:
		return fault.Wrap(fault.Invalid, err, "%s", what)
	}
	return fault.Wrap(fault.Unavailable, err, "%s", what)
}
