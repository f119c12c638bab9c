package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/config"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/retry"
)

// The targets are computed from the objects at most once in rebuildEvery, and for at most one part in rebuildShare of the time. A large cluster
// changes constantly.
const rebuildEvery, rebuildShare = time.Second, 20

// Kubernetes is an element of kubernetes_sd_configs.
type Kubernetes struct {
	Role       kind   `yaml:"role"`
	Server     string `yaml:"api_server"`
	Kubeconfig string `yaml:"kubeconfig_file"`
	Namespaces struct {
		Own   bool     `yaml:"own_namespace"`
		Names []string `yaml:"names"`
	} `yaml:"namespaces"`
	Selectors []struct {
		Role  kind   `yaml:"role"`
		Label string `yaml:"label"`
		Field string `yaml:"field"`
	} `yaml:"selectors"`
	Attach   attached     `yaml:"attach_metadata"`
	Settings HTTPSettings `yaml:",inline"`
}

// attached lists the related objects whose metadata a target gets.
type attached struct {
	Node       bool `yaml:"node"`
	Namespace  bool `yaml:"namespace"`
	Deployment bool `yaml:"deployment"`
	Job        bool `yaml:"job"`
	CronJob    bool `yaml:"cronjob"`
}

// UnmarshalYAML applies the defaults.
func (c *Kubernetes) UnmarshalYAML(decode func(any) error) error {
	type plain Kubernetes
	*c = Kubernetes{Settings: HTTPSettings(config.DefaultHTTPClientConfig)}
	return decode((*plain)(c))
}

// Validate implements Config.
func (c *Kubernetes) Validate(dir string) error {
	if err := c.validate(); err != nil {
		return fmt.Errorf("kubernetes_sd_configs: %w", err)
	}
	c.Kubeconfig = config.JoinDir(dir, c.Kubeconfig)
	return c.Settings.Validate(dir)
}

func (c *Kubernetes) validate() error {
	switch {
	case c == nil || roles[c.Role] == nil:
		return errors.New("role must be pod, service, endpoints, endpointslice, ingress or node")
	case c.Server != "" && c.Kubeconfig != "":
		return errors.New("specify either api_server or kubeconfig_file")
	case c.Server == "" && !c.Settings.areDefault():
		return errors.New("settings for authentication, TLS and proxies require api_server")
	case c.Namespaces.Own && c.Server+c.Kubeconfig != "":
		return errors.New("own_namespace cannot be combined with api_server or kubeconfig_file")
	}
	unused := c.kinds()
	for _, s := range c.Selectors {
		i := slices.Index(unused, s.Role)
		if i < 0 {
			return fmt.Errorf("selectors: the role %q is repeated, or has no effect on the role %s", s.Role, c.Role)
		}
		unused = slices.Delete(unused, i, i+1)
	}
	return nil
}

// kinds returns the kinds of objects that the targets are computed from.
func (c *Kubernetes) kinds() []kind {
	all := []kind{c.Role}
	add := func(k kind, needed bool) {
		if needed && !slices.Contains(all, k) {
			all = append(all, k)
		}
	}
	hasEndpoints := c.Role == kindEndpoints || c.Role == kindSlice
	hasPods := hasEndpoints || c.Role == kindPod
	add(kindService, hasEndpoints)
	add(kindPod, hasPods)
	add(kindNode, hasPods && c.Attach.Node)
	add(kindReplicaSet, hasPods && c.Attach.Deployment)
	add(kindJob, hasPods && c.Attach.CronJob)
	add(kindNamespace, c.Role != kindNode && c.Attach.Namespace)
	return all
}

// namespaces returns those to watch. The empty name stands for all.
func (c *Kubernetes) namespaces() ([]string, error) {
	names := slices.Clone(c.Namespaces.Names)
	if c.Role == kindNode || len(names) == 0 && !c.Namespaces.Own {
		return []string{""}, nil
	}
	if c.Namespaces.Own {
		own, err := os.ReadFile(serviceAccount + "namespace")
		name := strings.TrimSpace(string(own))
		if name == "" {
			return nil, fmt.Errorf("own_namespace: %w", cmp.Or(err, errors.New("the service account has no namespace")))
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (c *Kubernetes) run(ctx context.Context, report func([]labels.Labels, error)) {
	namespaces, err := c.namespaces()
	if err != nil {
		report(nil, fmt.Errorf("kubernetes_sd_configs: %w", err))
		return
	}
	var mu sync.Mutex
	var running sync.WaitGroup
	defer running.Wait()
	changed, watchers := make(chan struct{}, 1), map[string]*watcher{}
	var scopes []*scope
	for _, namespace := range namespaces {
		s := &scope{attach: c.Attach, watchers: map[kind]*watcher{}}
		for _, k := range c.kinds() {
			path := k.path(namespace)
			if watchers[path] == nil { // nodes and namespaces serve all scopes
				w := &watcher{connect: c.connect, path: path, selector: c.selector(k), mu: &mu, changed: changed}
				watchers[path] = w
				running.Go(func() { w.run(ctx) })
			}
			s.watchers[k] = watchers[path]
		}
		scopes = append(scopes, s)
	}
	for {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		mu.Lock()
		targets, attempted, err := c.targets(scopes)
		mu.Unlock()
		if attempted {
			report(targets, err)
			_ = retry.Pause(ctx, max(rebuildEvery, rebuildShare*time.Since(began)))
		}
	}
}

func (c *Kubernetes) selector(k kind) url.Values {
	params := url.Values{}
	for _, s := range c.Selectors {
		if s.Role == k {
			params.Set("labelSelector", s.Label)
			params.Set("fieldSelector", s.Field)
		}
	}
	return params
}

// targets returns those of the scopes whose objects have all been listed. In any other scope, a target would lack labels.
func (c *Kubernetes) targets(scopes []*scope) (targets []labels.Labels, attempted bool, err error) {
	for _, s := range scopes {
		listed := true
		for _, k := range c.kinds() {
			w := s.watchers[k]
			if w.objects == nil && w.err == nil {
				return nil, false, nil
			}
			listed, err = listed && w.objects != nil, cmp.Or(err, w.err)
		}
		if listed {
			targets = append(targets, s.targets(c.Role)...)
		}
	}
	return targets, true, err
}
