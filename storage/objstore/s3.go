package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/millrace/millrace/internal/awsauth"
	"github.com/millrace/millrace/internal/fault"
)

// Open returns the archive that a URL names: a path, file:///path, or s3://BUCKET/DIRECTORY. It contacts no server.
//
// For S3, the query parameters endpoint and region override $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL and $AWS_REGION. Keys come from the environment or from
// a shared profile. With credentials=aws, the role of the pod, task or instance is also used.
//
// Errors: Invalid, with what is wrong in the URL.
func Open(text string) (Store, error) {
	scheme, rest, isURL := strings.Cut(text, "://")
	switch {
	case text == "":
		return nil, fault.New(fault.Invalid, "no archive is specified; specify a directory or s3://BUCKET/FOLDER")
	case !isURL:
		return folder{path.Clean(text)}, nil
	case scheme == "file":
		if !strings.HasPrefix(rest, "/") {
			return nil, fault.New(fault.Invalid, "%q: a file URL needs three slashes and an absolute path, such as file:///backup/prod", text)
		}
		return folder{path.Clean(rest)}, nil
	case scheme == "s3" || scheme == "s3a":
		return openBucket(text)
	}
	return nil, fault.New(fault.Invalid, "%q: an archive must be a directory, s3://BUCKET/FOLDER or hdfs://HOST:PORT/PATH; the scheme %s is not supported", cutKeys(text), scheme)
}

// cutKeys takes the part of a URL out that may have keys.
func cutKeys(text string) string {
	text, _, _ = strings.Cut(text, "?")
	if scheme, rest, ok := strings.Cut(text, "://"); ok {
		if _, host, ok := strings.Cut(rest, "@"); ok {
			return scheme + "://" + host
		}
	}
	return text
}

type bucket struct {
	client *minio.Client
	name   string
	prefix string // of the archive's names, with its slash at the end; may be empty
}

func openBucket(text string) (Store, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return nil, fault.New(fault.Invalid, "%q is not of the form s3://BUCKET/FOLDER", cutKeys(text))
	}
	if u.User != nil {
		return nil, fault.New(fault.Invalid, "%q: do not put access keys in the URL, where others may see them; set $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY", cutKeys(text))
	}
	query := u.Query()
	for name := range query {
		if name != "endpoint" && name != "region" && name != "credentials" {
			return nil, fault.New(fault.Invalid, "%q: unknown parameter %s; valid parameters are endpoint, region and credentials", cutKeys(text), name)
		}
	}
	if c := query.Get("credentials"); query.Has("credentials") && c != "aws" {
		return nil, fault.New(fault.Invalid, "%q: the only valid value of credentials is aws", cutKeys(text))
	}
	endpoint := cmp.Or(query.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com")
	if !strings.Contains(endpoint, "://") {
		endpoint = "https://" + endpoint
	}
	server, err := url.Parse(endpoint)
	if err != nil || server.Host == "" || server.Scheme != "http" && server.Scheme != "https" || strings.Trim(server.Path, "/") != "" || server.User != nil {
		return nil, fault.New(fault.Invalid, "the S3 endpoint must have the form http://host:port or https://host")
	}
	transport, err := newTransport(server.Scheme == "https")
	if err != nil {
		return nil, err
	}
	client, err := minio.New(server.Host, &minio.Options{
		Transport: transport,
		Creds:     awsauth.Chain(query.Has("credentials")),
		Secure:    server.Scheme == "https",
		Region:    cmp.Or(query.Get("region"), awsauth.Region()),
	})
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "%s", cutKeys(text))
	}
	prefix := strings.Trim(path.Clean("/"+u.Path), "/")
	if prefix != "" {
		prefix += "/"
	}
	return &bucket{client, u.Host, prefix}, nil
}

// newTransport trusts the certificates in $AWS_CA_BUNDLE in addition to the system's.
func newTransport(secure bool) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(secure)
	file := os.Getenv("AWS_CA_BUNDLE")
	if err != nil || !secure || file == "" {
		return transport, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil { // a minimal container has none
		roots = x509.NewCertPool()
	}
	if bundle, err := os.ReadFile(file); err != nil || !roots.AppendCertsFromPEM(bundle) {
		return nil, fault.New(fault.Invalid, "$AWS_CA_BUNDLE names %s, which is not a readable file of PEM certificates", file)
	}
	transport.TLSClientConfig.RootCAs = roots
	return transport, nil
}

// URL implements Store.
func (b *bucket) URL(name string) string {
	return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix+name, "/")
}

// Put implements Store.
func (b *bucket) Put(ctx context.Context, name string, content []byte) error {
	return b.put(ctx, name, content, minio.PutObjectOptions{})
}

func (b *bucket) put(ctx context.Context, name string, content []byte, o minio.PutObjectOptions) error {
	o.ContentType, o.DisableMultipart = "application/octet-stream", true
	o.SendContentMd5 = true // a bucket with Object Lock requires a checksum
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(content), int64(len(content)), o)
	return b.explain(err, name)
}

// Create implements Store. The server decides, by If-None-Match.
func (b *bucket) Create(ctx context.Context, name string, content []byte) error {
	var o minio.PutObjectOptions
	o.SetMatchETagExcept("*")
	err := b.put(ctx, name, content, o)
	r := minio.ToErrorResponse(errors.Unwrap(err))
	if err != nil && (r.Code == minio.PreconditionFailed || r.StatusCode == http.StatusPreconditionFailed || r.StatusCode == http.StatusConflict) {
		return ErrExists
	}
	return err
}

// Open implements Store.
func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, ErrMissing
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusForbidden && b.absent(ctx, name) {
		return nil, ErrMissing
	}
	return body, b.explain(err, name)
}

// ReadAt implements Store.
func (b *bucket) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	var o minio.GetObjectOptions
	if err := o.SetRange(position, position+int64(len(dst))-1); err != nil {
		return fault.Wrap(fault.Internal, err, "%s", b.URL(name))
	}
	body, info, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, o)
	switch r := minio.ToErrorResponse(err); {
	case r.Code == minio.NoSuchKey, r.StatusCode == http.StatusForbidden && b.absent(ctx, name):
		return ErrMissing
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return ErrShort
	case err != nil:
		return b.explain(err, name)
	}
	defer body.Close()
	if info.Size >= 0 && info.Size < int64(len(dst)) {
		return ErrShort
	}
	// A body that ends before its announced length is a broken connection, not a truncated file.
	_, err = io.ReadFull(body, dst)
	return b.explain(err, name)
}

// absent reports whether a listing shows that a file does not exist. S3 answers 403 instead of 404 unless the policy allows listing the whole bucket.
func (b *bucket) absent(ctx context.Context, name string) bool {
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + name, MaxKeys: 1}) {
		return o.Err == nil && o.Key != b.prefix+name
	}
	return ctx.Err() == nil
}

// List implements Store.
func (b *bucket) List(ctx context.Context, folder string, fn func(Entry) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // else an iteration that is left goes on
	if folder != "" {
		folder += "/"
	}
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + folder, Recursive: true}) {
		if o.Err != nil {
			return b.explain(o.Err, folder)
		}
		if strings.HasSuffix(o.Key, "/") { // a folder that a console has made
			continue
		}
		if err := fn(Entry{Name: strings.TrimPrefix(o.Key, b.prefix), Size: o.Size, Modified: o.LastModified}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Delete implements Store.
func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.explain(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}), name)
}

// explain says what an error means, and whether it may pass.
func (b *bucket) explain(err error, name string) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	r := minio.ToErrorResponse(err)
	what := b.URL(name)
	switch {
	case errors.Is(err, awsauth.ErrNoCredentials):
		return fault.Wrap(fault.Invalid, err, "%s", what)
	case r.Code == "InvalidAccessKeyId" || r.Code == "SignatureDoesNotMatch":
		return fault.Wrap(fault.Invalid, err, "%s: the server rejected the access keys; check $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY", what)
	case r.Code == "InvalidObjectState":
		return fault.Wrap(fault.Invalid, ErrCold, "%s", what)
	case r.Code == minio.NoSuchBucket:
		return fault.Wrap(fault.Invalid, err, "%s: there is no bucket %q at %s", what, b.name, b.client.EndpointURL())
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
