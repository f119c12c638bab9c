package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"
)

// maxLookups bounds the concurrent lookups of a source.
const maxLookups = 16

// DNS is an element of dns_sd_configs.
type DNS struct {
	Names   []string       `yaml:"names"`
	Type    string         `yaml:"type"`
	Port    uint16         `yaml:"port"`
	Refresh model.Duration `yaml:"refresh_interval"`

	// Dial connects to a name server instead of those of the system, unless it is nil.
	Dial func(ctx context.Context, network, address string) (net.Conn, error) `yaml:"-"`
}

// Validate implements Config.
func (c *DNS) Validate(string) error {
	if c == nil || len(c.Names) == 0 {
		return errors.New("dns_sd_configs: names must have a name")
	}
	switch c.Type, c.Refresh = strings.ToUpper(cmp.Or(c.Type, "SRV")), cmp.Or(c.Refresh, model.Duration(30*time.Second)); {
	case !slices.Contains([]string{"SRV", "A", "AAAA", "MX", "NS"}, c.Type):
		return fmt.Errorf("dns_sd_configs: unknown type %q; use SRV, A, AAAA, MX or NS", c.Type)
	case c.Type != "SRV" && c.Port == 0:
		return fmt.Errorf("dns_sd_configs: the type %s needs a port", c.Type)
	}
	return nil
}

func (c *DNS) run(ctx context.Context, report func([]labels.Labels, error)) {
	known := make([][]labels.Labels, len(c.Names))
	poll(ctx, time.Duration(c.Refresh), func(ctx context.Context) error {
		var lookups errgroup.Group
		lookups.SetLimit(maxLookups)
		for i, name := range c.Names {
			lookups.Go(func() error {
				targets, err := c.lookUp(ctx, name)
				if failure, ok := errors.AsType[*net.DNSError](err); err != nil && !(ok && failure.IsNotFound) {
					return fmt.Errorf("dns_sd_configs: %w", err)
				}
				known[i] = targets
				return nil
			})
		}
		err := lookups.Wait()
		report(slices.Concat(known...), err)
		return err
	})
}

func (c *DNS) lookUp(ctx context.Context, name string) (targets []labels.Labels, err error) {
	// Without StrictErrors, a failure for one search domain could make the name look absent.
	resolver := &net.Resolver{PreferGo: true, StrictErrors: true, Dial: c.Dial}
	add := func(host string, port uint16, meta ...string) {
		address := net.JoinHostPort(strings.TrimSuffix(host, "."), strconv.Itoa(int(port)))
		targets = append(targets, labels.FromStrings(append(meta, addressLabel, address, "__meta_dns_name", name)...))
	}
	if network := map[string]string{"A": "ip4", "AAAA": "ip6"}[c.Type]; network != "" {
		addresses, err := resolver.LookupIP(ctx, network, name)
		for _, ip := range addresses {
			add(ip.String(), c.Port)
		}
		return targets, err
	}
	// The resolver chooses the servers and the search domains. However, it omits a record whose target is not a host name, such as an IP address,
	// and returns an error. The records therefore come from its last response.
	last := &lastResponse{dial: c.Dial}
	switch resolver.Dial = last.connect; c.Type {
	case "SRV":
		_, _, err = resolver.LookupSRV(ctx, "", "", name)
	case "MX":
		_, err = resolver.LookupMX(ctx, name)
	case "NS":
		_, err = resolver.LookupNS(ctx, name)
	}
	records, malformed := last.answers(dns.StringToType[c.Type])
	for _, record := range records {
		switch r := record.(type) {
		case *dns.SRV:
			add(r.Target, r.Port, "__meta_dns_srv_record_target", r.Target, "__meta_dns_srv_record_port", strconv.Itoa(int(r.Port)))
		case *dns.MX:
			add(r.Mx, c.Port, "__meta_dns_mx_record_target", r.Mx)
		case *dns.NS:
			add(r.Ns, c.Port, "__meta_dns_ns_record_target", r.Ns)
		}
	}
	if len(targets) > 0 {
		return targets, nil
	}
	return nil, cmp.Or(err, malformed)
}
