package backup

import (
	"context"
	"errors"
	"path"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/objstore"
)

// Pinned sums up the pins of one restored cluster.
type Pinned struct {
	Cluster         string
	Segments, Bytes int64
}

// Pins returns the segments that each restored cluster keeps from being deleted.
func Pins(ctx context.Context, s Store) (out []Pinned, err error) {
	listed, sizes := "", map[string]int64{} // of one stream's directory at a time
	err = eachPinned(ctx, s, func(cluster, segment string) error {
		if len(out) == 0 || out[len(out)-1].Cluster != cluster {
			out = append(out, Pinned{Cluster: cluster})
		}
		if dir := path.Dir(segment); dir != listed && isSegment(segment) {
			listed = dir
			clear(sizes)
			if err := s.List(ctx, dir, func(e objstore.Entry) error { sizes[e.Name] = e.Size; return nil }); err != nil {
				return err
			}
		}
		out[len(out)-1].Segments++
		out[len(out)-1].Bytes += sizes[segment]
		return nil
	})
	return out, err
}

// Retire releases the pins of a cluster that will never run again, and lets Prune delete the segments that it has uploaded. Without force, it
// refuses a cluster that does not look like a temporary copy.
func Retire(ctx context.Context, s Store, cluster string, force bool) error {
	if !clusterForm.MatchString(cluster) {
		return fault.New(fault.Invalid, "%q is not a cluster ID", cluster)
	}
	var pins []string
	if err := s.List(ctx, pinsFolder+"/"+cluster, func(e objstore.Entry) error { pins = append(pins, e.Name); return nil }); err != nil {
		return err
	}
	backups, err := IDs(ctx, s)
	if err != nil {
		return err
	}
	switch _, err := objstore.ReadAll(ctx, s, markerName(cluster, ownerMarker), 1<<10); {
	case err != nil && !errors.Is(err, objstore.ErrMissing):
		return err
	case err != nil && len(pins) == 0:
		return fault.New(fault.NotFound, "cluster %s keeps no segments in %s; give the full ID that the restore printed", cluster, s.URL(""))
	case !force && len(OfCluster(backups, cluster)) > 0:
		return fault.New(fault.Conflict, "cluster %s has backups in %s and may still be running; if it is permanently gone, add --force", cluster, s.URL(""))
	case !force && len(pins) == 0:
		return fault.New(fault.Conflict, "cluster %s has no pins, so it may be the original cluster; if it is permanently gone, add --force", cluster)
	}
	if err := markCopies(ctx, s, cluster); err != nil {
		return err
	}
	for _, name := range append([]string{markerName(cluster, ownerMarker)}, pins...) {
		if err := s.Delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
