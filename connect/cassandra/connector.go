// Package cassandra writes views, tables and streams into tables of Apache Cassandra and ScyllaDB.
//
// The timestamp of every write is derived from the tick of its commit, and Cassandra keeps the newest write. So a repeated write, or a late write of a
// writer that has been replaced, changes nothing. Ticks are microseconds, as Cassandra's timestamps are by convention.
package cassandra

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
)

// Connector returns the connector.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type:    "cassandra",
		Aliases: []string{"scylladb", "scylla"},
		Example: "url = 'cassandra://db1:9042,db2:9042', keyspace = 'shop', user = 'app', password = SECRET name",
		Connection: append([]connect.Option{
			{Name: "url", Aliases: []string{"cassandra.url", "hosts", "contact_points", "contact-points"}, Required: true, Help: "one or more nodes: 'cassandra://db1:9042,db2:9042'"},
			{Name: "keyspace", Aliases: []string{"cassandra.keyspace"}, Help: "the keyspace of unqualified table names"},
			{Name: "datacenter", Aliases: []string{"cassandra.datacenter", "local_dc"}, Help: "the datacenter whose nodes are contacted; by default, all nodes"},
			{Name: "user", Aliases: []string{"username", "cassandra.username"}, Help: "the user name"},
			{Name: "password", Aliases: []string{"cassandra.password"}, Secret: true, Help: "the user's password"},
		}, connect.TLSOptions...),
		Sink: []connect.Option{
			{Name: "table", Aliases: []string{"cassandra.table", "table.name"}, Required: true, Help: "the table's name, qualified with its keyspace unless the connection sets one: 'shop.orders'"},
			{Name: "consistency", Choices: consistencies, Default: "local_quorum", Help: "how many replicas must acknowledge a write"},
			{Name: "create", Kind: connect.Bool, Default: "false", Help: "whether to create the keyspace (with one replica) and the table if they do not exist"},
			{Name: "replace", Kind: connect.Bool, Default: "false", Help: "whether the table may already have rows; rows that are not in the view are deleted"},
			{Name: "null_to_unset", Aliases: []string{"nulltounset"}, Kind: connect.Bool, Default: "false",
				Help: "whether a NULL leaves a column unchanged, which avoids tombstones if rows never change"},
			{Name: "exact_keys", Kind: connect.Bool, Default: "false", Help: "whether a row is rejected if the table would round its key; true for new sinks"},
		},
		Target: func(o connect.Options) (string, string) {
			nodes, _ := hosts(o.Text("url")) // OpenSink reports these errors
			keyspace, name, _ := names(o)
			return "table", strings.Join(slices.Sorted(slices.Values(nodes)), ",") + "/" + keyspace + "." + name
		},
		Check: func(ctx context.Context, o connect.Options) error {
			session, err := dial(ctx, o, "local_quorum")
			if err == nil {
				err = checkDatacenter(session, o)
				session.Close()
			}
			return err
		},
		OpenSink: openSink,
	}
}

var consistencies = []string{"any", "one", "two", "three", "quorum", "all", "local_quorum", "each_quorum", "local_one"}

// quote writes a name so that CQL takes it as it is.
func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
