package discovery

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/prometheus/common/config"
	"go.yaml.in/yaml/v3"
)

// serviceAccount is the directory in which a pod finds its credentials.
const serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount/"

func (h HTTPSettings) areDefault() bool {
	return reflect.DeepEqual(config.HTTPClientConfig(h), config.DefaultHTTPClientConfig)
}

// connect returns the URL of the API server and a client for it. The client reads a token file for each request, because tokens are rotated.
func (c *Kubernetes) connect() (server string, client *http.Client, err error) {
	server, settings := c.Server, config.HTTPClientConfig(c.Settings)
	switch {
	case c.Kubeconfig != "":
		if server, err = readKubeconfig(c.Kubeconfig, &settings); err != nil {
			return "", nil, fmt.Errorf("%s: %w", c.Kubeconfig, err)
		}
	case server == "":
		host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
		if host == "" || port == "" {
			return "", nil, errors.New("the agent does not run in a pod; specify api_server or kubeconfig_file")
		}
		server, settings.TLSConfig.CAFile, settings.BearerTokenFile = "https://"+net.JoinHostPort(host, port), serviceAccount+"ca.crt", serviceAccount+"token"
	}
	if !strings.Contains(server, "://") {
		server = "https://" + server
	}
	client, err = config.NewClientFromConfig(settings, "kubernetes_sd")
	return strings.TrimSuffix(server, "/"), client, err
}

type kubeCluster struct {
	Server     string `yaml:"server"`
	CAFile     string `yaml:"certificate-authority"`
	CA         string `yaml:"certificate-authority-data"`
	ServerName string `yaml:"tls-server-name"`
	Insecure   bool   `yaml:"insecure-skip-tls-verify"`
	Proxy      string `yaml:"proxy-url"`
}

type kubeUser struct {
	Token     string         `yaml:"token"`
	TokenFile string         `yaml:"tokenFile"`
	CertFile  string         `yaml:"client-certificate"`
	Cert      string         `yaml:"client-certificate-data"`
	KeyFile   string         `yaml:"client-key"`
	Key       string         `yaml:"client-key-data"`
	Other     map[string]any `yaml:",inline"`
}

// kubeEntry is an element of contexts, clusters or users.
type kubeEntry struct {
	Name    string
	Context struct{ Cluster, User string }
	Cluster kubeCluster
	User    kubeUser
}

func named(entries []kubeEntry, name string) kubeEntry {
	for _, e := range entries {
		if e.Name == name {
			return e
		}
	}
	return kubeEntry{}
}

// readKubeconfig returns the server of the current context, and fills in its settings.
func readKubeconfig(path string, settings *config.HTTPClientConfig) (server string, err error) {
	var file struct {
		Current                   string `yaml:"current-context"`
		Contexts, Clusters, Users []kubeEntry
	}
	text, err := os.ReadFile(path)
	if err := cmp.Or(err, yaml.Unmarshal(text, &file)); err != nil {
		return "", err
	}
	current := named(file.Contexts, file.Current).Context
	cluster, user := named(file.Clusters, current.Cluster).Cluster, named(file.Users, current.User).User
	if cluster.Server == "" {
		return "", errors.New("current-context does not lead to a cluster with a server")
	}
	for key, value := range user.Other {
		if key != "extensions" && value != nil {
			return "", fmt.Errorf("the key %s of user %q is not supported; use a token or a client certificate", key, current.User)
		}
	}
	// Embedded data takes precedence over a file.
	pick := func(data, file string) (string, string) {
		if data == "" {
			return "", file
		}
		decoded, failure := base64.StdEncoding.DecodeString(data)
		err = cmp.Or(err, failure)
		return string(decoded), ""
	}
	tls, key := &settings.TLSConfig, ""
	tls.CA, tls.CAFile = pick(cluster.CA, cluster.CAFile)
	tls.Cert, tls.CertFile = pick(user.Cert, user.CertFile)
	key, tls.KeyFile = pick(user.Key, user.KeyFile)
	tls.Key, tls.ServerName, tls.InsecureSkipVerify = config.Secret(key), cluster.ServerName, cluster.Insecure
	if settings.BearerTokenFile = user.TokenFile; user.TokenFile == "" {
		settings.BearerToken = config.Secret(user.Token)
	}
	if cluster.Proxy != "" && err == nil {
		settings.ProxyURL.URL, err = url.Parse(cluster.Proxy)
	}
	settings.SetDirectory(filepath.Dir(path))
	return cluster.Server, err
}
