// Package s3test provides buckets and restricted keys on the S3 server of package systems, and runs DuckDB, PyIceberg and Spark as independent readers.
package s3test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/millrace/millrace/test/kit/systems"
)

// Bucket is a new bucket. Its methods use the server's root keys.
type Bucket struct {
	Name                 string
	URL, Addr            string // http://host:port and host:port
	AccessKey, SecretKey string

	t      testing.TB
	client *minio.Client
}

// NewBucket creates a bucket on a server that systems.Start or systems.Shared returned for "s3".
func NewBucket(t testing.TB, server *systems.Server) *Bucket {
	t.Helper()
	b := &Bucket{Name: "b" + strings.ToLower(rand.Text()), URL: server.Get("S3_URL"), AccessKey: server.Get("S3_ACCESS_KEY"), SecretKey: server.Get("S3_SECRET_KEY"), t: t}
	b.Addr = strings.TrimPrefix(b.URL, "http://")
	var err error
	if b.client, err = minio.New(b.Addr, &minio.Options{Creds: credentials.NewStaticV4(b.AccessKey, b.SecretKey, ""), Region: "us-east-1"}); err == nil {
		err = b.client.MakeBucket(t.Context(), b.Name, minio.MakeBucketOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// KeysFor returns temporary keys whose policy allows access below one directory and nothing else, not even HeadBucket.
func (b *Bucket) KeysFor(directory string) credentials.Value {
	b.t.Helper()
	policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Action":["s3:GetObject","s3:PutObject","s3:DeleteObject"],"Resource":["arn:aws:s3:::%[1]s/%[2]s/*"]},
		{"Effect":"Allow","Action":["s3:ListBucket"],"Resource":["arn:aws:s3:::%[1]s"],"Condition":{"StringLike":{"s3:prefix":["%[2]s/*"]}}}]}`, b.Name, directory)
	role := &credentials.STSAssumeRole{STSEndpoint: b.URL, Options: credentials.STSAssumeRoleOptions{AccessKey: b.AccessKey, SecretKey: b.SecretKey, Policy: policy}}
	keys, err := role.RetrieveWithCredContext(nil)
	if err != nil {
		b.t.Fatal(err)
	}
	return keys
}

// Put writes an object.
func (b *Bucket) Put(name string, content []byte) {
	b.t.Helper()
	if _, err := b.client.PutObject(b.t.Context(), b.Name, name, bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{}); err != nil {
		b.t.Fatal(err)
	}
}

// Get reads an object.
func (b *Bucket) Get(name string) ([]byte, error) {
	o, err := b.client.GetObject(b.t.Context(), b.Name, name, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer o.Close()
	return io.ReadAll(o)
}

// List returns the names of the objects with a prefix.
func (b *Bucket) List(prefix string) []string {
	b.t.Helper()
	var names []string
	for o := range b.client.ListObjectsIter(b.t.Context(), b.Name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			b.t.Fatal(o.Err)
		}
		names = append(names, o.Key)
	}
	return names
}

// Delete deletes the objects with a prefix, one after the other.
func (b *Bucket) Delete(prefix string) {
	b.t.Helper()
	for _, name := range b.List(prefix) {
		if err := b.client.RemoveObject(context.Background(), b.Name, name, minio.RemoveObjectOptions{}); err != nil {
			b.t.Fatal(err)
		}
	}
}

// Isolation returns NAME=value settings that hide this machine's AWS configuration from a process and keep it away from real metadata and STS addresses.
func Isolation() []string {
	return []string{
		"AWS_EC2_METADATA_DISABLED=true", "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:1", "AWS_ENDPOINT_URL_STS=http://127.0.0.1:1",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=", "AWS_CONTAINER_CREDENTIALS_FULL_URI=", "AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_PROFILE=",
		"AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=", "AWS_ACCESS_KEY=", "AWS_SECRET_KEY=", "AWS_SESSION_TOKEN=", "AWS_REGION=us-east-1",
		"AWS_ENDPOINT_URL_SSO=http://127.0.0.1:1", "AWS_ENDPOINT_URL_SSO_OIDC=http://127.0.0.1:1",
		"AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null",
	}
}
