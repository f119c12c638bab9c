package alerts

import (
	"context"
	"encoding/json"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/service/notify"
	"github.com/millrace/millrace/views"
)

const (
	historyKept  = 30 * 24 * time.Hour
	historySweep = 6 * time.Hour   // interval between deletions of old episodes
	historyPause = time.Second     // minimum interval between writes
	historyRetry = 5 * time.Second // delay after an error
	historyBatch = 200             // episodes per commit
	historyQueue = 20_000          // episodes waiting to be written; more are dropped with a warning
)

// episodeRow is a row of internaltable.AlertHistory.
type episodeRow struct {
	Alert    string     `json:"alert"`
	Instance string     `json:"instance"`
	Fired    time.Time  `json:"fired_at"`
	Resolved *time.Time `json:"resolved_at"` // nil while the instance fires
	Labels   string     `json:"labels"`
	Severity string     `json:"severity"`
	Summary  string     `json:"summary"`
}

// alertHistory writes an alert's episodes into internaltable.AlertHistory.
type alertHistory struct {
	svc   *Service
	alert string
	wake  chan struct{} // buffered: there is something to write

	mu      sync.Mutex
	written map[episodeID]bool // for stored episodes that may be seen again, whether they have ended; nil before the table is read
	waiting map[episodeID]episode
	whole   *notify.Alert // a full snapshot of the rows that has yet to be compared with the table, or nil
	tick    ids.Tick
	dropped int
	// replay returns the episodes that have ended shortly before a tick.
	replay func(context.Context, ids.Tick) (map[episodeID]episode, error)
}

type episodeID struct {
	instance string
	fired    int64 // microseconds
}

type episode struct {
	*notify.Instance
	severity string
}

func newAlertHistory(svc *Service, alert string) *alertHistory {
	return &alertHistory{svc: svc, alert: alert, wake: make(chan struct{}, 1), waiting: map[episodeID]episode{}}
}

func (h *alertHistory) table() systable.Table[episodeRow] {
	return systable.Of[episodeRow](h.svc.Tables, internaltable.AlertHistory)
}

// define sets where missed changes are read from.
func (h *alertHistory) define(rows *alertRows, def alertDefinition) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.replay = func(ctx context.Context, until ids.Tick) (map[episodeID]episode, error) {
		return rows.endedBefore(ctx, def, until)
	}
}

// keep is an alertKeeper.
func (h *alertHistory) keep(tick ids.Tick, added map[string]*notify.Instance, all *notify.Alert, snapshot bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if snapshot || h.whole != nil { // keep a pending snapshot current, or episodes that began since would appear to have ended
		h.whole = all
	}
	h.tick = tick
	for key, i := range added {
		id := episodeID{key, i.Fired.UnixMicro()}
		if ended, known := h.written[id]; i.Fired.IsZero() || known && ended == (i.State == notify.Resolved) {
			continue
		}
		if all.Incomplete && i.State == notify.Resolved { // the first complete snapshot ends the episode
			continue
		}
		if _, waits := h.waiting[id]; !waits && len(h.waiting) >= historyQueue {
			h.dropped++
			continue
		}
		h.waiting[id] = episode{i, all.Severity}
	}
	if len(h.waiting) > 0 || h.whole != nil {
		select {
		case h.wake <- struct{}{}:
		default:
		}
	}
}

// run writes until ctx ends.
func (h *alertHistory) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.wake:
		}
		for err := h.write(ctx); err != nil && ctx.Err() == nil; err = h.write(ctx) {
			h.svc.Log.Debug("cannot write an alert's history; retrying", "alert", h.alert, "err", err)
			_ = retry.Pause(ctx, historyRetry)
		}
		if last, now := h.svc.historySwept.Load(), time.Now().UnixMicro(); now-last > historySweep.Microseconds() && h.svc.historySwept.CompareAndSwap(last, now) {
			h.sweep(ctx)
		}
		_ = retry.Pause(ctx, historyPause)
	}
}

// write stores the waiting episodes.
func (h *alertHistory) write(ctx context.Context) error {
	there, err := h.svc.Tables.Exists(ctx, internaltable.AlertHistory)
	if err != nil {
		return err
	}
	if !there && h.alert != catalogcache.BuiltInAlert { // make the table queryable before anything fires, but only in a cluster with alerts
		if err := h.svc.Tables.Create(ctx, internaltable.AlertHistory); err != nil && fault.KindOf(err) != fault.Exists {
			return err
		}
	}
	if err := h.read(ctx, there); err != nil {
		return err
	}
	h.mu.Lock()
	if h.dropped > 0 {
		h.svc.Log.Warn("episodes were dropped from an alert's history, because too many were waiting to be written", "alert", h.alert, "episodes", h.dropped)
		h.dropped = 0
	}
	var batch []episodeID
	var rows []episode
	for id, e := range h.waiting {
		if ended, known := h.written[id]; known && ended == (e.State == notify.Resolved) {
			delete(h.waiting, id) // already written by this or another node
		} else if len(batch) < historyBatch {
			batch, rows = append(batch, id), append(rows, e)
		}
	}
	h.mu.Unlock()
	if len(batch) == 0 {
		return nil
	}
	if err := h.svc.Tables.Create(ctx, internaltable.AlertHistory); err != nil {
		return err
	}
	if err := h.insert(ctx, batch, rows); err != nil {
		return err
	}
	h.wrote(batch, rows)
	return h.write(ctx)
}

// read loads the stored episodes, and resolves those whose end was never observed, for example because all nodes were down or the alert was
// replaced.
func (h *alertHistory) read(ctx context.Context, there bool) error {
	h.mu.Lock()
	compared, replay, tick := h.whole == nil, h.replay, h.tick
	h.mu.Unlock()
	if compared {
		return nil
	}
	ended, err := replay(ctx, tick)
	if err != nil && ctx.Err() == nil && (fault.KindOf(err) != fault.NotFound || fault.HasReason(err, views.ReasonTickNotRetained)) { // unless it was dropped
		h.svc.Log.Warn("cannot read an alert's recent changes; its history may lack episodes from just before now", "alert", h.alert, "err", err)
	}
	written := map[episodeID]bool{}
	open := map[episodeID]episode{}
	if there {
		recent := systable.Or(systable.IsNull("resolved_at"), systable.Greater("resolved_at", h.svc.Clock.Time().Add(-time.Hour)))
		err := h.table().Current().Scan(ctx, func(row episodeRow) {
			id := episodeID{row.Instance, row.Fired.UnixMicro()}
			if written[id] = row.Resolved != nil; !written[id] {
				open[id] = episode{&notify.Instance{Key: id.instance, State: notify.Resolved, Fired: row.Fired, Summary: row.Summary}, row.Severity}
			}
		}, systable.Eq("alert", h.alert), recent)
		if err != nil {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	whole, estimated := h.whole, 0
	if whole.Incomplete { // missing rows may have ended them
		ended, open = nil, nil
	}
	maps.Copy(h.waiting, ended)
	for id, e := range open {
		if now := whole.Instances[id.instance]; whole.More == 0 && (now == nil || now.Fired.UnixMicro() != id.fired) {
			e.Resolved = time.UnixMicro(int64(h.tick))
			if _, waits := h.waiting[id]; !waits {
				h.waiting[id], estimated = e, estimated+1
			}
		}
	}
	if estimated > 0 {
		h.svc.Log.Warn("the ends of episodes were not observed, so an alert's history has the present time for them", "alert", h.alert, "episodes", estimated)
	}
	h.written, h.whole = written, nil
	return nil
}

// insert stores episodes, and updates the end of those that exist.
func (h *alertHistory) insert(ctx context.Context, batch []episodeID, episodes []episode) error {
	rows := make([]episodeRow, len(batch))
	for k, e := range episodes {
		rows[k] = episodeRow{Alert: h.alert, Instance: batch[k].instance, Fired: e.Fired, Labels: string(e.labels()), Severity: e.severity, Summary: e.Summary}
		if e.State == notify.Resolved {
			rows[k].Resolved = new(e.Resolved)
		}
	}
	return h.table().Upsert(ctx, func(stored *episodeRow, given episodeRow) {
		stored.Resolved, stored.Summary = given.Resolved, given.Summary
	}, rows...)
}

// labels returns the episode's labels as a JSON object. For an episode that was read from the table, that is its key.
func (e *episode) labels() []byte {
	if len(e.Labels) == 0 {
		return []byte(e.Key)
	}
	object := map[string]string{}
	for _, f := range e.Labels {
		object[f.Name] = f.Value
	}
	text, err := json.Marshal(object)
	if err != nil {
		return []byte("{}")
	}
	return text
}

// wrote records which episodes are now stored.
func (h *alertHistory) wrote(batch []episodeID, rows []episode) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for k, id := range batch {
		ended := rows[k].State == notify.Resolved
		if h.written[id] = ended; h.waiting[id].Instance == rows[k].Instance {
			delete(h.waiting, id)
		}
	}
	for id, ended := range h.written { // a resolved episode reappears only with a new snapshot
		if len(h.written) <= 2*notify.MaxInstances {
			break
		}
		if ended {
			delete(h.written, id)
		}
	}
}

// end resolves all episodes of a dropped alert.
func (h *alertHistory) end(ctx context.Context) {
	for ; ctx.Err() == nil; _ = retry.Pause(ctx, historyRetry) {
		now := h.svc.Clock.Time()
		_, err := h.table().Update(ctx, func(row *episodeRow) { row.Resolved = &now }, systable.Eq("alert", h.alert), systable.IsNull("resolved_at"))
		if err == nil || !fault.Retryable(err) {
			return
		}
	}
}

// sweep deletes the episodes that are older than historyKept. It covers all alerts, because a dropped or quiet alert does not sweep its own.
func (h *alertHistory) sweep(ctx context.Context) {
	if _, err := h.table().Delete(ctx, systable.Less("resolved_at", h.svc.Clock.Time().Add(-historyKept))); err != nil {
		h.svc.Log.Debug("cannot delete the old history of alerts", "err", err)
	}
}
