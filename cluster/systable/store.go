package systable

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Proposer commits catalog changes through Raft.
type Proposer interface {
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Committer commits writes to several logs at one tick; see commits.Server.
type Committer interface {
	Commit(ctx context.Context, seen ids.Tick, writes []commits.Write, claims ...commits.Claim) (commits.Result, error)
}

// Appender appends records unconditionally, with the privileges of the node.
type Appender interface {
	commits.Placer
	Append(context.Context, *millracev1.AppendRequest) (*millracev1.AppendResponse, error)
}

// Store is a node's access to all internal tables and streams. It is safe for concurrent use.
type Store struct {
	Applied   *catalogcache.Applied
	Coord     Proposer
	Reader    *reading.TableReader
	Memory    *reading.Memory
	Commits   Committer
	Producers *commits.Producers
	Appender  Appender

	MaxRecordBytes   int           // of an encoded row
	MaxStaleness     time.Duration // of a tick that is read
	StatementTimeout time.Duration // how long a change waits for other nodes
}

// Create creates a table or stream of package internaltable, unless it exists. It fails with Exists if a user's object has the name.
func (s *Store) Create(ctx context.Context, name string) error {
	cmd, err := createCommand(name)
	if err != nil {
		return err
	}
	if !s.Applied.Snapshot().Known(name) || cmd.GetCreateStream() != nil {
		if err := s.propose(ctx, cmd); err != nil {
			return err
		}
	}
	if c := s.Applied.Snapshot(); !c.Internal(c.ByName[name]) {
		return fault.SQL(fault.Exists, "42P07", "%q already exists, but the cluster needs that name for an internal relation; rename it", name)
	}
	return nil
}

// createCommand returns the command that creates an internal table or stream.
func createCommand(name string) (*internalv1.Command, error) {
	def := &internalv1.StreamDef{Sql: internaltable.Definition(name), Internal: true}
	if def.Sql == "" {
		return nil, fault.New(fault.Internal, "internal relation %q has no SQL definition", name)
	}
	parsed, err := parser.Parse(def.Sql)
	if err != nil {
		return nil, err
	}
	if table, ok := parsed[0].(*syntax.CreateTable); ok {
		def.Stream, err = define.TableOf(table)
		return &internalv1.Command{Op: &internalv1.Command_CreateTable{CreateTable: &internalv1.CreateTable{Log: def, IfNotExists: true}}}, err
	}
	def.Stream, err = define.StreamOf(parsed[0].(*syntax.CreateStream))
	return &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: def, IfNotExists: true}}}, err
}

// propose commits a catalog change, and waits until this node has applied it and a tick includes it.
func (s *Store) propose(ctx context.Context, cmd *internalv1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, s.StatementTimeout)
	defer cancel()
	res, err := s.Coord.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	if err := s.Applied.Reached(ctx, res.Index); err != nil {
		return err
	}
	_, err = s.Applied.InEffect(ctx, res.Index)
	return err
}

// Exists reports whether an internal table or stream exists. A user's relation with the same name does not count.
func (s *Store) Exists(ctx context.Context, name string) (bool, error) {
	o, err := s.lookUp(ctx, name)
	return o != nil, err
}

// lookUp returns an internal table or stream, or nil if the leader's catalog lacks it too.
func (s *Store) lookUp(ctx context.Context, name string) (o *sql.Object, err error) {
	there, err := s.Applied.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		o = c.ByName[name]
		return c.Internal(o)
	})
	if !there {
		return nil, err
	}
	return o, nil
}

// require is lookUp for a write that needs the relation.
func (s *Store) require(ctx context.Context, name string) (*sql.Object, error) {
	o, err := s.lookUp(ctx, name)
	if o == nil && err == nil {
		err = errMissing(name)
	}
	return o, err
}

func errMissing(name string) error {
	return fault.SQL(fault.NotFound, "42P01", "internal relation %q does not exist", name)
}

// appendRecords appends records unconditionally. It sends one request at a time, so that they stay in order.
func (s *Store) appendRecords(ctx context.Context, name string, records []*millracev1.Record) error {
	ctx = access.ForClient(AsCluster(ctx), access.Node) // ctx may be that of a client's request
	var seen ids.Tick
	for chunk := range commits.Chunks(records) {
		resp, err := s.Appender.Append(ctx, &millracev1.AppendRequest{Stream: name, SeenTick: uint64(seen), Records: &millracev1.Records{Records: chunk}})
		if err != nil {
			return fault.FromGRPC(err)
		}
		seen = max(seen, ids.Tick(resp.Tick))
		s.Reader.Written.Raise(seen)
	}
	return nil
}
