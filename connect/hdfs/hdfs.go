// Package hdfs keeps files in Hadoop's file system.
package hdfs

import (
	"context"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/colinmarc/hdfs/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/connect/files"
)

// Connector returns that of HDFS.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type:    "hdfs",
		Aliases: []string{"hadoop"},
		Example: "url = 'hdfs://namenode:8020', user = 'millrace'",
		Connection: append([]connect.Option{
			{Name: "url", Aliases: []string{"namenode", "fs.defaultfs"}, Kind: connect.List, Required: true, Help: "the NameNode, such as hdfs://namenode:8020; separate high-availability NameNodes with commas"},
			{Name: "user", Default: "millrace", Help: "the user that reads and writes files"},
			{Name: "datanode_names", Kind: connect.Bool, Default: "false", Help: "whether to connect to DataNodes by host name, for when their IP addresses belong to another network"},
		}, files.CatalogOptions...),
		Source: files.SourceOptions,
		Sink:   files.SinkOptions,
		Check: func(ctx context.Context, o connect.Options) error {
			c, err := newClient(o)
			if err != nil {
				return err
			}
			defer c.Close()
			if _, err = c.Stat("/"); err != nil {
				return explain(err, o.Text("user")+" at /")
			}
			return files.CheckCatalog(ctx, o)
		},
		OpenSource: func(ctx context.Context, spec connect.SourceSpec) (connect.Source, error) {
			return files.OpenSource(ctx, spec, open)
		},
		OpenSink: func(ctx context.Context, spec connect.SinkSpec) (connect.Sink, error) {
			return files.OpenSink(ctx, spec, open)
		},
	}
}

// How long a server may take to answer. A DataNode whose machine is gone would else be waited for as long as the system sends again, a quarter of an hour.
const (
	dialTimeout = 10 * time.Second
	rpcTimeout  = time.Minute
)

// timedConn is a connection on which no single read or write takes longer than a time. The library's own deadlines are for whole files.
type timedConn struct {
	net.Conn
	most time.Duration
}

func (c timedConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.most)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c timedConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.most)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func newClient(o connect.Options) (*hdfs.Client, error) {
	addresses, err := namenodeAddresses(o.List("url"))
	if err != nil {
		return nil, err
	}
	return dial(addresses, o.Text("user"), o.Bool("datanode_names"))
}

func namenodeAddresses(urls []string) (addresses []string, err error) {
	for _, text := range urls {
		if !strings.Contains(text, "://") {
			text = "hdfs://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Scheme != "hdfs" || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" {
			return nil, &connect.OptionError{Option: "url", Message: "the NameNode's address must have the form hdfs://host:port", Hint: "specify directories in the option path"}
		}
		port := u.Port()
		if port == "" {
			port = "8020"
		}
		addresses = append(addresses, net.JoinHostPort(u.Hostname(), port))
	}
	return addresses, nil
}

func dial(addresses []string, user string, datanodeNames bool) (*hdfs.Client, error) {
	dial := (&net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second}).DialContext
	dialTimed := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		return timedConn{c, rpcTimeout}, err
	}
	c, err := hdfs.NewClient(hdfs.ClientOptions{
		Addresses: addresses, User: user, UseDatanodeHostname: datanodeNames, DatanodeRecovery: true,
		NamenodeDialFunc: dial, DatanodeDialFunc: dialTimed, NamenodeReadTimeout: rpcTimeout, NamenodeWriteTimeout: rpcTimeout,
	})
	if err != nil {
		return nil, explain(err, strings.Join(addresses, ", "))
	}
	return c, nil
}

// open returns the store, and the folder that path names: hdfs://host:port/folder, or /folder.
func open(_ context.Context, o connect.Options, path string) (files.Store, string, error) {
	namenodes, err := namenodeAddresses(o.List("url"))
	if err != nil {
		return nil, "", err
	}
	c, err := newClient(o)
	if err != nil {
		return nil, "", err
	}
	l := parseLocation(path, namenodes, path != o.Text("path"))
	return &store{client: c, location: l}, l.folder, nil
}
