package ddl

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/txn"
)

// Registry is the schema registry.
type Registry interface {
	// Subject returns nil if the subject does not exist.
	Subject(ctx context.Context, name string) (*Subject, error)
	// AddUnlisted stores an Avro schema that belongs to no subject.
	AddUnlisted(ctx context.Context, text string) (*millracev1.AvroSchema, error)
	// Relations returns the topic that a subject is named after, and the table of all subjects. Privileges on either apply to the subject.
	Relations(subject string) (topic, table string)
}

// Subject is the latest state of a subject.
type Subject struct {
	Format string                   // of the records that the latest schema describes
	ID     uint32                   // of the latest schema
	Avro   []*millracev1.AvroSchema // the newest versions; empty for other formats
	Schema Schema                   // the latest schema
}

// Schema describes records.
type Schema interface {
	// Columns is for Avro and JSON Schema.
	Columns() (record.Schema, error)
	// Descriptor returns the FileDescriptorSet of a protobuf schema.
	Descriptor() ([]byte, error)
}

// subjects completes definitions from the registry.
type subjects struct {
	catalog  *catalogcache.Applied
	cluster  Cluster
	registry Registry
	auth     *authz.Principal
	names    *resolve.Resolver
	tx       *txn.Controller
}
