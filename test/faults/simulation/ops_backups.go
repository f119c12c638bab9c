package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/cluster/backup/restore"
	"github.com/millrace/millrace/storage/objstore"
)

// backupOperations back the cluster up, and replace it with a restored one.
var backupOperations = []operation{
	{name: "backup", weight: 2, run: takeBackup, draw: func(g *generator) string { return "as=" + g.fresh("backup") }},
	{
		name: "restore", weight: 2, essential: true, calm: true, run: restoreBackup,
		draw: func(g *generator) string {
			if len(g.backups) == 0 {
				return "from="
			}
			return "from=" + oneOf(g, slices.Sorted(maps.Keys(g.backups))...)
		},
	},
}

// snapshot is what a restore of a backup must reproduce.
type snapshot struct {
	id       string
	model    *model
	lastID   int64
	contents map[string][]string // nil: only the model applies
}

func (w *world) archive() objstore.Store {
	store, err := objstore.Open(filepath.Join(w.dir, "backups"))
	w.must(err)
	return &objstore.Encrypted{Store: store, Master: w.masterKey()}
}

// contents returns all columns of all rows that do not change by themselves, by relation. It needs no model, so it covers what the model
// cannot predict: random defaults, temporal joins, and the times at which alerts fired.
func (w *world) contents() map[string][]string {
	all := map[string][]string{}
	for _, o := range w.all(append([]kind{alert}, relationKinds...)...) {
		sql := "SELECT * FROM " + w.qualified(o)
		if o.kind == alert {
			sql += " WHERE _state = 'firing'"
		}
		if !o.expiring {
			for _, fields := range w.query(sql) {
				all[o.handle] = append(all[o.handle], fmt.Sprint(fields))
			}
			slices.Sort(all[o.handle])
		}
	}
	return all
}

func takeBackup(w *world, s Step) { w.backups[s.text("as")] = w.backUp() }

func (w *world) backUp() *snapshot {
	for _, o := range w.all(sink, changelog) { // expired rows that a reader has not received are in no backup
		w.check(o)
	}
	b := &snapshot{model: w.clone(), lastID: w.lastID.Load(), contents: w.contents()}
	for _, k := range b.model.all(sink) {
		if k.paused {
			k.since = max(k.since, w.missable(w.find(k.inputs[0])))
		}
	}
	w.administer("backup", func(ctx context.Context, cluster administration) error {
		result, err := backup.Take(ctx, w.archive(), cluster.Backup, backup.ReuseVerified, &backup.Progress{}, func(err error) { w.logf("  backup: %v", err) })
		if err == nil {
			b.id = result.Backup
		}
		return err
	})
	return b
}

// restoreBackup loses the cluster, and starts a restored one at the same addresses.
func restoreBackup(w *world, s Step) {
	b := w.backups[s.text("from")]
	w.skipIf(b == nil)
	w.restore(b)
}

func (w *world) restore(b *snapshot) {
	w.heal()
	for _, m := range w.machines() {
		w.kill(m, false)
	}
	w.added = nil
	w.model, w.kafka.idempotent = b.model.clone(), nil
	w.minTick.Store(0) // the restored cluster refuses the ticks that it has lost
	w.lost = append(w.lost, [2]int64{b.lastID, w.lastID.Load()})
	w.syncSubscribers()
	for _, o := range w.all(source) {
		w.external.setLog(o.handle, o.rows)
	}
	for _, m := range w.members {
		w.install(m, func(dir string) error {
			plan := restore.Plan{Backup: b.id, Data: dir, Node: m.number + 1, Of: len(w.members), Peers: w.addresses(gossipPort), Live: true, Encryption: w.masterKey()}
			if _, err := restore.Run(context.Background(), w.archive(), plan, slog.New(slog.DiscardHandler), &restore.Progress{}); err != nil {
				w.fail("restore", "%v", err)
			}
			return nil
		})
	}
	for _, m := range w.members {
		w.start(m)
	}
	w.settle()

	restored := w.contents()
	for _, o := range w.objects {
		if got, want := restored[o.handle], b.contents[o.handle]; b.contents != nil && !slices.Equal(got, want) {
			w.fail("restore", "%s has the rows %v, but had %v at the backup", o.handle, got, want)
		}
	}
	for _, k := range w.all(sink) { // only a sink that mirrors its relation can take back the rows of the lost cluster
		if in := w.find(k.inputs[0]); k.how != "id" || in.kind == stream || in.kind == source {
			w.dropSink(k)
		}
	}
	w.checkAll()
}
