package simulation

import (
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/corrupt"
)

func drawRot(g *generator) string {
	return fmt.Sprintf("%s what=%s how=%s", drawMachine(g), oneOf(g, "batches", "batches", "files", "state", "state", "wal"), oneOf(g, corrupt.Flip, corrupt.Zero))
}

// rot causes damage that only another node can repair. It leaves one good copy of everything, and later steps run before the damage is found.
func rot(w *world, s Step) {
	w.finishUpgrade()
	w.awaitRedundancy()
	node, what := s.number("node"), s.text("what")
	victims := w.machines()
	switch what {
	case "state":
		victims = []*member{w.machine(node), w.machine(node + 1)}
	case "wal":
		victims = []*member{w.machine(node)}
		w.scrub() // flushes the node's identity, of which no other node has a copy
	}
	w.writeLast(s)
	for _, m := range victims {
		w.kill(m, false)
	}
	for i, m := range victims {
		switch what {
		case "state":
			w.rotFile(m, "state/*.sst", s.text("how"))
		case "wal":
			w.rotFile(m, "log/*.log", s.text("how"))
		default:
			w.rotValues(m, i, what == "files", corrupt.Kind(s.text("how")))
		}
	}
	for _, m := range w.machines() {
		m.damaged.Store(true)
	}
	for _, m := range victims {
		w.start(m)
	}
	if what == "wal" { // the node does not vote until all others answer
		w.awaitRedundancy()
	}
}

// rotFile damages one file, and empties the parity or mirror from which its node would repair it.
func (w *world) rotFile(m *member, pattern, how string) {
	if name := w.corruptFile(m, pattern, corrupt.Kind(how)); name != "" {
		number, _, _ := strings.Cut(path.Base(name), ".")
		if sidecar := path.Join(path.Dir(name), "temporary."+number+".dbtmp"); m.disk.Contents(sidecar) != nil {
			w.must(m.disk.Overwrite(sidecar, nil))
		}
	}
}

// rotValues damages batches or column files of the machine at a position, each on two machines at most. It writes through the store, because
// the values of a simulation are too small for value files, which have no local redundancy.
func (w *world) rotValues(m *member, position int, files bool, how corrupt.Kind) {
	options := storage.DefaultOptions()
	options.FS, options.Master, options.Logger, options.MemTableBytes = m.disk, w.masterKey(), slog.New(slog.DiscardHandler), 1<<20
	store, err := storage.OpenLog(path.Join(m.dir, "log"), options)
	w.must(err)
	it, err := store.Iter(storage.ReplicasRange())
	w.must(err)
	b := store.NewBatch()
	for ok := it.First(); ok; ok = it.Next() {
		unit := it.Key()
		_, _, _, matches := storage.ParseLogKey(unit)
		if files { // replicas have files with different ends, so the unit is the log
			if _, _, matches = storage.ParseColumnFileKey(unit); matches {
				unit = unit[:len(unit)-8]
			}
		}
		rng := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE(unit)), uint64(w.lastID.Load())))
		if matches && slices.Contains(rng.Perm(len(w.machines()))[:rng.IntN(3)], position) {
			stored, n := it.Value(), len(it.Value())
			if head := new(logformat.Header); !files && head.Decode(stored) == nil && head.Form == logformat.Sealed {
				n = logformat.HeaderLen // a stub is never in a value file, so the store's own checksums cover its payload
			}
			value, _ := corrupt.Apply(rng, how, stored[:n], nil)
			b.Set(it.Key(), slices.Concat(value, stored[n:]))
		}
	}
	w.logf("  damage: %d values of %s", b.Count(), m.name())
	w.must(it.Close())
	w.must(store.Commit(b, true))
	b.Close()
	w.must(store.Close())
}
