package cassandra

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

// dial connects to a cluster.
func dial(ctx context.Context, o connect.Options, consistency string) (*gocql.Session, error) {
	hosts, err := hosts(o.Text("url"))
	if err != nil {
		return nil, err
	}
	config := gocql.NewCluster(hosts...)
	config.ConnectTimeout, config.Timeout = 5*time.Second, 15*time.Second
	config.ReconnectionPolicy = &gocql.ConstantReconnectionPolicy{MaxRetries: 1, Interval: time.Second}
	config.ReconnectInterval = 10 * time.Second
	config.RetryPolicy = &gocql.SimpleRetryPolicy{NumRetries: 2}
	config.DefaultIdempotence = true // all that is written has a timestamp of its own
	config.Consistency = gocql.ParseConsistency(strings.ToUpper(consistency))
	config.Metadata.CacheMode = gocql.KeyspaceOnly // the columns are asked for here
	hostsOf := gocql.RoundRobinHostPolicy()
	if dc := o.Text("datacenter"); dc != "" {
		hostsOf = gocql.DCAwareRoundRobinPolicy(dc)
	}
	config.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(hostsOf)
	if user := o.Text("user"); user != "" {
		config.Authenticator = gocql.PasswordAuthenticator{Username: user, Password: o.Text("password")}
	}
	if o.Bool("tls") || o.Has("ca") || o.Has("certificate") {
		encrypted, err := connect.TLSConfig(o, "") // the library puts each host's name in
		if err != nil {
			return nil, err
		}
		config.SslOpts = &gocql.SslOptions{Config: encrypted, EnableHostVerification: true}
	}
	return start(ctx, config)
}

// checkDatacenter rejects a data center that the cluster lacks. The library would use the nodes of any other.
func checkDatacenter(session *gocql.Session, o connect.Options) error {
	known := map[string]bool{}
	for _, host := range session.GetHosts() {
		known[host.DataCenter()] = true
	}
	if name := o.Text("datacenter"); name != "" && !known[name] {
		return &connect.OptionError{Option: "datacenter", Message: fmt.Sprintf("the cluster has no data center %q, only %s", name, strings.Join(slices.Sorted(maps.Keys(known)), ", "))}
	}
	return nil
}

// start waits for a session no longer than ctx lasts; the library would.
func start(ctx context.Context, config *gocql.ClusterConfig) (*gocql.Session, error) {
	type result struct {
		session *gocql.Session
		err     error
	}
	done := make(chan result, 1)
	go func() {
		session, err := config.CreateSession()
		done <- result{session, err}
	}()
	select {
	case r := <-done:
		return r.session, explain(r.err, "cannot connect to Cassandra at %s", strings.Join(config.Hosts, ", "))
	case <-ctx.Done():
		go func() {
			if r := <-done; r.session != nil {
				r.session.Close()
			}
		}()
		return nil, connect.Outage(ctx.Err(), "Cassandra at %s is not responding", strings.Join(config.Hosts, ", "))
	}
}

// hosts reads "cassandra://a:9042,b", the scheme and ports being optional.
func hosts(url string) ([]string, error) {
	_, list, found := strings.Cut(url, "://")
	if !found {
		list = url
	}
	wrong := func() error {
		return &connect.OptionError{Option: "url", Message: fmt.Sprintf("option url: %q does not list any Cassandra nodes", url), Hint: "write 'cassandra://host:9042'; separate several nodes with commas"}
	}
	var out []string
	for host := range strings.SplitSeq(strings.TrimSuffix(list, "/"), ",") {
		host = strings.TrimSpace(host)
		name, port, err := net.SplitHostPort(host)
		if err != nil {
			name, port = strings.Trim(host, "[]"), "9042"
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || name == "" || strings.ContainsAny(name, "/@ ") {
			return nil, wrong()
		}
		out = append(out, net.JoinHostPort(name, port))
	}
	return out, nil
}

// answer is what an error of the library comes to.
type answer int

const (
	away    answer = iota // passes by itself
	refused               // the statement or a value in it is wrong
	denied                // the login, or a right
)

func classify(err error) answer {
	var request gocql.RequestError
	var marshal gocql.MarshalError
	switch {
	case errors.As(err, &marshal):
		return refused
	case !errors.As(err, &request):
		if strings.Contains(err.Error(), "authentication") || strings.Contains(err.Error(), "and/or password") { // the library wraps it as text when it connects
			return denied
		}
		return away
	}
	if strings.Contains(request.Message(), "disk usage exceeds") { // a guardrail that reports a full disk as an invalid request
		return away
	}
	switch request.Code() {
	case gocql.ErrCodeInvalid, gocql.ErrCodeSyntax, gocql.ErrCodeConfig:
		return refused
	case gocql.ErrCodeCredentials, gocql.ErrCodeUnauthorized:
		return denied
	}
	if strings.Contains(request.Message(), "too large") { // a mutation beyond max_mutation_size
		return refused
	}
	return away
}

func tooManyTombstones(err error) bool {
	var request gocql.RequestError
	return errors.As(err, &request) && request.Code() == gocql.ErrCodeReadFailure && strings.Contains(strings.ToLower(request.Message()), "tombstones")
}

// explain makes an error of the library one of ours; nil stays nil.
func explain(err error, format string, args ...any) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return err
	case tooManyTombstones(err):
		return fault.New(fault.Invalid, "%s: %v; too many adjacent rows were deleted: raise tombstone_failure_threshold in cassandra.yaml, "+
			"or run nodetool compact once the table's gc_grace_seconds have passed", fmt.Sprintf(format, args...), err)
	case classify(err) == away:
		return connect.Outage(err, format, args...)
	}
	return fault.Wrap(fault.Invalid, err, format, args...)
}
