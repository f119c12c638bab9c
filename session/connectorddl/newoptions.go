package connectorddl

import (
	"slices"

	"github.com/millrace/millrace/connect"
)

// failoverTypes are the connectors that accept only one address in the previous release.
var failoverTypes = []string{"amqp", "rabbitmq", "mqtt", "nats", "redis", "webhook", "influxdb", "prometheus", "elasticsearch"}

// newOption returns an option of the statement with which a node of the previous release could not run the connector, or "".
func (b *binding) newOption() string {
	if b.names["url"] != "" && slices.Contains(failoverTypes, b.connector.Type) && connect.IsAddressList(b.options.Text("url")) {
		return "url with several addresses"
	}
	added := []string{"stream_port", "tenant", "headers"}
	switch b.connector.Type {
	case "s3", "hdfs":
		added = []string{"ca", "compact"}
		if b.options.Has("format") && b.options.Text("format") == "iceberg" {
			added = append(added, "partition_by", "compression")
		}
	}
	for _, name := range added {
		if b.names[name] != "" {
			return name
		}
	}
	return ""
}
