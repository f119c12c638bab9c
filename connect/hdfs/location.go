package hdfs

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
)

// location is a directory as a user or a catalog names it.
type location struct {
	text, scheme, authority, folder string

	namenodes   []string // of the connection
	fromCatalog bool
}

func parseLocation(text string, namenodes []string, fromCatalog bool) location {
	l := location{text: text, scheme: "hdfs", folder: text, namenodes: namenodes, fromCatalog: fromCatalog}
	if rest, ok := strings.CutPrefix(text, "hdfs://"); ok {
		l.authority, l.folder, _ = strings.Cut(rest, "/")
	} else if rest, ok := strings.CutPrefix(text, "hdfs:/"); ok {
		l.folder = rest
	} else if scheme, _, ok := strings.Cut(text, "://"); ok {
		l.scheme = scheme
	}
	l.folder = strings.Trim(l.folder, "/")
	return l
}

// isNameservice reports whether the authority may be the logical name of a cluster with high availability, which only Hadoop's configuration defines.
func (l location) isNameservice() bool {
	return (len(l.namenodes) > 1 || l.fromCatalog) && l.authority != "" && !strings.ContainsAny(l.authority, ".:")
}

// cluster returns the authority of the URLs that other programs get. It is empty if no address would remain valid after a failover.
func (l location) cluster() string {
	switch {
	case l.isNameservice() || slices.Contains(l.namenodes, l.authority):
		return l.authority
	case len(l.namenodes) == 1:
		return l.namenodes[0]
	}
	return ""
}

// check fails if the location is not in the connection's cluster.
func (l location) check(ctx context.Context) error {
	named := url.URL{Host: l.authority}
	if l.scheme == "hdfs" && (l.authority == "" || l.isNameservice() || slices.ContainsFunc(l.namenodes, func(address string) bool {
		own := url.URL{Host: address}
		return (named.Port() == "" || named.Port() == own.Port()) && sameHost(ctx, named.Hostname(), own.Hostname())
	})) {
		return nil
	}
	return &connect.OptionError{Option: "path", Message: fmt.Sprintf("%s is not on the connection's NameNode %s", l.text, strings.Join(l.namenodes, ", ")),
		Hint: "write only the directory, or use a connection to that cluster"}
}

func sameHost(ctx context.Context, a, b string) bool {
	if strings.EqualFold(a, b) {
		return true
	}
	first, _ := net.DefaultResolver.LookupHost(ctx, a) // an unknown name matches nothing
	second, _ := net.DefaultResolver.LookupHost(ctx, b)
	return slices.ContainsFunc(first, func(ip string) bool { return slices.Contains(second, ip) })
}
