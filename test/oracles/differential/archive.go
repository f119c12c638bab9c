package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/test/kit/fakes3"
)

// evictionTime is how long the nodes of package faulty need to upload a batch and remove it from their disks.
const evictionTime = 2 * time.Second

// archiveFaults are a healthy, a slow, an unavailable and a damaged archive.
var archiveFaults = []fakes3.Faults{{}, {Delay: 200 * time.Millisecond}, {Down: true}, {Read: func(_ string, content []byte) []byte {
	if content = slices.Clone(content); len(content) > 0 {
		content[len(content)/3] ^= 1
	}
	return content
}}}

// disturbArchive sometimes lets the records so far move to the archive, and then gives the archive a fault for a second.
func (p *processes) disturbArchive(rng *rand.Rand) {
	if p.archive == nil || rng.IntN(4) > 0 {
		return
	}
	time.Sleep(evictionTime)
	p.archive.Set(archiveFaults[rng.IntN(len(archiveFaults))])
	time.AfterFunc(time.Second, func() { p.archive.Set(fakes3.Faults{}) })
}

// isArchiveError reports whether a query failed because of such a fault, which is not a wrong answer.
func isArchiveError(err error) bool {
	return fault.HasReason(err, tiering.ReasonArchiveUnavailable) || fault.HasReason(err, tiering.ReasonArchiveDamaged)
}
