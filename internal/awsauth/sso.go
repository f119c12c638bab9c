package awsauth

import (
	"cmp"
	"crypto/sha1"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// fromSSO exchanges the token that "aws sso login" has cached for a role's credentials.
func fromSSO(cc *credentials.CredContext, p map[string]string) (credentials.Value, error) {
	if p["sso_account_id"] == "" || p["sso_role_name"] == "" {
		return credentials.Value{}, errors.New("SSO requires sso_account_id and sso_role_name")
	}
	session, err := loadSections([]string{"sso-session " + p["sso_session"]}, nil)
	if err != nil {
		return credentials.Value{}, err
	}
	token, err := loadSSOToken(cc, cmp.Or(p["sso_session"], p["sso_start_url"]), cmp.Or(session["sso_region"], p["sso_region"]))
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%w; run aws sso login", err)
	}
	query := url.Values{"account_id": {p["sso_account_id"]}, "role_name": {p["sso_role_name"]}}
	address := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_SSO"), regional("portal.sso", token.region)) + "/federation/credentials?" + query.Encode()
	var response struct {
		RoleCredentials struct {
			AccessKeyID, SecretAccessKey, SessionToken string
			Expiration                                 int64 // milliseconds
		}
	}
	text, err := call(cc, cc.Client, http.MethodGet, address, http.Header{"X-Amz-Sso_bearer_token": {token.text("accessToken")}}, "")
	if err = cmp.Or(err, json.Unmarshal(text, &response)); err != nil {
		return credentials.Value{}, fmt.Errorf("obtaining the SSO role's credentials failed: %w", err)
	}
	r := response.RoleCredentials
	return (&document{AccessKeyID: r.AccessKeyID, SecretAccessKey: r.SecretAccessKey, Token: r.SessionToken, Expiration: time.UnixMilli(r.Expiration)}).value()
}

// ssoToken is a file of the SSO cache. The AWS CLI shares it, so unknown fields are preserved.
type ssoToken struct {
	path, region string
	fields       map[string]any
}

func (t *ssoToken) text(name string) string { s, _ := t.fields[name].(string); return s }

// loadSSOToken returns a valid token, which it renews if necessary.
func loadSSOToken(cc *credentials.CredContext, key, region string) (*ssoToken, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, err
	}
	t := &ssoToken{path: filepath.Join(home, ".aws", "sso", "cache", fmt.Sprintf("%x.json", sha1.Sum([]byte(key))))}
	text, err := os.ReadFile(t.path)
	if err = cmp.Or(err, json.Unmarshal(text, &t.fields)); err != nil {
		return nil, fmt.Errorf("reading the SSO token: %w", err)
	}
	if t.region = cmp.Or(region, t.text("region")); t.region == "" {
		return nil, errors.New("sso_region is not set")
	}
	expires, _ := time.Parse(time.RFC3339, t.text("expiresAt")) // an invalid time counts as expired
	if time.Until(expires) > refreshAhead {
		return t, nil
	}
	if err := t.renew(cc); err != nil && time.Until(expires) <= 0 {
		return nil, fmt.Errorf("the SSO token has expired and cannot be renewed: %w", err)
	}
	return t, nil
}

func (t *ssoToken) renew(cc *credentials.CredContext) error {
	if t.text("refreshToken") == "" {
		return errors.New("only a profile with sso_session gets a refresh token")
	}
	// The file is created first, because the renewal may invalidate the stored refresh token.
	next, err := os.CreateTemp(filepath.Dir(t.path), ".token-")
	if err != nil {
		return err
	}
	defer os.Remove(next.Name())
	defer next.Close()
	request, err := json.Marshal(map[string]string{
		"grantType": "refresh_token", "clientId": t.text("clientId"), "clientSecret": t.text("clientSecret"), "refreshToken": t.text("refreshToken"),
	})
	if err != nil {
		return err
	}
	var response struct {
		AccessToken, RefreshToken string
		ExpiresIn                 int64 // seconds
	}
	address := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_SSO_OIDC"), regional("oidc", t.region)) + "/token"
	text, err := call(cc, cc.Client, http.MethodPost, address, http.Header{"Content-Type": {"application/json"}}, string(request))
	if err = cmp.Or(err, json.Unmarshal(text, &response)); err != nil || response.AccessToken == "" {
		return cmp.Or(err, errors.New("the response contains no token"))
	}
	t.fields["accessToken"], t.fields["refreshToken"] = response.AccessToken, cmp.Or(response.RefreshToken, t.text("refreshToken"))
	t.fields["expiresAt"] = time.Now().Add(time.Duration(response.ExpiresIn) * time.Second).UTC().Format(time.RFC3339)
	if err := errors.Join(json.NewEncoder(next).Encode(t.fields), next.Close()); err != nil {
		return err
	}
	return os.Rename(next.Name(), t.path)
}
