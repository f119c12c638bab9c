package connectorddl

// newOption returns an option of the statement with which a node of the previous release could not run the connector, or "".
func (b *binding) newOption() string {
	var added []string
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
