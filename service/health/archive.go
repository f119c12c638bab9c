package health

import (
	"fmt"
	"time"
)

// Names of the problems of tiered storage.
const (
	ArchiveBehind    = "archive_behind"
	ArchiveDamaged   = "archive_damaged"
	ArchiveCold      = "archive_cold"
	ArchiveUndeleted = "archive_undeleted"
)

// How long work on the archive may make no progress: while its attempts fail, and while one neither fails nor ends.
const (
	ArchiveFailsAfter  = 5 * time.Second
	ArchiveStallsAfter = 30 * time.Second
)

// Archive is one node's work on the archive.
type Archive struct {
	Node      string
	Stalled   time.Duration // since the oldest due upload, eviction or read last made progress
	Error     string        // of a failed attempt
	Undeleted string        // why unneeded segments remain
}

// Damage is a range of a stream's offsets whose segment is missing or corrupt.
type Damage struct {
	Stream      string
	Partition   int
	First, Last uint64
	Error       string
	Cold        bool // the segment is intact, but its storage class cannot be read
}

func archiveProblems(f Facts) (out []Problem) {
	for _, a := range f.Archives {
		if a.Undeleted != "" {
			out = append(out, Problem{Name: ArchiveUndeleted, Object: a.Node, Severity: Warning, Text: fmt.Sprintf("on node %s, %s", a.Node, a.Undeleted),
				Advice: "deleted records stay in the archive meanwhile; check the file, its lock and the bucket's policy, and the node tries again by itself"})
		}
		p := Problem{Name: ArchiveBehind, Object: a.Node, Severity: Warning,
			Advice: "records stay on the local disks meanwhile, and appends continue until those are full; make the archive reachable, and watch the backlog with millrace cluster archive"}
		switch {
		case a.Error != "" && a.Stalled >= ArchiveFailsAfter:
			p.Text = fmt.Sprintf("node %s cannot use the archive: %s", a.Node, a.Error)
		case a.Stalled >= ArchiveStallsAfter:
			p.Text = fmt.Sprintf("the archive is too slow for node %s: work has been waiting for more than %v", a.Node, ArchiveStallsAfter)
		default:
			continue
		}
		out = append(out, p)
	}
	return append(out, damageProblems(f.Damage)...)
}

// damageProblems reports the first damaged range and the first cold range of each stream.
func damageProblems(damage []Damage) (out []Problem) {
	type group struct {
		stream string
		cold   bool
	}
	first, ranges := []Damage{}, map[group]int{}
	for _, d := range damage {
		g := group{d.Stream, d.Cold}
		if ranges[g]++; ranges[g] == 1 {
			first = append(first, d)
		}
	}
	for _, d := range first {
		state, p := "damaged", Problem{Name: ArchiveDamaged, Object: d.Stream, Severity: Critical,
			Advice: "copy the file back from a backup or from the bucket's old versions; or give up the partition's records through these offsets with kafka-delete-records"}
		if d.Cold {
			state, p.Name = "unreadable", ArchiveCold
			p.Advice = "restore the objects from their storage class (aws s3api restore-object), and exclude the archive from lifecycle rules that move objects to such a class"
		}
		p.Text = fmt.Sprintf("offsets %d to %d of stream %s, partition %d, are %s in the archive: %s", d.First, d.Last, d.Stream, d.Partition, state, d.Error)
		if n := ranges[group{d.Stream, d.Cold}]; n > 1 {
			p.Text += fmt.Sprintf(" (%d ranges are affected)", n)
		}
		out = append(out, p)
	}
	return out
}
