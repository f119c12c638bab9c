package awsauth

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// maxResponse bounds a response with credentials, in bytes.
const maxResponse = 1 << 20

// newClient returns a client that follows no redirects, which would forward tokens, and keeps no connections, because refreshes are rare.
func newClient(proxy func(*http.Request) (*url.URL, error)) *http.Client {
	return &http.Client{
		Timeout:       requestTimeout,
		Transport:     &http.Transport{Proxy: proxy, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

func call(cc *credentials.CredContext, client *http.Client, method, address string, header http.Header, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(cmp.Or(cc.Context, context.Background()), method, address, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("HTTP status %d %.300s", resp.StatusCode, strings.Join(strings.Fields(string(text)), " "))
	}
	return text, err
}

// document holds credentials as the metadata services, STS and credential processes return them.
type document struct {
	AccessKeyID     string `json:"AccessKeyId" xml:"AccessKeyId"`
	SecretAccessKey string
	Token           string
	SessionToken    string
	Expiration      time.Time
}

func (d *document) value() (credentials.Value, error) {
	if d.AccessKeyID == "" || d.SecretAccessKey == "" {
		return credentials.Value{}, errors.New("the response contains no keys")
	}
	v := keys(d.AccessKeyID, d.SecretAccessKey, cmp.Or(d.Token, d.SessionToken))
	v.Expiration = d.Expiration
	return v, nil
}

// parseJSON converts the result of call. source names the origin in errors.
func parseJSON(source string, text []byte, err error) (credentials.Value, error) {
	var d document
	var v credentials.Value
	if err == nil {
		err = json.Unmarshal(text, &d)
	}
	if err == nil {
		v, err = d.value()
	}
	if err != nil {
		return v, fmt.Errorf("%s failed: %w", source, err)
	}
	return v, nil
}

// regional returns the address of an AWS service.
func regional(service, region string) string {
	domain := "amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		domain += ".cn"
	}
	return "https://" + service + "." + region + "." + domain
}

func stsEndpoint() string {
	return cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"), regional("sts", Region()))
}

const defaultSessionName = "millrace"

// fromWebIdentity exchanges a token for a role's credentials. It reads the file each time, because Kubernetes rotates it.
func fromWebIdentity(cc *credentials.CredContext, tokenFile, role, session string) (credentials.Value, error) {
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("reading the web identity token: %w", err)
	}
	form := url.Values{
		"Action": {"AssumeRoleWithWebIdentity"}, "Version": {credentials.STSVersion}, "WebIdentityToken": {strings.TrimSpace(string(token))},
		"RoleSessionName": {cmp.Or(session, defaultSessionName)},
	}
	if role != "" {
		form.Set("RoleArn", role)
	}
	var response struct {
		Credentials document `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}
	text, err := call(cc, cc.Client, http.MethodPost, stsEndpoint(), http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, form.Encode())
	if err == nil {
		err = xml.Unmarshal(text, &response)
	}
	if err != nil {
		return credentials.Value{}, fmt.Errorf("assuming role %q with a web identity failed: %w", role, err)
	}
	return response.Credentials.value()
}

func containerURL() string {
	if path := os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"); path != "" {
		return credentials.DefaultECSRoleEndpoint + path
	}
	return os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")
}

// containerHosts are the addresses of the ECS and EKS agents.
var containerHosts = []string{"169.254.170.2", "169.254.170.23", "fd00:ec2::23", "localhost"}

// checkContainerURL prevents the authorization token and the keys from crossing a network unencrypted.
func checkContainerURL(address string) error {
	u, err := url.Parse(address)
	if err != nil {
		return err
	}
	if ip, _ := netip.ParseAddr(u.Hostname()); u.Scheme == "https" || ip.IsLoopback() || slices.Contains(containerHosts, u.Hostname()) {
		return nil
	}
	return fmt.Errorf("the container credentials endpoint %q must use https, a loopback address, or the address of the ECS or EKS agent", address)
}

func fromContainer(cc *credentials.CredContext) (credentials.Value, error) {
	address, token := containerURL(), os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN")
	if err := checkContainerURL(address); err != nil {
		return credentials.Value{}, err
	}
	if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
		content, err := os.ReadFile(file)
		if err != nil {
			return credentials.Value{}, fmt.Errorf("reading the container authorization token: %w", err)
		}
		token = strings.TrimSpace(string(content))
	}
	header := http.Header{}
	if token != "" {
		header.Set("Authorization", token)
	}
	text, err := call(cc, newClient(nil), http.MethodGet, address, header, "")
	return parseJSON("the container credentials endpoint", text, err)
}

func fromInstance(cc *credentials.CredContext) (credentials.Value, error) {
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		return credentials.Value{}, errors.New("AWS_EC2_METADATA_DISABLED disables the instance metadata service")
	}
	p, _ := loadProfile(profileName()) // fromProfile has reported an unreadable file
	endpoint := credentials.DefaultIAMRoleEndpoint
	if strings.EqualFold(cmp.Or(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"), p["ec2_metadata_service_endpoint_mode"]), "IPv6") {
		endpoint = "http://[fd00:ec2::254]"
	}
	endpoint = strings.TrimSuffix(cmp.Or(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), p["ec2_metadata_service_endpoint"], endpoint), "/")
	text, err := askInstance(cc, endpoint)
	return parseJSON("the instance metadata service", text, err)
}

func askInstance(cc *credentials.CredContext, endpoint string) ([]byte, error) {
	client, header := newClient(nil), http.Header{}
	client.Timeout = 2 * time.Second // outside EC2 nothing answers
	header.Set(credentials.TokenRequestTTLHeader, "60")
	token, err := call(cc, client, http.MethodPut, endpoint+credentials.TokenPath, header, "")
	header = http.Header{}
	if err == nil {
		header.Set(credentials.TokenRequestHeader, string(token))
	} else if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_V1_DISABLED"), "true") {
		return nil, err
	}
	// Without a token this is IMDSv1, which a container needs when the hop limit drops the response to the PUT.
	roles, err := call(cc, client, http.MethodGet, endpoint+credentials.DefaultIAMSecurityCredsPath, header, "")
	if err != nil {
		return nil, err
	}
	role, _, _ := strings.Cut(strings.TrimSpace(string(roles)), "\n")
	return call(cc, client, http.MethodGet, endpoint+credentials.DefaultIAMSecurityCredsPath+url.PathEscape(role), header, "")
}
