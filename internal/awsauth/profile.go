package awsauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

const (
	// maxRoleChain bounds source_profile references, which may form a cycle.
	maxRoleChain = 8
	// processTimeout bounds a credential_process.
	processTimeout = time.Minute
)

func profileName() string { return cmp.Or(os.Getenv("AWS_PROFILE"), "default") }

// loadProfile merges a profile's settings from the config file and the credentials file. It returns nil if neither file has the profile.
func loadProfile(name string) (map[string]string, error) {
	configSections := []string{"profile " + name}
	if name == "default" {
		configSections = append(configSections, name)
	}
	return loadSections(configSections, []string{name})
}

func loadSections(configSections, credentialSections []string) (settings map[string]string, _ error) {
	for _, file := range []struct {
		variable, base string
		sections       []string
	}{{"AWS_CONFIG_FILE", "config", configSections}, {"AWS_SHARED_CREDENTIALS_FILE", "credentials", credentialSections}} {
		path := os.Getenv(file.variable)
		if home, err := os.UserHomeDir(); path == "" && err == nil {
			path = filepath.Join(home, ".aws", file.base)
		}
		content, err := os.ReadFile(path)
		// A service account often cannot enter the home directory that it inherited.
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) && os.Getenv(file.variable) == "" {
			continue
		}
		if err != nil {
			return nil, err
		}
		parsed, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SpaceBeforeInlineComment: true}, content)
		if err != nil { // the parser's message quotes a line, which may contain a key
			return nil, fmt.Errorf("%s is not a valid INI file", path)
		}
		for _, name := range file.sections {
			if section, err := parsed.GetSection(name); err == nil {
				if settings == nil {
					settings = map[string]string{}
				}
				maps.Copy(settings, section.KeysHash())
			}
		}
	}
	return settings, nil
}

// fromProfile returns a profile's credentials. ok is false if the profile configures none.
func fromProfile(cc *credentials.CredContext, name string, depth int) (v credentials.Value, ok bool, err error) {
	p, err := loadProfile(name)
	static := p["aws_access_key_id"] != "" && p["aws_secret_access_key"] != ""
	switch {
	case err != nil:
	case depth > maxRoleChain:
		err = errors.New("source_profile forms a cycle")
	case p == nil && name != "default":
		err = errors.New("it does not exist")
	case p["role_arn"] != "" && p["web_identity_token_file"] != "":
		v, err = fromWebIdentity(cc, p["web_identity_token_file"], p["role_arn"], p["role_session_name"])
	case p["role_arn"] != "" && (depth == 0 || !static): // a source profile's own keys take precedence over its role
		v, err = assumeRole(cc, p, depth)
	case static:
		v = keys(p["aws_access_key_id"], p["aws_secret_access_key"], p["aws_session_token"])
	case p["aws_access_key_id"] != "" || p["aws_secret_access_key"] != "":
		err = errors.New("aws_access_key_id and aws_secret_access_key must both be set")
	case p["sso_session"] != "" || p["sso_start_url"] != "" || p["sso_account_id"] != "" && p["credential_process"] == "":
		v, err = fromSSO(cc, p)
	case p["credential_process"] != "":
		ctx, cancel := context.WithTimeout(cmp.Or(cc.Context, context.Background()), processTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, "sh", "-c", p["credential_process"])
		cmd.WaitDelay = time.Second
		out, failed := cmd.Output()
		v, err = parseJSON("credential_process", out, failed)
	case p["web_identity_token_file"] != "":
		err = errors.New("web_identity_token_file requires role_arn")
	default:
		return v, false, nil
	}
	if err != nil {
		return v, false, fmt.Errorf("profile %q: %w", name, err)
	}
	return v, true, nil
}

func assumeRole(cc *credentials.CredContext, p map[string]string, depth int) (credentials.Value, error) {
	var source credentials.Value
	var err error
	ok := true
	switch {
	case p["source_profile"] != "":
		source, ok, err = fromProfile(cc, p["source_profile"], depth+1)
	case p["credential_source"] == "Environment":
		source, ok = fromEnvironment()
	case p["credential_source"] == "EcsContainer":
		source, err = fromContainer(cc)
	case p["credential_source"] == "Ec2InstanceMetadata":
		source, err = fromInstance(cc)
	default:
		ok = false
	}
	if err != nil || !ok {
		return source, cmp.Or(err, errors.New("role_arn requires a source_profile or credential_source that provides keys"))
	}
	seconds, _ := strconv.Atoi(p["duration_seconds"]) // 0 selects the server's default
	role := &credentials.STSAssumeRole{STSEndpoint: stsEndpoint(), Options: credentials.STSAssumeRoleOptions{
		AccessKey: source.AccessKeyID, SecretKey: source.SecretAccessKey, SessionToken: source.SessionToken, Location: Region(), DurationSeconds: seconds,
		RoleARN: p["role_arn"], RoleSessionName: cmp.Or(p["role_session_name"], defaultSessionName), ExternalID: p["external_id"],
	}}
	v, err := role.RetrieveWithCredContext(cc)
	if err != nil {
		return v, fmt.Errorf("assuming role %q failed: %w", p["role_arn"], err)
	}
	return v, nil
}
