package connect

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

var (
	failoverURL = regexp.MustCompile(`(?i)^failover:(?://)?\(?([^()?]*)\)?(?:\?(.*))?$`)
	// addressList matches a comma that follows a host, or that precedes a scheme. Other commas belong to a password or a path.
	addressList = regexp.MustCompile(`^([\w+]+://)?([^/@]*@)?[^/@]*,[^@]*$|,\s*[\w+]+://`)
)

// ParseServers is ParseServer for a url that may list several addresses, with commas or as failover:(a,b). An address without a scheme, a user or a path
// gets that of the others.
func ParseServers(o Options, schemes ...Scheme) ([]*Server, error) {
	addresses := []string{o.Text("url")}
	if match := failoverURL.FindStringSubmatch(addresses[0]); match != nil {
		if !slices.Contains([]string{"", "randomize=false", "failover.randomize=false"}, match[2]) {
			return nil, &OptionError{Option: "url", Message: "the parameters of a failover url are not supported", Hint: "remove them; the addresses are tried in order until one responds"}
		}
		addresses = strings.Split(match[1], ",")
	} else if addressList.MatchString(addresses[0]) {
		addresses = strings.Split(addresses[0], ",")
	}
	var servers []*Server
	path := ""
	for i, address := range addresses {
		if address = strings.TrimSpace(address); i > 0 && !strings.Contains(address, "://") {
			address = servers[0].URL.Scheme + "://" + address
		}
		s, err := parseAddress(o, address, schemes)
		if err != nil {
			return nil, err
		}
		servers, path = append(servers, s), cmp.Or(path, s.URL.Path)
	}
	for _, s := range servers {
		if s.URL.Path = cmp.Or(s.URL.Path, path); s.User == "" && s.Password == o.Text("password") {
			s.User, s.Password = servers[0].User, servers[0].Password
		}
	}
	return servers, nil
}

// DialAny returns a connection to the first of the servers that is available. Each attempt has at most the time patience, and at most its share of the time
// that ctx has left, so that a silent server does not hide the others.
func DialAny[C any](ctx context.Context, servers []*Server, patience time.Duration, dial func(context.Context, *Server) (C, error)) (conn C, err error) {
	var failures []string
	for i, server := range servers {
		limit := patience
		if deadline, ok := ctx.Deadline(); ok {
			limit = min(limit, time.Until(deadline)/time.Duration(len(servers)-i))
		}
		attempt, cancel := context.WithTimeout(ctx, limit)
		conn, err = dial(attempt, server)
		if cancel(); !IsOutage(err) || len(servers) == 1 {
			return conn, err
		}
		failures = append(failures, err.Error())
	}
	return conn, fault.New(fault.Unavailable, "none of the addresses is available: %s", strings.Join(failures, "; "))
}
