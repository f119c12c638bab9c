package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/files"
	"github.com/millrace/millrace/internal/fault"
)

type store struct {
	client    *minio.Client
	transport *http.Transport
	scheme    string // as the path has it: Hadoop's programs say s3a
	bucket    string
}

// Put sends Content-MD5, which a bucket with Object Lock requires.
func (s *store) Put(ctx context.Context, name string, content io.ReadSeeker, size int64) error {
	_, err := s.client.PutObject(ctx, s.bucket, name, content, size, minio.PutObjectOptions{SendContentMd5: true})
	return s.explain(err, name)
}

// Create leaves the decision to the server (If-None-Match).
func (s *store) Create(ctx context.Context, name string, content []byte) error {
	o := minio.PutObjectOptions{SendContentMd5: true, DisableMultipart: true}
	o.SetMatchETagExcept("*")
	_, err := s.client.PutObject(ctx, s.bucket, name, bytes.NewReader(content), int64(len(content)), o)
	if r := minio.ToErrorResponse(err); r.Code == minio.PreconditionFailed || r.StatusCode == http.StatusPreconditionFailed || r.StatusCode == http.StatusConflict {
		return files.ErrExists
	}
	return s.explain(err, name)
}

func (s *store) List(ctx context.Context, folder string, fn func(files.Entry) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // else an iteration that is left goes on
	if folder != "" {
		folder += "/"
	}
	for o := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: folder, Recursive: true}) {
		if o.Err != nil {
			return s.explain(o.Err, folder)
		}
		if strings.HasSuffix(o.Key, "/") { // a folder that a console has made
			continue
		}
		if err := fn(entryOf(o)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func entryOf(o minio.ObjectInfo) files.Entry {
	return files.Entry{Name: o.Key, Size: o.Size, Modified: o.LastModified, Version: fmt.Sprint(o.Size, " ", strings.Trim(o.ETag, `"`))}
}

func (s *store) Stat(ctx context.Context, name string) (files.Entry, error) {
	o, err := s.client.StatObject(ctx, s.bucket, name, minio.StatObjectOptions{})
	return entryOf(o), s.explainRead(ctx, err, name)
}

func (s *store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, name, minio.GetObjectOptions{})
	if err != nil {
		return nil, s.explainRead(ctx, err, name)
	}
	return &reader{s, name, body}, nil
}

func (s *store) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	var o minio.GetObjectOptions
	if err := o.SetRange(position, position+int64(len(dst))-1); err != nil {
		return err
	}
	body, _, _, err := minio.Core{Client: s.client}.GetObject(ctx, s.bucket, name, o)
	if err != nil {
		return s.explainRead(ctx, err, name)
	}
	defer body.Close()
	_, err = io.ReadFull(body, dst)
	return s.explain(err, name)
}

// explainRead is explain for a request for one object.
func (s *store) explainRead(ctx context.Context, err error, name string) error {
	r := minio.ToErrorResponse(err)
	// For a missing object, S3 answers 403 instead of 404 unless the policy allows listing the whole bucket. The listing also has the error code that the
	// response to HEAD lacks.
	if r.StatusCode == http.StatusForbidden || r.StatusCode == http.StatusBadRequest {
		first, listErr := firstKey(ctx, s.client, s.bucket, name)
		if listErr == nil && first != name {
			return files.ErrMissing
		}
		err = cmp.Or(listErr, err)
	}
	if r.Code == minio.NoSuchKey {
		return files.ErrMissing
	}
	return s.explain(err, name)
}

type reader struct {
	store *store
	name  string
	io.ReadCloser
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if err != nil && err != io.EOF { // a wrapped EOF is a broken connection
		err = r.store.explain(errors.New(err.Error()), r.name)
	}
	return n, err
}

func (s *store) Delete(ctx context.Context, name string) error {
	return s.explain(s.client.RemoveObject(ctx, s.bucket, name, minio.RemoveObjectOptions{}), name)
}

func (s *store) URL(name string) string { return s.scheme + "://" + s.bucket + "/" + name }

func (s *store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

func (s *store) explain(err error, name string) error {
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
