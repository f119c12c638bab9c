package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/minio/minio-go/v7"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// store is a whole bucket as a files.Store. It is also the bucket's objstore.BucketErrors, which refer to the connector's options.
type store struct {
	objstore.Bucket
	transport *http.Transport
	scheme    string // as in the option path, because Hadoop's programs use s3a
}

func newStore(o connect.Options, scheme, bucket string) (*store, error) {
	c, transport, err := newClient(o)
	if err != nil {
		return nil, err
	}
	s := &store{transport: transport, scheme: scheme}
	s.Bucket = objstore.Bucket{Client: c, Name: bucket, Errors: s}
	return s, nil
}

// Open also explains the errors that occur while the file is read.
func (s *store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	body, err := s.Bucket.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return &reader{s, name, body}, nil
}

// ExplainRead implements objstore.BucketErrors.
func (s *store) ExplainRead(ctx context.Context, err error, name string) error {
	r := minio.ToErrorResponse(err)
	if r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusBadRequest {
		absent, listErr := s.Absent(ctx, name)
		if absent {
			return objstore.ErrMissing
		}
		err = cmp.Or(listErr, err) // the listing has the error code that the response to HEAD lacks
	}
	if r.Code == minio.NoSuchKey {
		return objstore.ErrMissing
	}
	return s.Explain(err, name)
}

type reader struct {
	store *store
	name  string
	io.ReadCloser
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if err != nil && err != io.EOF { // a wrapped EOF is a broken connection
		err = r.store.Explain(errors.New(err.Error()), r.name)
	}
	return n, err
}

func (s *store) URL(name string) string { return s.scheme + "://" + s.Name + "/" + name }

func (s *store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

// Explain implements objstore.BucketErrors.
func (s *store) Explain(err error, name string) error {
	if errors.Is(err, objstore.ErrShort) { // an outage, because another program may just have replaced the file
		err = io.ErrUnexpectedEOF
	}
	// The keys were valid when the store was opened. An outage makes the node reopen it at once, with the current values of its secrets.
	if rejectsKeys(err) {
		return connect.Outage(err, "%s: the server no longer accepts the keys", s.URL(name))
	}
	return explain(err, "%s", s.URL(name))
}

func rejectsKeys(err error) bool {
	return slices.Contains([]string{"InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired"},
		minio.ToErrorResponse(err).Code)
}

// explain classifies an error. The user must fix what the server refuses with a reason; everything else is an outage.
func explain(err error, format string, args ...any) error {
	what := fmt.Sprintf(format, args...)
	r := minio.ToErrorResponse(err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return err
	case rejectsKeys(err):
		return &connect.OptionError{Option: "access_key", Message: "the server rejected the access keys: " + r.Message}
	case r.Code == "InvalidObjectState":
		return fault.Wrap(fault.Invalid, err, "%s is archived; restore it from its storage class, or move it out of the directory", what)
	case r.Code == "RequestTimeTooSkewed":
		return fault.Wrap(fault.Invalid, err, "%s: synchronize this machine's clock", what)
	case r.Code == minio.AccessDenied || r.StatusCode == http.StatusForbidden:
		return fault.SQL(fault.Invalid, "42501", "%s: access is denied (403); a source needs s3:ListBucket and s3:GetObject for its prefix, and a sink also s3:PutObject and s3:DeleteObject", what)
	case r.StatusCode == http.StatusMovedPermanently || r.Code == "AuthorizationHeaderMalformed":
		return fault.Wrap(fault.Invalid, err, "%s: set the option region to the bucket's region", what)
	case r.StatusCode >= 400 && r.StatusCode < 500 && !slices.Contains([]int{http.StatusTooManyRequests, http.StatusRequestTimeout, http.StatusConflict}, r.StatusCode) &&
		r.Code != "RequestTimeout" && r.Code != "IncompleteBody":
		return fault.Wrap(fault.Invalid, err, "%s", what)
	}
	return connect.Outage(err, "%s", what)
}
