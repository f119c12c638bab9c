package catalog

import (
	"slices"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Diff lists the streams and views that were created or dropped between two states. A table has one of each. With it, a component updates what it
// has derived from the earlier state without visiting the other definitions.
type Diff struct {
	CreatedStreams, DroppedStreams []*internalv1.StreamDef
	CreatedViews, DroppedViews     []*internalv1.ViewDef
}

// DiffOf compares the streams and views of two states. ok is false if old is nil, if a definition was altered, or if one of the listed
// definitions affects the meaning of another. The caller must then derive everything again.
func DiffOf(old, st *internalv1.ClusterState) (d Diff, ok bool) {
	if old == nil || old.Version != st.Version || old.PartitionCount != st.PartitionCount {
		return d, false
	}
	if d.CreatedStreams, d.DroppedStreams, ok = diffLists(old.Streams, st.Streams, streamID); !ok {
		return d, false
	}
	if d.CreatedViews, d.DroppedViews, ok = diffLists(old.Views, st.Views, (*internalv1.ViewDef).GetId); !ok {
		return d, false
	}
	for _, v := range d.CreatedViews {
		if v.Table != 0 && indexByID(d.CreatedStreams, v.Table, streamID) < 0 { // the rows of an existing table were rebuilt
			return d, false
		}
	}
	return d, !slices.ContainsFunc(slices.Concat(d.CreatedStreams, d.DroppedStreams), streamAffectsOthers) &&
		!slices.ContainsFunc(slices.Concat(d.CreatedViews, d.DroppedViews), viewAffectsOthers)
}

// diffLists compares two lists that are ordered by ID. Definitions are immutable, so it reads only those whose pointers differ.
func diffLists[T comparable](old, now []T, id func(T) uint64) (created, dropped []T, ok bool) {
	for _, def := range old {
		switch {
		case len(now) > 0 && now[0] == def:
			now = now[1:]
		case len(now) > 0 && id(now[0]) <= id(def):
			return nil, nil, false
		default:
			dropped = append(dropped, def)
		}
	}
	return now, dropped, true
}

func streamAffectsOthers(s *internalv1.StreamDef) bool {
	return s.ChangelogOf != 0 || len(s.References) > 0 || IsWidening(s) || len(s.Stream.Topic.GetExtents()) > 0
}

func viewAffectsOthers(v *internalv1.ViewDef) bool {
	return v.Replaces != 0 || v.ReplacedBy != 0 || v.Widening != nil || len(v.Inputs) > 0 || v.Incomplete != ""
}
