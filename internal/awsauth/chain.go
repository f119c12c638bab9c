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
	// extension is the pause between refreshes of expired instance credentials. AWS keeps accepting those during an outage of its credential service.
	extension = 5 * time.Minute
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
	ofInstance  bool // current is from the instance metadata service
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
	v, configured, err := c.configured(cc)
	instance := !configured && err == nil
	if instance {
		if v, err = fromInstance(cc); err != nil {
			err = fmt.Errorf("no keys in the environment, web identity, profile or container endpoint is configured, and %w", err)
		}
	}
	if err == nil {
		c.current, c.ofInstance = v, instance
	}
	now := c.now()
	switch left := c.current.Expiration.Sub(now); {
	case err == nil && v.Expiration.IsZero():
		c.refreshAt = now.Add(rereadEvery)
	case err == nil && left > 0:
		c.refreshAt = v.Expiration.Add(-min(refreshAhead, left/2))
	case left > 0:
		c.refreshAt = now.Add(min(retryEvery, left/2))
	case instance && c.ofInstance:
		c.refreshAt = now.Add(extension)
	case err == nil: // this machine's clock may be ahead, so the server decides
		c.refreshAt = now.Add(retryEvery)
	default:
		return credentials.Value{}, fmt.Errorf("%w: %w", ErrNoCredentials, err)
	}
	return c.current, nil
}

// configured returns the credentials of the first source that is configured. ok is false if only the instance's role remains.
func (c *chain) configured(cc *credentials.CredContext) (v credentials.Value, ok bool, err error) {
	if v, ok := fromEnvironment(); ok {
		return v, true, nil
	}
	// A named profile precedes the web identity, but only if it configures credentials.
	tokenFile := os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE")
	if tokenFile == "" || !c.machineRole || os.Getenv("AWS_PROFILE") != "" {
		if v, ok, err = fromProfile(cc, profileName(), 0); ok || err != nil {
			return v, true, err
		}
	}
	switch {
	case !c.machineRole:
		v = credentials.Value{SignerType: credentials.SignatureAnonymous}
	case tokenFile != "":
		v, err = fromWebIdentity(cc, tokenFile, os.Getenv("AWS_ROLE_ARN"), os.Getenv("AWS_ROLE_SESSION_NAME"))
	case containerURL() != "":
		v, err = fromContainer(cc)
	default:
		return v, false, nil
	}
	return v, true, err
}

func fromEnvironment() (credentials.Value, bool) {
	v := keys(cmp.Or(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_ACCESS_KEY")), cmp.Or(os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SECRET_KEY")),
		os.Getenv("AWS_SESSION_TOKEN"))
	return v, v.AccessKeyID != "" && v.SecretAccessKey != ""
}

func keys(id, secret, token string) credentials.Value {
	return credentials.Value{AccessKeyID: id, SecretAccessKey: secret, SessionToken: token, SignerType: credentials.SignatureV4}
}
