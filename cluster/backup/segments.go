package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage/objstore"
)

// Segments of tiered storage have the same names in every store: segments/CLUSTER/... A marker in that directory says who deletes them.
const (
	segmentsFolder = "segments"
	segmentSuffix  = ".segment"
	ownerMarker    = "owner"  // this is the cluster's archive, and its collector deletes
	copiesMarker   = "copies" // backups have copied the segments here, and Prune deletes unless there is also an owner
)

// segmentCluster returns the cluster that uploaded a segment. ok is false for any other name, including one that would lead out of the store.
func segmentCluster(name string) (cluster string, ok bool) {
	parts := strings.Split(name, "/")
	if len(parts) != 5 || parts[0] != segmentsFolder || !strings.HasSuffix(name, segmentSuffix) || !fs.ValidPath(name) || strings.ContainsAny(name, "\\ \n") {
		return "", false
	}
	return parts[1], clusterForm.MatchString(parts[1])
}

func isSegment(name string) bool { _, ok := segmentCluster(name); return ok }

func markerName(cluster, marker string) string { return segmentsFolder + "/" + cluster + "/" + marker }

// ClaimSegments marks a store as a cluster's archive.
func ClaimSegments(ctx context.Context, s Store, cluster string) error {
	return s.Put(ctx, markerName(cluster, ownerMarker), []byte("This directory holds records of a Millrace cluster. It may be their only copy.\n"))
}

func markCopies(ctx context.Context, s Store, cluster string) error {
	return s.Put(ctx, markerName(cluster, copiesMarker), []byte("millrace backup prune deletes the segments here that no backup needs.\n"))
}

// PutSegment stores a copy of a segment.
func PutSegment(ctx context.Context, s Store, name string, content []byte) error {
	cluster, _ := segmentCluster(name)
	marked := false
	for _, marker := range []string{copiesMarker, ownerMarker} {
		if !marked {
			_, err := objstore.ReadAll(ctx, s, markerName(cluster, marker), 1<<10)
			if marked = err == nil; !marked && !errors.Is(err, objstore.ErrMissing) {
				return err
			}
		}
	}
	if !marked {
		if err := markCopies(ctx, s, cluster); err != nil {
			return err
		}
	}
	return s.Put(ctx, name, content)
}

// segments returns the segments that a partition names, and copies those of which the store has no intact copy.
func (t *taking) segments(ctx context.Context, p uint32) (files []*internalv1.BackupFile, err error) {
	list, err := t.readAll(ctx, &millracev1.ReadBackupRequest{Id: t.cut.Id, Partition: p, Part: millracev1.BackupPart_BACKUP_PART_SEGMENTS}, maxManifest)
	if err != nil {
		return nil, err
	}
	for len(list) > 0 {
		f := &internalv1.BackupFile{}
		size, n := binary.Uvarint(list)
		if n <= 0 || size > uint64(len(list)-n) || proto.Unmarshal(list[n:][:size], f) != nil || !isSegment(f.Name) || f.Size > maxFile {
			return nil, fault.New(fault.Corrupted, "partition %d: the list of segments is invalid", p)
		}
		if err := t.keepSegment(ctx, p, f); err != nil {
			return nil, err
		}
		files, list = append(files, f), list[n:][size:]
	}
	return files, nil
}

func (t *taking) keepSegment(ctx context.Context, p uint32, f *internalv1.BackupFile) error {
	if intact, err := t.files.hasSegment(ctx, f); err != nil || intact {
		return err
	}
	t.progress.Total.Add(f.Size)
	content, err := t.readAll(ctx, &millracev1.ReadBackupRequest{Id: t.cut.Id, Partition: p, Part: millracev1.BackupPart_BACKUP_PART_SEGMENT, Segment: f.Name}, f.Size)
	if sum := sha256.Sum256(content); err == nil && !bytes.Equal(sum[:], f.Sha256) {
		err = fault.New(fault.Corrupted, "%s fails its checksum", f.Name)
	}
	if err != nil && fault.KindOf(err) == fault.Corrupted {
		return fault.Wrap(fault.Corrupted, err, "the backup would be incomplete, because a segment in the cluster's archive is damaged; restore that file, or delete its records")
	}
	if err == nil {
		err = PutSegment(ctx, t.store, f.Name, content)
	}
	if err != nil {
		return err
	}
	t.wrote.Add(f.Size)
	t.progress.Done.Add(f.Size)
	return t.files.wrote(ctx, f.Name, f.Size)
}

// readAll returns a part of the backup. Errors: Corrupted if it has more than limit bytes.
func (t *taking) readAll(ctx context.Context, req *millracev1.ReadBackupRequest, limit int64) (content []byte, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := t.client.Read(ctx, req)
	for err == nil {
		var r *millracev1.ReadBackupResponse
		r, err = stream.Recv()
		if content = append(content, r.GetData()...); int64(len(content)) > limit {
			return nil, fault.New(fault.Corrupted, "partition %d sent more than %d bytes", req.Partition, limit)
		}
	}
	if errors.Is(err, io.EOF) {
		return content, nil
	}
	return nil, fault.FromGRPC(err)
}

// scanSegments lists the store's segments. It runs after the backup has begun, so that the cluster's own archive has all that the backup names.
func (v *inventory) scanSegments(ctx context.Context) error {
	return v.store.List(ctx, segmentsFolder, func(e objstore.Entry) error {
		v.sizes[e.Name] = e.Size
		return nil
	})
}

// hasSegment reports whether the store has an intact copy of a segment. Even a full backup reuses it, because the store may be the cluster's archive.
func (v *inventory) hasSegment(ctx context.Context, f *internalv1.BackupFile) (bool, error) {
	v.mu.Lock()
	size, listed := v.sizes[f.Name]
	good := v.good[f.Name] && !v.damaged[f.Name]
	v.mu.Unlock()
	if listed && (size != f.Size || good) {
		return size == f.Size, nil
	}
	// A continuous backup does not list the segments, so an unlisted one may be in the store.
	sum, _, err := hashFile(ctx, v.store, f.Name)
	switch {
	case errors.Is(err, objstore.ErrMissing):
		return false, nil
	case err != nil:
		return false, fault.Wrap(fault.KindOf(err), err, "cannot verify %s", v.store.URL(f.Name))
	case !bytes.Equal(sum[:], f.Sha256):
		return false, v.reject(ctx, f.Name)
	}
	return true, v.wrote(ctx, f.Name, f.Size) // the cluster may have repaired it
}

// oldCopies is oldFiles for the segments that backups have copied. It never returns a segment of a cluster's own archive.
func oldCopies(ctx context.Context, s Store, released map[string]bool) ([]objstore.Entry, error) {
	var old []objstore.Entry
	markers, leftover := map[string]bool{}, time.Now().Add(-leftoverAge)
	err := s.List(ctx, segmentsFolder, func(e objstore.Entry) error {
		switch {
		case strings.Count(e.Name, "/") == 2:
			markers[e.Name] = true
		case (isSegment(e.Name) || objstore.IsTemporary(e.Name)) && (released[e.Name] || e.Modified.Before(leftover)):
			old = append(old, e)
		}
		return nil
	})
	old = slices.DeleteFunc(old, func(e objstore.Entry) bool {
		cluster := strings.Split(e.Name, "/")[1]
		return !markers[markerName(cluster, copiesMarker)] || markers[markerName(cluster, ownerMarker)]
	})
	return old, err
}
