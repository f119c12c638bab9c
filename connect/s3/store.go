package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/files"
	"github.com/millrace/millrace/internal/fault"
)

type store struct {
	client *minio.Client
	scheme string // as the path has it: Hadoop's programs say s3a
	bucket string
}

func (s *store) Put(ctx context.Context, name string, content io.ReadSeeker, size int64) error {
	_, err := s.client.PutObject(ctx, s.bucket, name, content, size, minio.PutObjectOptions{})
	return s.explain(err, name)
}

// Create leaves the decision to the server (If-None-Match).
func (s *store) Create(ctx context.Context, name string, content []byte) error {
	var o minio.PutObjectOptions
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
		if o.Key[len(o.Key)-1] == '/' { // a folder that a console has made
			continue
		}
		if err := fn(files.Entry{Name: o.Key, Size: o.Size, Modified: o.LastModified}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (s *store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	o, err := s.client.GetObject(ctx, s.bucket, name, minio.GetObjectOptions{})
	if err == nil {
		_, err = o.Stat() // only here is the server asked
	}
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, files.ErrMissing
	}
	if err != nil {
		return nil, s.explain(err, name)
	}
	return &reader{s, name, o}, nil
}

type reader struct {
	store *store
	name  string
	*minio.Object
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.Object.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = r.store.explain(err, r.name)
	}
	return n, err
}

func (s *store) Delete(ctx context.Context, name string) error {
	return s.explain(s.client.RemoveObject(ctx, s.bucket, name, minio.RemoveObjectOptions{}), name)
}

func (s *store) URL(name string) string { return s.scheme + "://" + s.bucket + "/" + name }

func (s *store) Close() error { return nil }

func (s *store) explain(err error, name string) error { return explain(err, "%s", s.URL(name)) }

// explain says what an error means: what the server answered with a reason is the user's to mend, all else passes.
func explain(err error, format string, args ...any) error {
	what := fmt.Sprintf(format, args...)
	r := minio.ToErrorResponse(err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return err
	case r.Code == "InvalidAccessKeyId" || r.Code == "SignatureDoesNotMatch":
		return &connect.OptionError{Option: "access_key", Message: "the server refuses the keys: " + r.Message}
	case r.Code == minio.AccessDenied || r.StatusCode == http.StatusForbidden:
		return fault.SQL(fault.Invalid, "42501", "%s: refused (403): access_key or secret_key is wrong, they may not do that, or this machine's clock is off", what)
	case r.StatusCode >= 400 && r.StatusCode < 500 && r.StatusCode != http.StatusTooManyRequests && r.StatusCode != http.StatusRequestTimeout:
		return fault.Wrap(fault.Invalid, err, "%s", what)
	}
	return connect.Outage(err, "%s", what)
}
