package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage/objstore"
)

// Progress is how far a backup is, in bytes of what the archive lacked when it began. It may be read at any time.
type Progress struct{ Done, Total atomic.Int64 }

// Result is what a backup came to.
type Result struct {
	Backup     string    `json:"backup"`
	At         time.Time `json:"at"` // everything is as of this moment
	Cluster    string    `json:"cluster"`
	Partitions int       `json:"partitions"`
	Objects    int       `json:"objects"` // tables, views and streams
	Bytes      int64     `json:"bytes"`   // of all files that the backup needs
	Written    int64     `json:"written"` // of those that are new
	Seconds    float64   `json:"seconds"`
	Attempts   int       `json:"attempts"`
	Uncounted  []string  `json:"uncounted,omitempty"` // views whose rows couldn't be counted, with the reason
	// State is set for a continuous backup. It says of which views the state was read: "all", "some" or "none".
	State string `json:"state,omitempty"`
}

// Dialer gives fn the service of a node that answers; see client.Cluster.Backup.
type Dialer func(ctx context.Context, fn func(context.Context, millracev1.BackupClient) error) error

const (
	// transfers is how many partitions are read at once. Each has a file in memory.
	transfers = 3
	// checkers is how many files are checked for their existence at once.
	checkers = 16
	// maxAttempts bounds how often a backup begins anew, after a node has restarted or a partition has moved.
	maxAttempts  = 20
	attemptPause = 500 * time.Millisecond
	// maxSilentTime is how long a backup that can't begin, or go on, is tried again without any progress.
	maxSilentTime = 2 * time.Minute
)

// Take backs up a running cluster. It reuses the archive's files as reuse permits, including those of an interrupted backup. It calls note for each damaged
// file, and with the reason whenever it restarts at a newer tick.
//
// Errors: those of the cluster, such as 42501 for a role that is not a superuser, and those of the store.
func Take(ctx context.Context, s Store, dial Dialer, reuse Reuse, progress *Progress, note func(error)) (*Result, error) {
	t, err := take(ctx, newInventory(s, reuse, note), dial, nil, progress)
	if err != nil {
		return nil, err
	}
	return t.result, nil
}

// take returns the attempt that succeeded. series is nil unless the backup is continuous.
func take(ctx context.Context, files *inventory, dial Dialer, series *series, progress *Progress) (*taking, error) {
	began, moved, attempt, note := time.Now(), time.Now(), 0, files.note
	for {
		t := &taking{store: files.store, files: files, series: series, progress: progress, began: began}
		err := dial(ctx, func(ctx context.Context, client millracev1.BackupClient) error { // again by itself, when another node may do
			attempt++
			err := t.run(ctx, client)
			series.failed(err)
			if err != nil && ctx.Err() == nil && again(err) {
				note(err)
			}
			return err
		})
		if err == nil {
			t.result.Attempts, t.result.Seconds = attempt, time.Since(began).Seconds()
			if t.untold != nil {
				note(t.untold)
			}
			return t, nil
		}
		if t.wrote.Load() > 0 {
			moved = time.Now()
		}
		if !again(err) || ctx.Err() != nil || attempt >= maxAttempts || time.Since(moved) > maxSilentTime {
			return nil, err
		}
		pause := attemptPause
		if errors.Is(err, errBeingDeleted) { // the attempts must outlast the announcement of a command that was killed
			pause *= time.Duration(2*attempt - 1)
			moved = time.Now()
		}
		if retry.Pause(ctx, pause) != nil {
			return nil, err
		}
	}
}

// again tells whether a backup that failed may do better when it begins anew.
func again(err error) bool { return fault.Retryable(err) || errors.Is(err, errFilesChanged) }

// taking is one attempt, or several at different nodes.
type taking struct {
	store    Store
	progress *Progress
	began    time.Time
	files    *inventory
	series   *series
	logs     map[uint32][]fileName
	manifest *internalv1.BackupManifest
	wrote    atomic.Int64
	result   *Result
	untold   error // Finish failed

	attempted time.Time // when the latest attempt began; its tick is later
	client    millracev1.BackupClient
	cut       *millracev1.BeginBackupResponse
	timeline  string
	catalog   *internalv1.ClusterState
	earlier   *internalv1.BackupManifest // the cluster's newest backup; may be nil
}

func (t *taking) run(ctx context.Context, client millracev1.BackupClient) (err error) {
	t.client, t.attempted = client, time.Now()
	if t.series.skipsListing() {
		t.logs, err = t.files.adopt(ctx, t.series.previous)
	} else {
		t.logs, err = t.files.scan(ctx)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	req := &millracev1.BeginBackupRequest{Segments: true}
	if t.series != nil {
		req.Continuous, req.Checkpoint = true, t.series.checkpoint
	}
	for p, files := range t.logs {
		have := &millracev1.BackupHave{Partition: p}
		for _, f := range files {
			have.Ends = append(have.Ends, &millracev1.BackupPosition{Lsn: f.last, Epoch: f.epoch, Boot: f.boot})
		}
		req.Have = append(req.Have, have)
	}
	held, err := client.Begin(ctx, req)
	if err == nil {
		t.cut, err = held.Recv()
	}
	if err != nil {
		return fault.FromGRPC(err)
	}
	go func() { // ends with ctx: the cluster holds all until then, or says that it can't
		_, err := held.Recv()
		cancel(fault.FromGRPC(cmp.Or(err, error(io.ErrUnexpectedEOF))))
	}()
	m, err := t.pull(ctx)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil && ctx.Err() != nil && !errors.Is(cause, context.Canceled) {
			return cause
		}
		return err
	}
	finish := &millracev1.FinishBackupRequest{
		Id: t.cut.Id, Name: m.Id, Location: strings.ToValidUTF8(t.store.URL(""), "\uFFFD"), Bytes: t.result.Bytes, WrittenBytes: t.result.Written,
	}
	if _, err := client.Finish(ctx, finish); err != nil {
		t.untold = fmt.Errorf("backup %s is complete, but it could not be recorded in the cluster's metrics: %w", m.Id, fault.FromGRPC(err))
	}
	return nil
}

// pull reads all parts and writes the manifest.
func (t *taking) pull(ctx context.Context) (*internalv1.BackupManifest, error) {
	c := t.cut
	m := &internalv1.BackupManifest{
		ClusterId: c.ClusterId, Tick: c.Tick, BegunUs: t.began.UnixMicro(), WrittenBy: version.Number, StoreFormat: c.StoreFormat, Catalog: c.Catalog,
		Partitions: make([]*internalv1.BackupPartition, len(c.Partitions)),
	}
	var err error
	if t.timeline, err = Timeline(m); err != nil {
		return nil, err
	}
	if err := t.series.begin(m, c, t.timeline); err != nil {
		return nil, err
	}
	t.catalog = &internalv1.ClusterState{}
	if err := cmp.Or(proto.Unmarshal(m.Catalog, t.catalog), t.recordErasures(ctx), t.findEarlier(ctx)); err != nil {
		return nil, err
	}
	t.noteForgottenErasures()
	if c.Segments && !t.series.skipsListing() {
		if err := t.files.scanSegments(ctx); err != nil {
			return nil, err
		}
	}
	if err := t.files.trustPrevious(ctx, c.ClusterId); err != nil {
		return nil, err
	}
	total := int64(0)
	for _, p := range c.Partitions {
		total += int64(p.Bytes)
	}
	t.progress.Done.Store(0)
	t.progress.Total.Store(total)
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(transfers + 1)
	g.Go(func() error { // soon, as rows can be read as of the tick for a while only
		d, err := t.client.Digest(gctx, &millracev1.DigestRequest{Backup: c.Id, StreamsOnly: m.CountedBackup != ""})
		if err != nil {
			return fault.FromGRPC(err)
		}
		for _, o := range d.Objects {
			m.Objects = append(m.Objects, &internalv1.BackupObject{Id: o.Id, Name: o.Name, Kind: o.Kind, Rows: o.Rows, Digest: o.Digest, Why: o.Why})
		}
		return nil
	})
	for i, p := range c.Partitions {
		g.Go(func() (err error) {
			m.Partitions[i], err = t.partition(gctx, p)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if err := t.publish(ctx, m); err != nil {
		return nil, err
	}
	t.manifest, t.result = m, t.sum(m)
	return m, nil
}

// publish writes the manifest. A concurrent prune may have deleted reused files, so it checks them before, and again once the manifest protects them.
func (t *taking) publish(ctx context.Context, m *internalv1.BackupManifest) error {
	if !t.series.skipsListing() {
		if err := t.checkFiles(ctx, m); err != nil {
			return err
		}
	}
	m.FinishedUs = time.Now().UnixMicro()
	if err := WriteManifest(ctx, t.store, m); err != nil {
		return err
	}
	err := t.checkFiles(ctx, m)
	if err != nil { // an unchecked backup must not be listed beside that of the next attempt
		return cmp.Or(t.store.Delete(ctx, manifestName(m.Id)), err)
	}
	return err
}

func (t *taking) checkFiles(ctx context.Context, m *internalv1.BackupManifest) error {
	// This comes first: once a deletion is no longer announced, the listing shows its result.
	if err := checkAnnounced(ctx, t.store, m); err != nil {
		return err
	}
	if t.series.skipsListing() {
		return t.checkNewFiles(ctx, m)
	}
	found, err := takeSurvey(ctx, t.store)
	if err != nil {
		return err
	}
	if problem := found.problem(m); problem != "" {
		return fault.Wrap(fault.Conflict, errFilesChanged, "%s", problem)
	}
	return nil
}

// checkNewFiles checks the files that the previous manifest has not protected. A new file may have the content, and so the name, of a pruned one.
func (t *taking) checkNewFiles(ctx context.Context, m *internalv1.BackupManifest) error {
	protected, needed := map[string]bool{}, map[string]bool{}
	addFiles(protected, t.series.previous)
	addFiles(needed, m)
	var g errgroup.Group
	g.SetLimit(checkers)
	for name := range needed {
		if protected[name] {
			continue
		}
		g.Go(func() error {
			err := t.store.ReadAt(ctx, name, make([]byte, 1), 0)
			if errors.Is(err, objstore.ErrMissing) {
				return fault.Wrap(fault.Conflict, errFilesChanged, "%s is missing", t.store.URL(name))
			}
			return err
		})
	}
	return cmp.Or(g.Wait(), checkExists(ctx, t.store, t.series.previous.Id))
}

func (t *taking) sum(m *internalv1.BackupManifest) *Result {
	r := &Result{
		Backup: m.Id, At: time.UnixMicro(int64(m.Tick)).UTC(), Cluster: m.ClusterId, Partitions: len(m.Partitions), Objects: len(m.Objects), Written: t.wrote.Load(),
		Bytes: Size(m),
	}
	if t.series != nil {
		r.State = stateNames[t.cut.State]
	}
	for _, o := range m.Objects {
		if o.Why != "" && m.CountedBackup == "" {
			r.Uncounted = append(r.Uncounted, fmt.Sprintf("%s: %s", o.Name, o.Why))
		}
	}
	return r
}

// Size returns how many bytes of files a backup needs.
func Size(m *internalv1.BackupManifest) (bytes int64) {
	for _, p := range m.Partitions {
		for _, f := range FilesOf(p) {
			bytes += f.Size
		}
	}
	return bytes
}

// partition stores what the archive lacks of one.
func (t *taking) partition(ctx context.Context, cut *millracev1.BackupCut) (*internalv1.BackupPartition, error) {
	out := &internalv1.BackupPartition{Partition: cut.Partition, First: cut.First, End: cut.End}
	reused, next, err := t.chain(ctx, cut)
	if err != nil {
		return nil, err
	}
	if mostlyRemoved(reused, cut) {
		reused, next = nil, cut.First
		t.progress.Total.Add(int64(cut.GetLiveBytes() - min(cut.Bytes, cut.GetLiveBytes())))
	}
	if err := t.log(ctx, out, reused, next); err != nil {
		return nil, err
	}
	if err := t.facts(ctx, out); err != nil {
		return nil, err
	}
	lacks, err := t.lacksRecords(ctx, out, reused)
	if lacks || err != nil && fault.KindOf(err) == fault.Corrupted { // a prune may have deleted a file
		err = t.log(ctx, out, nil, cut.First)
	}
	if err != nil {
		return nil, err
	}
	err = t.state(ctx, out)
	if err == nil && t.cut.Segments {
		out.Segments, err = t.segments(ctx, cut.Partition)
	}
	return out, err
}

// log stores a partition's entries from next on, after the reused files.
func (t *taking) log(ctx context.Context, out *internalv1.BackupPartition, reused []*internalv1.BackupFile, next uint64) (err error) {
	var files []*internalv1.BackupFile
	if next <= out.End {
		if files, err = t.read(ctx, out.Partition, millracev1.BackupPart_BACKUP_PART_LOG, kindLog, next); err != nil {
			return err
		}
	}
	merged, wrote, err := merge(ctx, t.files, slices.Concat(reused, files))
	t.wrote.Add(wrote)
	out.Log = merged
	return err
}

// facts stores what a partition has beside its entries. A continuous backup reads only the transactions that have ended since the previous one.
func (t *taking) facts(ctx context.Context, out *internalv1.BackupPartition) (err error) {
	if len(t.cut.Checkpoint) == 0 {
		out.Facts, err = t.read(ctx, out.Partition, millracev1.BackupPart_BACKUP_PART_FACTS, kindFacts, 0)
		return err
	}
	if out.Facts, err = t.read(ctx, out.Partition, millracev1.BackupPart_BACKUP_PART_CURRENT_FACTS, kindFacts, 0); err != nil {
		return err
	}
	known, from := t.series.transactions(out, t.cut)
	ended, err := t.read(ctx, out.Partition, millracev1.BackupPart_BACKUP_PART_TRANSACTIONS, kindFacts, from)
	if err != nil {
		return err
	}
	merged, wrote, err := merge(ctx, t.files, slices.Concat(known, ended))
	t.wrote.Add(wrote)
	out.Transactions = merged
	return err
}

// state stores the state of a partition's views, or names the files of the previous backup where the cluster has found them usable.
func (t *taking) state(ctx context.Context, out *internalv1.BackupPartition) (err error) {
	target := &out.State
	if t.cut.State != millracev1.BackupState_BACKUP_STATE_ALL {
		previous := t.series.previous.Partitions[out.Partition]
		out.State, out.RefreshedState, target = previous.State, previous.RefreshedState, &out.RefreshedState
	}
	if t.cut.State != millracev1.BackupState_BACKUP_STATE_UNCHANGED {
		*target, err = t.read(ctx, out.Partition, millracev1.BackupPart_BACKUP_PART_STATE, kindState, 0)
	}
	return err
}

// removedSlack is the size, in bytes, up to which removed batches in a partition's log files do not matter.
const removedSlack = 1 << 20

// mostlyRemoved reports whether more than half of a log's files consists of batches that the cluster has since removed. A log
// begins at its oldest live batch, so one small table would otherwise keep every later file in every backup.
func mostlyRemoved(files []*internalv1.BackupFile, cut *millracev1.BackupCut) bool {
	size := uint64(0)
	for _, f := range files {
		if f.First >= cut.First { // the first file also has entries that precede the log, and expires as the log's start advances
			size += uint64(f.Size)
		}
	}
	return cut.LiveBytes != nil && size > 2*cut.GetLiveBytes()+removedSlack
}

// chain returns the fewest reusable files that hold a partition's log from its first entry without a gap, and the first entry after them.
func (t *taking) chain(ctx context.Context, cut *millracev1.BackupCut) (files []*internalv1.BackupFile, next uint64, err error) {
	var candidates []fileName
	for _, i := range cut.Agreed {
		if all := t.logs[cut.Partition]; int(i) < len(all) && all[i].timeline == t.timeline {
			candidates = append(candidates, all[i])
		}
	}
	for next = cut.First; next <= cut.End; {
		best := -1
		for i := range candidates {
			if n := &candidates[i]; n.first <= next && n.last >= next && (best < 0 || n.last > candidates[best].last) {
				best = i
			}
		}
		if best < 0 {
			break
		}
		f, err := t.files.reusable(ctx, &candidates[best])
		if err != nil {
			return nil, 0, err
		}
		if f == nil {
			candidates = slices.Delete(candidates, best, best+1)
			continue
		}
		files, next = append(files, f), f.Last+1
	}
	return files, next, nil
}

// read stores one part.
func (t *taking) read(ctx context.Context, p uint32, part millracev1.BackupPart, k kind, from uint64) ([]*internalv1.BackupFile, error) {
	w, err := newFileWriter(t.files, fileName{timeline: t.timeline, partition: p, kind: k, first: from})
	if err != nil {
		return nil, err
	}
	defer func() {
		t.wrote.Add(w.wrote)
		w.close()
	}()
	stream, err := t.client.Read(ctx, &millracev1.ReadBackupRequest{Id: t.cut.Id, Partition: p, Part: part, From: from, FileBytes: uint64(FileBytes)})
	if err != nil {
		return nil, fault.FromGRPC(err)
	}
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			err = w.flush(ctx)
			return w.files, err
		}
		if err != nil {
			return nil, fault.FromGRPC(err)
		}
		if err := w.add(ctx, r.Data, r.Last.GetLsn(), &internalv1.LogTerm{Epoch: r.Last.GetEpoch(), Boot: r.Last.GetBoot()}, r.Continues); err != nil {
			return nil, err
		}
		if k == kindLog {
			t.progress.Done.Add(int64(len(r.Data)))
		}
	}
}
