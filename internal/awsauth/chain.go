// Package awsauth provides the AWS credential chain for the S3 client: environment variables, a web identity token, a shared profile, the container
// credentials endpoint, and the EC2 instance metadata service, in this order.
//
// The first source that is configured decides. If it fails, the error is returned, because trying the next source would silently switch to another identity.
//
// The AWS SDK reads the profiles and talks to all sources. It adds 83,000 lines and 17 CPU seconds to the first build, which is just below 3 %, so
// import no further service of it. This package selects the source, and decides when to refresh: the SDK's cache fails as soon as a refresh does,
// although the old credentials are still valid. The providers of minio-go are no alternative, because their chain skips a source that fails, and
// their profiles support no role_arn.
package awsauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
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
	// The chain reports the errors of both calls.
	env, _ := config.NewEnvConfig()
	profile, _ := loadProfile(context.Background(), env)
	return cmp.Or(env.Region, profile.Region, defaultRegion)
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
	ctx := context.Background()
	if given != nil && given.Context != nil { // the S3 client's transport and endpoint are not meant for these requests
		ctx = given.Context
	}
	keys, instance, err := retrieve(ctx, c.machineRole)
	v := toValue(keys)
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

func toValue(keys aws.Credentials) credentials.Value {
	if !keys.HasKeys() {
		return credentials.Value{SignerType: credentials.SignatureAnonymous}
	}
	v := credentials.Value{AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken, SignerType: credentials.SignatureV4}
	if keys.CanExpire {
		v.Expiration = keys.Expires
	}
	return v
}
