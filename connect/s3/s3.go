// Package s3 keeps files in S3 and in what speaks its protocol: Ceph, MinIO, Cloudflare R2, Google's and others.
package s3

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/files"
	"github.com/millrace/millrace/internal/awsauth"
	"github.com/millrace/millrace/internal/silence"
	"github.com/millrace/millrace/storage/objstore"
)

// Connector returns that of S3.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type:    "s3",
		Aliases: []string{"minio", "s3a"},
		Example: "url = 'https://s3.eu-central-1.amazonaws.com', region = 'eu-central-1', bucket = 'lake', access_key = 'AKIA...', secret_key = SECRET lake_key",
		Connection: append([]connect.Option{
			{Name: "url", Aliases: []string{"endpoint", "s3.endpoint", "s3.endpoint_url"}, Default: "https://s3.amazonaws.com", Help: "the server, such as http://minio:9000"},
			{Name: "region", Aliases: []string{"s3.region", "s3.region_name"}, Help: "the bucket's region; the default is us-east-1, or the node's with credentials = 'aws'"},
			{Name: "credentials", Choices: []string{"keys", "aws"}, Default: "keys", Help: "aws uses the node's own identity, found by the AWS credential chain"},
			{Name: "bucket", Aliases: []string{"s3.bucket", "s3.bucket_name"}, Help: "the bucket; otherwise path must begin with it: 's3://bucket/prefix'"},
			{Name: "access_key", Aliases: []string{"user", "s3.access.key", "s3.credentials.access", "access_key_id"}, Help: "the access key ID; without it, requests are unsigned, which public buckets allow"},
			{Name: "secret_key", Aliases: []string{"password", "s3.secret.key", "s3.credentials.secret", "secret_access_key"}, Secret: true, Help: "the secret access key"},
			{Name: "session_token", Secret: true, Unused: connect.UnusedWithout("access_key"), Help: "the session token of temporary credentials"},
			{Name: "address_style", Choices: []string{"auto", "path", "host"}, Default: "auto", Help: "whether the bucket name goes in the host name or the path; auto uses host for Amazon S3 and path elsewhere"},
		}, files.CatalogOptions...),
		Source: files.SourceOptions,
		Sink:   files.SinkOptions,
		Check:  check,
		OpenSource: func(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
			return files.OpenSource(ctx, spec, open)
		},
		OpenSink: func(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
			return files.OpenSink(ctx, spec, open)
		},
	}
}

func newClient(o connect.Options) (*minio.Client, *http.Transport, error) {
	u, ok := objstore.ParseEndpoint(o.Text("url"))
	if !ok {
		return nil, nil, &connect.OptionError{Option: "url", Message: "url must have the form http://host:port or https://host", Hint: "name a bucket in bucket or path, and keys in access_key and secret_key"}
	}
	creds, region, err := credentialsOf(o)
	if err != nil {
		return nil, nil, err
	}
	transport, err := minio.DefaultTransport(u.Scheme == "https")
	if err != nil {
		return nil, nil, err
	}
	if roots, err := files.TrustedRoots(o); err != nil {
		return nil, nil, err
	} else if roots != nil && transport.TLSClientConfig != nil {
		transport.TLSClientConfig.RootCAs = roots
	}
	dialer := silence.Dialer(connect.Silence)
	dialer.Timeout = 10 * time.Second
	transport.DialContext = dialer.DialContext
	c, err := minio.New(u.Host, &minio.Options{
		Transport:    progressTransport{transport},
		Creds:        creds,
		Secure:       u.Scheme == "https",
		Region:       region,
		BucketLookup: map[string]minio.BucketLookupType{"path": minio.BucketLookupPath, "host": minio.BucketLookupDNS}[o.Text("address_style")],
		MaxRetries:   3, // the node retries after that, and shows that it does
	})
	if err != nil {
		return nil, nil, &connect.OptionError{Option: "url", Message: err.Error()}
	}
	return c, transport, nil
}

// credentialsOf returns the credentials and the region. The node's own identity is used only on request, and only superusers can set connection options.
func credentialsOf(o connect.Options) (*credentials.Credentials, string, error) {
	switch aws := o.Text("credentials") == "aws"; {
	case aws && (o.Has("access_key") || o.Has("secret_key") || o.Has("session_token")):
		return nil, "", &connect.OptionError{Option: "credentials", Message: "credentials = 'aws' cannot be combined with access_key, secret_key or session_token"}
	case aws:
		return awsauth.Chain(true), cmp.Or(o.Text("region"), awsauth.Region()), nil
	case o.Has("access_key") != o.Has("secret_key"):
		return nil, "", &connect.OptionError{Option: "access_key", Message: "access_key and secret_key must be set together", Hint: "write access_key = '...', secret_key = SECRET name"}
	}
	return credentials.NewStaticV4(o.Text("access_key"), o.Text("secret_key"), o.Text("session_token")), cmp.Or(o.Text("region"), "us-east-1"), nil
}

// check verifies the credentials, the bucket if the connection names one, and the catalog.
func check(ctx context.Context, o connect.Options) error {
	c, transport, err := newClient(o)
	if err != nil {
		return err
	}
	defer transport.CloseIdleConnections()
	if bucket := o.Text("bucket"); bucket != "" {
		err = checkBucket(ctx, c, "bucket", bucket, "")
	} else if o.Has("access_key") || o.Text("credentials") == "aws" {
		if _, err = c.ListBuckets(ctx); minio.ToErrorResponse(err).Code == minio.AccessDenied { // the keys are valid
			err = nil
		}
		err = explain(err, "%s", o.Text("url"))
	}
	if err != nil {
		return err
	}
	return files.CheckCatalog(ctx, o)
}

// checkBucket fails if the server rejects the keys or has no such bucket. It lists instead of calling HeadBucket, which a policy for a prefix denies and
// whose response has no error code. A denied listing passes, because the policy may allow another prefix.
func checkBucket(ctx context.Context, c *minio.Client, option, bucket, prefix string) error {
	_, err := (&objstore.Bucket{Client: c, Name: bucket}).Absent(ctx, prefix)
	switch minio.ToErrorResponse(err).Code {
	case minio.AccessDenied:
		return nil
	case minio.NoSuchBucket:
		// Some servers give this answer to unknown keys too.
		if _, err := c.ListBuckets(ctx); rejectsKeys(err) {
			return explain(err, "bucket %q", bucket)
		}
		return &connect.OptionError{Option: option, Message: fmt.Sprintf("there is no bucket %q at %s", bucket, c.EndpointURL())}
	}
	return explain(err, "bucket %q", bucket)
}

// open implements files.Opener.
func open(ctx context.Context, o connect.Options, location string) (files.Store, string, error) {
	scheme, bucket, option := "s3", o.Text("bucket"), "bucket"
	if before, rest, ok := strings.Cut(location, "://"); ok {
		name, folder, _ := strings.Cut(rest, "/")
		if bucket != "" && bucket != name {
			return nil, "", &connect.OptionError{Option: "path", Message: fmt.Sprintf("%s is not in the connection's bucket %q", location, bucket)}
		}
		scheme, bucket, location, option = before, name, folder, "path"
	}
	if bucket == "" {
		return nil, "", &connect.OptionError{Option: "path", Message: "no bucket is specified", Hint: "write path = 's3://bucket/prefix', or bucket = '...' in the connection"}
	}
	// On a server that resolves "..", such a path would leave the connection's bucket.
	folder := strings.Trim(location, "/")
	if slices.Contains(strings.Split(folder, "/"), "..") {
		return nil, "", &connect.OptionError{Option: "path", Message: `path must not contain ".."`}
	}
	s, err := newStore(o, scheme, bucket)
	if err != nil {
		return nil, "", err
	}
	if err := checkBucket(ctx, s.Client, option, bucket, strings.TrimPrefix(folder+"/", "/")); err != nil {
		s.transport.CloseIdleConnections()
		return nil, "", err
	}
	return s, folder, nil
}
