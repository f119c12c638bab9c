package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	probeTimeout  = 20 * time.Second // for writing, reading, listing and deleting a probe
	statusTimeout = 5 * time.Second
)

// Coordinator changes the cluster's state.
type Coordinator interface {
	Propose(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error)
	Overview(context.Context) (*internalv1.ClusterOverview, error)
}

// Deps is what the Service needs.
type Deps struct {
	Self     ids.NodeID
	Applied  *catalogcache.Applied
	Coord    Coordinator
	Peers    *peers.Pool
	Logs     *partition.Host
	Location *Location
	Log      *slog.Logger
	// Grace is how long a segment stays after retention or DROP has removed its records. Abandoned uploads stay orphanGraces times as long.
	Grace time.Duration
}

// Service implements millrace cluster archive, and runs the collector. It does not check privileges.
type Service struct {
	internalv1.UnimplementedTieringServer
	Deps
	undeleted atomic.Value // the string that DeletionError returns
}

// Register registers the service for other nodes.
func (s *Service) Register(r grpc.ServiceRegistrar) { internalv1.RegisterTieringServer(r, s) }

// Set makes url the cluster's archive, once every node has shown that it can use it.
func (s *Service) Set(ctx context.Context, url string) error {
	if !strings.Contains(url, "://") && !filepath.IsAbs(url) {
		return fault.New(fault.Invalid, "%q is a relative path; give the absolute path that the directory has on every node", url)
	}
	store, err := s.Location.Open(url)
	if err != nil {
		return err
	}
	defer closeStore(store)
	c := s.Applied.Snapshot()
	token := rand.Text()
	shared := probeName(c.State.ClusterId, token)
	within, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := store.Put(within, shared, []byte(token)); err != nil {
		return unusable(c.Name(string(s.Self)), err)
	}
	_, errs := askAll(ctx, s, c, func(ctx context.Context, node internalv1.TieringClient) (*internalv1.ProbeArchiveResponse, error) {
		if node == nil {
			return s.Probe(ctx, &internalv1.ProbeArchiveRequest{Url: url, Token: token})
		}
		return node.Probe(ctx, &internalv1.ProbeArchiveRequest{Url: url, Token: token})
	})
	err = store.Delete(ctx, shared)
	for i, m := range c.State.Members {
		if errs[i] != nil {
			return unusable(m.Name, errs[i])
		}
	}
	if err == nil {
		err = backup.ClaimSegments(ctx, store, c.State.ClusterId)
	}
	if err != nil {
		return unusable(c.Name(string(s.Self)), err)
	}
	if _, err = s.Coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_SetArchive{SetArchive: &internalv1.SetArchive{Url: url}}}); err != nil {
		return err
	}
	return s.Applied.Sync(ctx)
}

// unusable is not retryable whatever its cause, because another node would only repeat the probes.
func unusable(node string, err error) error {
	return fault.New(fault.Invalid, "the archive was not set, because node %q cannot use it: %v", node, err)
}

func probeName(cluster, token string) string {
	return logformat.SegmentDirectory(cluster) + "/probes/" + token
}

// Probe implements internalv1.TieringServer.
func (s *Service) Probe(ctx context.Context, req *internalv1.ProbeArchiveRequest) (*internalv1.ProbeArchiveResponse, error) {
	st := s.Applied.State()
	if st == nil || req.Token == "" || strings.ContainsAny(req.Token, `/\.`) {
		return nil, catalogcache.NotReady()
	}
	store, err := s.Location.Open(req.Url)
	if err != nil {
		return nil, err
	}
	defer closeStore(store)
	if err := probe(ctx, store, st.ClusterId, req.Token); err != nil {
		return nil, err
	}
	if st.Archive != nil && st.Archive.Url != req.Url {
		err = s.checkSegments(ctx, store, st)
	}
	return &internalv1.ProbeArchiveResponse{}, err
}

// probe reads the file that the requesting node has written, and tries every operation on a file of its own.
func probe(ctx context.Context, store objstore.Store, cluster, token string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := objstore.ReadAll(ctx, store, probeName(cluster, token), int64(len(token))); errors.Is(err, objstore.ErrMissing) {
		return fault.New(fault.Invalid, "it does not see the file that another node wrote to %s; all nodes must share the archive", store.URL(""))
	} else if err != nil {
		return err
	}
	content := []byte(rand.Text())
	name := probeName(cluster, string(content))
	if err := store.Put(ctx, name, content); err != nil {
		return err
	}
	part, listed := make([]byte, 8), false
	err := store.ReadAt(ctx, name, part, 4)
	if err == nil {
		err = store.List(ctx, path.Dir(name), func(e objstore.Entry) error { listed = listed || e.Name == name; return nil })
	}
	if err == nil && (!listed || !bytes.Equal(part, content[4:12])) {
		err = fault.New(fault.Invalid, "%s does not list a new file, or does not support ranged reads", store.URL(""))
	}
	return errors.Join(err, store.Delete(ctx, name))
}

// checkSegments verifies that a new location has the segments of the partitions whose primary is here.
func (s *Service) checkSegments(ctx context.Context, store objstore.Store, st *internalv1.ClusterState) error {
	for _, p := range s.primaries(st) {
		listed, sizes := "", map[string]int64{} // of one stream's directory at a time
		err := s.Logs.Reader().Segments(p, func(f tiering.SegmentFile) error {
			if dir := path.Dir(f.Name); dir != listed {
				listed = dir
				clear(sizes)
				if err := store.List(ctx, dir, func(e objstore.Entry) error { sizes[e.Name] = e.Size; return nil }); err != nil {
					return err
				}
			}
			if sizes[f.Name] != f.Size {
				return fault.New(fault.Invalid, "%s is missing or incomplete; copy the contents of %s there first", store.URL(f.Name), s.Location.Segments().URL(""))
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) primaries(st *internalv1.ClusterState) (out []ids.PartitionID) {
	for _, p := range st.Partitions {
		if ids.NodeID(p.Primary) == s.Self {
			out = append(out, ids.PartitionID(p.Id))
		}
	}
	return out
}

// Status implements internalv1.TieringServer.
func (s *Service) Status(context.Context, *internalv1.TieringStatusRequest) (*internalv1.TieringStatus, error) {
	out, c := s.Logs.Tiering().Status(), s.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	out.DeletionError = s.DeletionError()
	out.BacklogBytes = 0 // the uploader's figure is up to a second old, and a caller that waits for an empty backlog would stop too early
	for _, p := range s.primaries(c.State) {
		for _, x := range s.Logs.Streams(p) {
			u, err := s.Logs.Tiering().Usage(p, x.Stream)
			if err != nil {
				return nil, err
			}
			out.ArchivedBytes += uint64(u.Archived)
			if catalog.Uploaded(c.Streams[x.Stream]) {
				out.BacklogBytes += uint64(u.Total - u.Archived)
			}
		}
	}
	return out, nil
}

// Describe returns the archive's URL, its pins and every node's status.
func (s *Service) Describe(ctx context.Context) *millracev1.ArchiveResponse {
	c := s.Applied.Snapshot()
	out := &millracev1.ArchiveResponse{Url: c.State.Archive.GetUrl()}
	if out.Url == "" {
		return out
	}
	if err := s.describePins(ctx, out); err != nil {
		out.PinsError = err.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all, errs := askAll(ctx, s, c, func(ctx context.Context, node internalv1.TieringClient) (*internalv1.TieringStatus, error) {
		if node == nil {
			return s.Status(ctx, nil)
		}
		return node.Status(ctx, &internalv1.TieringStatusRequest{})
	})
	for i, m := range c.State.Members {
		if m.State == internalv1.MemberState_MEMBER_STATE_REMOVED {
			continue
		}
		n := &millracev1.NodeArchive{Node: m.Name, ArchivedBytes: all[i].GetArchivedBytes(), BacklogBytes: all[i].GetBacklogBytes(), Error: all[i].GetError()}
		if errs[i] != nil {
			n.Error = "the node did not respond: " + errs[i].Error()
		} else if d := slices.Concat(all[i].Damage, all[i].Cold); len(d) > 0 && n.Error == "" {
			n.Error = d[0].Error
		}
		n.Error = cmp.Or(n.Error, all[i].GetDeletionError())
		out.Nodes, out.ArchivedBytes, out.BacklogBytes = append(out.Nodes, n), out.ArchivedBytes+n.ArchivedBytes, out.BacklogBytes+n.BacklogBytes
	}
	return out
}

func (s *Service) describePins(ctx context.Context, out *millracev1.ArchiveResponse) error {
	store, err := s.Location.current()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	pins, err := backup.Pins(ctx, store)
	for _, p := range pins {
		out.Pins = append(out.Pins, &millracev1.ArchivePin{Cluster: p.Cluster, Segments: uint64(p.Segments), Bytes: uint64(p.Bytes)})
	}
	return err
}

// askAll calls ask concurrently for every member that has not been removed, with a nil client for this node. The results are in the members' order.
func askAll[T any](ctx context.Context, s *Service, c *catalogcache.Snapshot, ask func(context.Context, internalv1.TieringClient) (*T, error)) ([]*T, []error) {
	answers, errs := make([]*T, len(c.State.Members)), make([]error, len(c.State.Members))
	var g errgroup.Group
	for i, m := range c.State.Members {
		if m.State == internalv1.MemberState_MEMBER_STATE_REMOVED {
			continue
		}
		g.Go(func() error {
			var client internalv1.TieringClient
			if ids.NodeID(m.Id) != s.Self {
				conn, err := s.Peers.QueryConn(ids.NodeID(m.Id))
				if errs[i] = err; err != nil {
					return nil
				}
				client = internalv1.NewTieringClient(conn)
			}
			if answers[i], errs[i] = ask(ctx, client); client != nil {
				errs[i] = fault.FromGRPC(errs[i])
			}
			return nil
		})
	}
	_ = g.Wait() // the goroutines return no errors
	return answers, errs
}
