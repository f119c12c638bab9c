package objstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/millrace/millrace/internal/fault"
)

// Bucket is a Store in S3, or in a server with its protocol. Its creator configures the client, with the credentials and the number of retries.
type Bucket struct {
	Client *minio.Client
	Name   string
	Prefix string // of all keys; empty, or ends with a slash
	Errors BucketErrors
}

// BucketErrors decides which errors of a Bucket are temporary, and what remedy the others suggest. That depends on where the bucket's settings come
// from: an archive has a URL and the environment, and a connector has options and secrets.
type BucketErrors interface {
	// Explain returns the error for a failed request or transfer, and nil for nil. err is ErrShort if the server has sent only a part of a range.
	Explain(err error, name string) error
	// ExplainRead is Explain for a request that reads one file. It returns ErrMissing if the file does not exist.
	ExplainRead(ctx context.Context, err error, name string) error
}

// ParseEndpoint parses the address of a server: http://HOST, https://HOST or HOST, each with an optional port. The default is HTTPS.
func ParseEndpoint(text string) (server *url.URL, ok bool) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	return u, err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https") && strings.Trim(u.Path, "/") == "" && u.User == nil
}

// URL implements Store.
func (b *Bucket) URL(name string) string {
	return strings.TrimSuffix("s3://"+b.Name+"/"+b.Prefix+name, "/")
}

// Put implements Store, with one request.
func (b *Bucket) Put(ctx context.Context, name string, content []byte) error {
	return b.Errors.Explain(b.put(ctx, name, bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{DisableMultipart: true}), name)
}

// Upload is Put for content that need not fit into memory. It sends a large file in parts.
func (b *Bucket) Upload(ctx context.Context, name string, content io.ReadSeeker, size int64) error {
	return b.Errors.Explain(b.put(ctx, name, content, size, minio.PutObjectOptions{}), name)
}

// Create implements Store. The server decides, by If-None-Match.
func (b *Bucket) Create(ctx context.Context, name string, content []byte) error {
	o := minio.PutObjectOptions{DisableMultipart: true}
	o.SetMatchETagExcept("*")
	err := b.put(ctx, name, bytes.NewReader(content), int64(len(content)), o)
	// The status 409 means that another conditional write of the key is in progress.
	if r := minio.ToErrorResponse(err); r.Code == minio.PreconditionFailed || r.StatusCode == http.StatusPreconditionFailed || r.StatusCode == http.StatusConflict {
		return ErrExists
	}
	return b.Errors.Explain(err, name)
}

func (b *Bucket) put(ctx context.Context, name string, content io.Reader, size int64, o minio.PutObjectOptions) error {
	o.SendContentMd5 = true // a bucket with Object Lock requires a checksum
	_, err := b.Client.PutObject(ctx, b.Name, b.Prefix+name, content, size, o)
	return err
}

// Stat describes a file, or returns ErrMissing.
func (b *Bucket) Stat(ctx context.Context, name string) (Entry, error) {
	o, err := b.Client.StatObject(ctx, b.Name, b.Prefix+name, minio.StatObjectOptions{})
	return b.entryOf(o), b.Errors.ExplainRead(ctx, err, name)
}

// entryOf must keep the format of Version, because sources store its hash in their positions.
func (b *Bucket) entryOf(o minio.ObjectInfo) Entry {
	return Entry{Name: strings.TrimPrefix(o.Key, b.Prefix), Size: o.Size, Modified: o.LastModified, Version: fmt.Sprint(o.Size, " ", strings.Trim(o.ETag, `"`))}
}

// Open implements Store.
func (b *Bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: b.Client}.GetObject(ctx, b.Name, b.Prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, b.Errors.ExplainRead(ctx, err, name)
	}
	return body, nil
}

// ReadAt implements Store.
func (b *Bucket) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	var o minio.GetObjectOptions
	if err := o.SetRange(position, position+int64(len(dst))-1); err != nil {
		return fault.Wrap(fault.Internal, err, "%s", b.URL(name))
	}
	body, info, _, err := minio.Core{Client: b.Client}.GetObject(ctx, b.Name, b.Prefix+name, o)
	if err != nil {
		return b.Errors.ExplainRead(ctx, err, name)
	}
	defer body.Close()
	if info.Size >= 0 && info.Size < int64(len(dst)) {
		return b.Errors.Explain(ErrShort, name)
	}
	// A body that ends before its announced length is a broken connection, not a truncated file.
	_, err = io.ReadFull(body, dst)
	return b.Errors.Explain(err, name)
}

// Absent reports whether a listing shows that a file does not exist. For a missing file, S3 answers 403 instead of 404 unless the policy allows
// listing the whole bucket. The error is the client's own.
func (b *Bucket) Absent(ctx context.Context, name string) (bool, error) {
	for o := range b.Client.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: b.Prefix + name, MaxKeys: 1}) {
		return o.Err == nil && o.Key != b.Prefix+name, o.Err
	}
	err := ctx.Err()
	return err == nil, err
}

// List implements Store.
func (b *Bucket) List(ctx context.Context, directory string, fn func(Entry) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // otherwise the listing would continue after an early return
	if directory != "" {
		directory += "/"
	}
	for o := range b.Client.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: b.Prefix + directory, Recursive: true}) {
		if o.Err != nil {
			return b.Errors.Explain(o.Err, directory)
		}
		if strings.HasSuffix(o.Key, "/") { // the marker with which a web console creates a directory
			continue
		}
		if err := fn(b.entryOf(o)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Delete implements Store.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.Errors.Explain(b.Client.RemoveObject(ctx, b.Name, b.Prefix+name, minio.RemoveObjectOptions{}), name)
}
