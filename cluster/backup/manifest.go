package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// Version is that of manifests and files. Raise it with a change that an older Millrace would misread.
//
// Version 2 adds the segments of tiered storage, and version 3 the files of continuous backups. A manifest has the lowest version that describes it.
const Version = 3

const (
	manifests      = "backups"
	manifestSuffix = ".backup"
	idForm         = "20060102T150405Z"
)

// A manifest's file is this line with its version, the SHA-256 of the rest, and the zstd-compressed message.
const manifestLine = "millrace backup 1\n"

// maxManifest bounds a manifest, in bytes: with files of FileBytes it has room for some 20 TiB of logs.
const maxManifest = 256 << 20

func manifestName(id string) string { return manifests + "/" + id + manifestSuffix }

// idCluster is how much of its cluster's id a backup's id ends with.
const idCluster = 8

// parseID returns when a backup ended, and the beginning of its cluster's id.
func parseID(id string) (ended time.Time, cluster string, ok bool) {
	id, cluster, _ = strings.Cut(id, "-")
	ended, err := time.Parse(idForm, id)
	return ended, cluster, err == nil
}

// WriteManifest makes a backup exist: all files that m names must be there. It gives m its id, from the time at which the backup ended. In an archive ids only rise, or else
// one that was made while a machine's clock was ahead would be taken for the newest for as long.
func WriteManifest(ctx context.Context, s Store, m *internalv1.BackupManifest) error {
	switch {
	case m.IntervalUs > 0:
		m.Version = 3
	case HasSegments(m):
		m.Version = 2
	default:
		m.Version = 1
	}
	at := time.UnixMicro(m.FinishedUs).UTC()
	known, err := IDs(ctx, s)
	if err != nil {
		return err
	}
	if len(known) > 0 {
		if newest, _, _ := parseID(known[len(known)-1]); !at.Truncate(time.Second).After(newest) {
			at = newest.Add(time.Second)
		}
	}
	for ; ; at = at.Add(time.Second) {
		m.Id = at.Format(idForm) + "-" + m.ClusterId[:min(idCluster, len(m.ClusterId))]
		content, err := encodeManifest(m)
		if err != nil {
			return err
		}
		if err = s.Create(ctx, manifestName(m.Id), content); err == nil {
			return nil
		}
		switch stored, readErr := objstore.ReadAll(ctx, s, manifestName(m.Id), maxManifest); {
		case bytes.Equal(stored, content): // only the response was lost
			return nil
		case !errors.Is(err, objstore.ErrExists):
			return err
		case readErr != nil && !errors.Is(readErr, objstore.ErrMissing):
			return readErr
		}
	}
}

// HasSegments reports whether a backup names segments of tiered storage.
func HasSegments(m *internalv1.BackupManifest) bool {
	return slices.ContainsFunc(m.Partitions, func(p *internalv1.BackupPartition) bool { return len(p.Segments) > 0 })
}

func encodeManifest(m *internalv1.BackupManifest) ([]byte, error) {
	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "encode a manifest")
	}
	body := compress(raw)
	sum := sha256.Sum256(body)
	return slices.Concat([]byte(manifestLine), sum[:], body), nil
}

func decodeManifest(content []byte) (*internalv1.BackupManifest, error) {
	line, rest, ok := bytes.Cut(content, []byte("\n"))
	name, number, _ := bytes.Cut(line, []byte("backup "))
	switch {
	case !ok || string(name) != "millrace " || len(number) == 0 || len(number) > 9:
		return nil, fault.New(fault.Corrupted, "it is not a backup manifest, or it is damaged")
	case string(number) != "1":
		return nil, fault.New(fault.Unsupported, "it has format %q, written by a newer version of Millrace; this is %s, which supports format %d",
			number, version.Number, Version).WithReason(version.ReasonNewerFormat)
	case len(rest) < sha256.Size:
		return nil, fault.New(fault.Corrupted, "it is damaged: it is truncated")
	}
	sum, body := rest[:sha256.Size], rest[sha256.Size:]
	if got := sha256.Sum256(body); !bytes.Equal(got[:], sum) {
		return nil, fault.New(fault.Corrupted, "it is damaged: its checksum is wrong")
	}
	raw, err := decompress(body, maxManifest)
	if err != nil {
		return nil, err
	}
	m := &internalv1.BackupManifest{}
	if err := proto.Unmarshal(raw, m); err != nil {
		return nil, fault.Wrap(fault.Corrupted, err, "it is damaged")
	}
	if m.Version > Version {
		return nil, version.Newer("it", int(m.Version), Version)
	}
	return m, check(m)
}

// check refuses what would lead a reader astray.
func check(m *internalv1.BackupManifest) error {
	bad := func(format string, args ...any) error {
		return fault.Wrap(fault.Corrupted, fault.New(fault.Corrupted, format, args...), "the manifest is inconsistent")
	}
	for i, p := range m.Partitions {
		if int(p.Partition) != i {
			return bad("found partition %d, expected partition %d", p.Partition, i)
		}
		next := p.First
		for _, f := range p.Log {
			if f.First > next || f.Last < f.First {
				return bad("partition %d is missing the entries from %d onward", i, next)
			}
			next = max(next, f.Last+1)
		}
		if next <= p.End {
			return bad("partition %d is missing the entries from %d to %d", i, next, p.End)
		}
		for _, f := range FilesOf(p) {
			if _, ok := parseName(f.Name); !ok && !isSegment(f.Name) || len(f.Sha256) != sha256.Size {
				return bad("partition %d has an invalid file name %q", i, f.Name)
			}
		}
	}
	return nil
}

// FilesOf returns all files that a partition needs.
func FilesOf(p *internalv1.BackupPartition) []*internalv1.BackupFile {
	return append(DataFiles(p), p.Segments...)
}

// DataFiles is FilesOf without the segments, which a restore leaves in the archive.
func DataFiles(p *internalv1.BackupPartition) []*internalv1.BackupFile {
	return slices.Concat(p.Log, p.Facts, p.Transactions, p.State, p.RefreshedState)
}

// ReadManifest reads a backup's manifest; id "" means the newest backup.
//
// Errors: NotFound when there is no such backup, with those that there are; Corrupted; Unsupported when a newer version has written it.
func ReadManifest(ctx context.Context, s Store, id string) (*internalv1.BackupManifest, error) {
	known, err := IDs(ctx, s)
	if err != nil {
		return nil, err
	}
	switch {
	case len(known) == 0:
		return nil, noBackup(s)
	case id == "":
		id = known[len(known)-1]
	case !slices.Contains(known, id):
		return nil, fault.New(fault.NotFound, "%s has no backup %q; its newest are %s", s.URL(""), id, strings.Join(known[max(0, len(known)-3):], ", "))
	}
	m, err := readManifest(ctx, s, id)
	if err != nil {
		return nil, fault.Wrap(fault.KindOf(err), err, "%s", s.URL(manifestName(id)))
	}
	return m, nil
}

func readManifest(ctx context.Context, s Store, id string) (*internalv1.BackupManifest, error) {
	r, err := s.Open(ctx, manifestName(id))
	if errors.Is(err, objstore.ErrMissing) {
		return nil, fault.Wrap(fault.NotFound, err, "it has just been removed")
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	content, err := io.ReadAll(io.LimitReader(r, maxManifest+1))
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "reading it")
	}
	if len(content) > maxManifest {
		return nil, fault.New(fault.Corrupted, "it has more than %d bytes", maxManifest)
	}
	m, err := decodeManifest(content)
	if err == nil && m.Id != id {
		return nil, fault.New(fault.Corrupted, "it is the manifest of a different backup, %q", m.Id)
	}
	return m, err
}

// Newest returns an archive's newest backup, unless several clusters make theirs there by turns: then somebody has to say whose is meant. A cluster that took another's place, and its
// archive, is no such case.
//
// Errors: NotFound for an archive without backups; Invalid, with the newest backup of each cluster.
func Newest(ctx context.Context, s Store) (string, error) {
	known, err := IDs(ctx, s)
	if err != nil {
		return "", err
	}
	switch current := NewestOfCurrent(known); len(current) {
	case 0:
		return "", noBackup(s)
	case 1:
		return current[0], nil
	default:
		return "", fault.New(fault.Invalid, "%s contains backups of %d clusters; choose one, such as --backup %s (the newest of each cluster)", s.URL(""), len(current),
			strings.Join(current, " or "))
	}
}

// NewestOfCurrent returns the last of the sorted IDs, and the last of each other cluster that has a backup since that cluster's first.
func NewestOfCurrent(ids []string) []string {
	if len(ids) == 0 {
		return nil
	}
	ours := ClusterOf(ids[len(ids)-1])
	last := map[string]string{}
	for _, id := range ids[slices.IndexFunc(ids, func(id string) bool { return ClusterOf(id) == ours }):] {
		last[ClusterOf(id)] = id
	}
	return slices.Sorted(maps.Values(last))
}

func noBackup(s Store) error { return fault.New(fault.NotFound, "there is no backup in %s", s.URL("")) }

// ClusterOf returns the part of a backup's ID that identifies its cluster: the first characters of the cluster's ID.
func ClusterOf(backupID string) string {
	_, cluster, _ := parseID(backupID)
	return cluster
}

// OfCluster returns the IDs that belong to a cluster, which is given by its ID or by the result of ClusterOf.
func OfCluster(ids []string, cluster string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return ClusterOf(id) != cluster[:min(idCluster, len(cluster))] })
}

// Exists reports whether an archive has a backup. A reader that misses a file uses it to distinguish damage from a backup that was removed.
func Exists(ctx context.Context, s Store, id string) (bool, error) {
	r, err := s.Open(ctx, manifestName(id))
	if errors.Is(err, objstore.ErrMissing) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, r.Close()
}

// IDs lists the backups of an archive, oldest first.
func IDs(ctx context.Context, s Store) ([]string, error) {
	var out []string
	err := s.List(ctx, manifests, func(e objstore.Entry) error {
		id, ok := strings.CutSuffix(strings.TrimPrefix(e.Name, manifests+"/"), manifestSuffix)
		if _, _, isID := parseID(id); ok && isID {
			out = append(out, id)
		}
		return nil
	})
	slices.Sort(out)
	return out, err
}
