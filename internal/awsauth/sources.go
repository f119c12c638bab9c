package awsauth

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
)

const (
	defaultRegion      = "us-east-1"
	defaultSessionName = "millrace"
)

// retrieve returns the credentials of the first source that is configured, which are empty for anonymous requests. instance reports that this source
// is the instance metadata service, also after an error. It reads the environment and all files again.
func retrieve(ctx context.Context, machineRole bool) (keys aws.Credentials, instance bool, err error) {
	env, err := config.NewEnvConfig()
	if err != nil || env.Credentials.HasKeys() {
		return env.Credentials, false, err
	}
	profile, err := loadProfile(ctx, env)
	if err != nil {
		return keys, false, err
	}
	webIdentity := machineRole && env.WebIdentityTokenFilePath != ""
	var provider aws.CredentialsProvider
	switch {
	case hasCredentials(profile) && (!webIdentity || env.SharedConfigProfile != ""):
		// The SDK prefers a profile to a web identity only if the caller selects that profile.
		provider, err = defaultProvider(ctx, config.WithSharedConfigProfile(profile.Profile))
	case webIdentity:
		provider, err = webIdentityProvider(ctx, env)
	case machineRole:
		provider, err = defaultProvider(ctx)
	default:
		return keys, false, nil
	}
	if err != nil {
		return keys, false, err
	}
	keys, err = provider.Retrieve(ctx)
	instance = aws.IsCredentialsProvider(provider, (*ec2rolecreds.Provider)(nil))
	var response interface{ HTTPStatusCode() int }
	switch {
	case errors.As(err, &response) && aws.IsCredentialsProvider(provider, (*endpointcreds.Provider)(nil)): // the SDK's message omits the status
		err = fmt.Errorf("the container credentials endpoint failed with HTTP status %d: %w", response.HTTPStatusCode(), err)
	case err != nil && instance:
		err = fmt.Errorf("no keys in the environment, web identity, profile or container endpoint is configured, and the instance metadata service failed: %w", err)
	case err != nil && aws.IsCredentialsProvider(provider, (*ssocreds.Provider)(nil)):
		err = fmt.Errorf("%w; run aws sso login", err)
	}
	return keys, instance, err
}

// loadProfile returns the selected profile. Only the default profile may be missing.
func loadProfile(ctx context.Context, env config.EnvConfig) (config.SharedConfig, error) {
	// The SDK skips a file that it cannot read, and would then use the machine's identity. That is acceptable only for the default files, because
	// a service account often cannot enter the home directory that it inherited.
	for _, file := range []string{env.SharedConfigFile, env.SharedCredentialsFile} {
		if _, err := os.ReadFile(file); file != "" && err != nil && !errors.Is(err, fs.ErrNotExist) {
			return config.SharedConfig{}, err
		}
	}
	name := cmp.Or(env.SharedConfigProfile, config.DefaultSharedConfigProfile)
	profile, err := config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = []string{configFile(env)}, []string{credentialsFile(env)}
	})
	if missing, ok := errors.AsType[config.SharedConfigProfileNotExistError](err); ok && missing.Profile == name {
		if name == config.DefaultSharedConfigProfile {
			return config.SharedConfig{}, nil
		}
		return profile, fmt.Errorf("profile %q does not exist", name)
	}
	if err == nil && profile.RoleARN != "" && profile.Source == nil && profile.CredentialSource == "" && profile.WebIdentityTokenFile == "" && !profile.Credentials.HasKeys() {
		// The SDK would assume the role with the machine's identity.
		err = fmt.Errorf("role_arn in profile %q requires a source_profile or credential_source", name)
	}
	return profile, err
}

// configFile and credentialsFile use the current home directory, unlike the SDK's defaults.
func configFile(env config.EnvConfig) string {
	return cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename())
}

func credentialsFile(env config.EnvConfig) string {
	return cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename())
}

func hasCredentials(p config.SharedConfig) bool {
	return p.Credentials.HasKeys() || cmp.Or(p.RoleARN, p.WebIdentityTokenFile, p.SSOSessionName, p.SSOStartURL, p.SSOAccountID, p.LoginSession, p.CredentialProcess) != ""
}

func loadConfig(ctx context.Context, options ...func(*config.LoadOptions) error) (aws.Config, error) {
	env, err := config.NewEnvConfig()
	if err != nil {
		return aws.Config{}, err
	}
	return config.LoadDefaultConfig(ctx, append(options,
		config.WithSharedConfigFiles([]string{configFile(env)}),
		config.WithSharedCredentialsFiles([]string{credentialsFile(env)}),
		config.WithDefaultRegion(defaultRegion),
		config.WithHTTPClient(newClient()),
		config.WithLogger(logging.Nop{}),
		// The chain retries and refreshes, so it needs prompt errors and the true expiration.
		config.WithRetryer(func() aws.Retryer { return aws.NopRetryer{} }),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) { o.RoleSessionName = cmp.Or(o.RoleSessionName, defaultSessionName) }),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, defaultSessionName)
		}),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) {
			if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
				o.AuthorizationTokenProvider = tokenFile(file)
			}
		}),
	)...)
}

func defaultProvider(ctx context.Context, options ...func(*config.LoadOptions) error) (aws.CredentialsProvider, error) {
	cfg, err := loadConfig(ctx, options...)
	return cfg.Credentials, err
}

// webIdentityProvider accepts an empty role, unlike the SDK's chain, because some S3 servers derive the privileges from the token.
func webIdentityProvider(ctx context.Context, env config.EnvConfig) (aws.CredentialsProvider, error) {
	cfg, err := loadConfig(ctx, config.WithCredentialsProvider(aws.AnonymousCredentials{}))
	if err != nil {
		return nil, err
	}
	return stscreds.NewWebIdentityRoleProvider(sts.NewFromConfig(cfg), env.RoleARN, tokenFile(env.WebIdentityTokenFilePath), func(o *stscreds.WebIdentityRoleOptions) {
		o.RoleSessionName = cmp.Or(env.RoleSessionName, defaultSessionName)
	}), nil
}

// tokenFile is the path of a file with a token. The SDK's own readers keep a trailing newline, which makes the token invalid.
type tokenFile string

func (f tokenFile) GetIdentityToken() ([]byte, error) {
	token, err := os.ReadFile(string(f))
	return bytes.TrimSpace(token), err
}

func (f tokenFile) GetToken() (string, error) {
	token, err := f.GetIdentityToken()
	return string(token), err
}

// newClient returns a client that keeps no connections, because refreshes are rare.
func newClient() *awshttp.BuildableClient {
	return awshttp.NewBuildableClient().WithTimeout(requestTimeout).WithTransportOptions(func(t *http.Transport) {
		t.DisableKeepAlives = true
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			if isMetadataHost(r.URL.Hostname()) {
				return nil, nil
			}
			return http.ProxyFromEnvironment(r)
		}
		// The SDK adds $AWS_CA_BUNDLE to this pool, and would otherwise trust only the bundle.
		roots, _ := x509.SystemCertPool() // nil selects the SDK's default
		t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	})
}

// isMetadataHost reports whether a host is a metadata service or a container agent. Through a proxy, a request would obtain the proxy's identity.
func isMetadataHost(host string) bool {
	ip, _ := netip.ParseAddr(host) // a name is neither
	return ip.IsLinkLocalUnicast() || netip.MustParsePrefix("fd00:ec2::/32").Contains(ip)
}
