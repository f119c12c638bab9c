// Package awsauth implements the AWS credential chain for the S3 client: environment variables, a web identity token, a shared profile, the container
// credentials endpoint, and the EC2 instance metadata service, in this order.
//
// The first source that is configured decides. If it fails, the error is returned, because trying the next source would silently switch to another identity.
package awsauth

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// ErrNoCredentials wraps every error of the chain.
var ErrNoCredentials = errors.New("cannot obtain AWS credentials")

const (
	// rereadEvery is how long credentials without an expiration are cached, so that rotated files are noticed.
	rereadEvery = time.Minute
	// refreshAhead is how long before their expiration credentials are refreshed, unless that is more than half of their lifetime.
	refreshAhead = 5 * time.Minute
	// retryEvery is the longest pause after a failed refresh, while the old credentials remain valid.
	retryEvery = 10 * time.Second
	// requestTimeout bounds one request for credentials.
	requestTimeout = 10 * time.Second
)

// Chain returns credentials that refresh themselves. If machineRole is false, only the environment's keys and a shared profile are used, and requests are
// anonymous without them. Nothing is read or contacted before the first request.
func Chain(machineRole bool) *credentials.Credentials {
	return credentials.New(&chain{machineRole: machineRole, now: time.Now})
}

// Region returns the region that the environment or the shared profile sets, or us-east-1.
func Region() string {
	p, _ := loadProfile(profileName()) // the chain reports an unreadable file
	return cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), p["region"], "us-east-1")
}

// chain is a credentials.Provider. credentials.Credentials serializes the calls.
type chain struct {
	machineRole bool
	now         func() time.Time
	current     credentials.Value
	refreshAt   time.Time
}

func (c *chain) IsExpired() bool { return !c.now().Before(c.refreshAt) }

func (c *chain) Retrieve() (credentials.Value, error) { return c.RetrieveWithCredContext(nil) }

func (c *chain) RetrieveWithCredContext(given *credentials.CredContext) (credentials.Value, error) {
	// The S3 client's transport and endpoint are not meant for these requests.
	cc := &credentials.CredContext{Client: newClient(http.ProxyFromEnvironment)}
	if given != nil {
		cc.Context = given.Context
	}
	v, err := c.resolve(cc)
	now := c.now()
	if left := c.current.Expiration.Sub(now); err != nil && left > 0 {
		c.refreshAt = now.Add(min(retryEvery, left/2))
		return c.current, nil
	}
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%w: %w", ErrNoCredentials, err)
	}
	c.current, c.refreshAt = v, now.Add(rereadEvery)
	if !v.Expiration.IsZero() {
		c.refreshAt = v.Expiration.Add(-min(refreshAhead, v.Expiration.Sub(now)/2))
	}
	return v, nil
}

func (c *chain) resolve(cc *credentials.CredContext) (credentials.Value, error) {
	if v, ok := fromEnvironment(); ok {
		return v, nil
	}
	named := os.Getenv("AWS_PROFILE") != ""
	if file := os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"); file != "" && c.machineRole && !named {
		return fromWebIdentity(cc, file, os.Getenv("AWS_ROLE_ARN"), os.Getenv("AWS_ROLE_SESSION_NAME"))
	}
	if v, ok, err := fromProfile(cc, profileName(), 0); ok || err != nil {
		return v, err
	}
	switch {
	case !c.machineRole:
		return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
	case containerURL() != "":
		return fromContainer(cc)
	}
	v, err := fromInstance(cc)
	if err != nil {
		err = fmt.Errorf("no keys in the environment, web identity, profile or container endpoint is configured, and %w", err)
	}
	return v, err
}

func fromEnvironment() (credentials.Value, bool) {
	v := keys(cmp.Or(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_ACCESS_KEY")), cmp.Or(os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SECRET_KEY")),
		os.Getenv("AWS_SESSION_TOKEN"))
	return v, v.AccessKeyID != "" && v.SecretAccessKey != ""
}

func keys(id, secret, token string) credentials.Value {
	return credentials.Value{AccessKeyID: id, SecretAccessKey: secret, SessionToken: token, SignerType: credentials.SignatureV4}
}
