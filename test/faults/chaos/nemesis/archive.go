package nemesis

import (
	"context"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/cluster"
	"github.com/millrace/millrace/test/kit/fakes3"
)

// archiveKinds are the faults of a run with an archive.
func archiveKinds() []kind {
	archived := func(n *Nemesis) bool { return n.cfg.Archive != nil }
	return []kind{
		{"archive-slow", 6, archived, archiveSlow, false, anyNode},
		{"archive-down", 6, archived, archiveDown, false, anyNode},
		{"archive-damaged", 6, archived, archiveDamaged, false, anyNode},
		{"kill-uploading", 8, archived, killUploading, false, anyNode},
	}
}

// disturbArchive applies faults to the archive while wait runs.
func (n *Nemesis) disturbArchive(f fakes3.Faults, wait func()) {
	n.archive.Lock()
	defer n.archive.Unlock()
	n.cfg.Archive.Set(f)
	defer n.cfg.Archive.Set(fakes3.Faults{})
	wait()
}

func archiveSlow(ctx context.Context, n *Nemesis, _ *cluster.Node, rng *rand.Rand) error {
	n.disturbArchive(fakes3.Faults{Delay: between(rng, 50, 2000)}, func() { sleep(ctx, between(rng, 2000, 10000)) })
	return nil
}

func archiveDown(ctx context.Context, n *Nemesis, _ *cluster.Node, rng *rand.Rand) error {
	hangs := rng.IntN(2) == 0
	n.disturbArchive(fakes3.Faults{Hangs: hangs, Down: !hangs}, func() { sleep(ctx, between(rng, 2000, 15000)) })
	return nil
}

// archiveDamaged makes most objects appear missing, truncated or corrupt for a while, as if an operator then restored them.
func archiveDamaged(ctx context.Context, n *Nemesis, _ *cluster.Node, rng *rand.Rand) error {
	salt := rng.Uint32()
	read := func(name string, content []byte) []byte {
		choice := int(crc32.ChecksumIEEE([]byte(name)) ^ salt)
		switch at := choice / 4 % max(len(content), 1); {
		case len(content) == 0, choice%4 == 0:
			return content
		case choice%4 == 1:
			return nil
		case choice%4 == 2:
			return content[:at]
		default:
			content = slices.Clone(content)
			content[at] ^= 1
			return content
		}
	}
	n.disturbArchive(fakes3.Faults{Read: read}, func() { sleep(ctx, between(rng, 2000, 10000)) })
	return nil
}

// killUploading kills a node while the archive holds back its responses to uploads, whose objects it has already stored.
func killUploading(ctx context.Context, n *Nemesis, node *cluster.Node, rng *rand.Rand) error {
	killed := make(chan struct{})
	n.disturbArchive(fakes3.Faults{Stored: func(string) { <-killed }}, func() {
		sleep(ctx, 3*time.Second) // every primary uploads more often than that
		node.Kill()
		close(killed)
	})
	sleep(ctx, between(rng, 0, 3000))
	return restart(node)
}
