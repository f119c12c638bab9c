package objstore

import (
	"cmp"
	"crypto/x509"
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
	server, ok := ParseEndpoint(endpoint)
	if !ok {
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
	b := &Bucket{Client: client, Name: u.Host, Prefix: prefix}
	b.Errors = archiveErrors{b}
	return b, nil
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
