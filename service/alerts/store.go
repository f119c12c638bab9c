package alerts

import (
	"context"
	"encoding/json"
	"time"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/service/notify"
)

// notifiedRow is a row of internaltable.Notified.
type notifiedRow struct {
	Alert    string `json:"alert"`
	Receiver string `json:"receiver"`
	Endpoint string `json:"endpoint"`
	Version  int64  `json:"version"`
	Told     string `json:"told"` // a notify.Told as JSON
}

func (t *Service) notified() systable.Table[notifiedRow] {
	return systable.Of[notifiedRow](t.Tables, internaltable.Notified)
}

// tableStore implements notify.Store for one lane, in internaltable.Notified.
type tableStore struct {
	svc                       *Service
	alert, receiver, endpoint string

	fallback *memoryStore // the fallback if a user's object has the table's name
}

// row selects the lane's row, if it also satisfies further conditions.
func (s *tableStore) row(where ...systable.Condition) []systable.Condition {
	return append(where, systable.Eq("alert", s.alert), systable.Eq("receiver", s.receiver), systable.Eq("endpoint", s.endpoint))
}

// Load implements notify.Store.
func (s *tableStore) Load(ctx context.Context) (told *notify.Told, version int64, err error) {
	if s.fallback != nil {
		return s.fallback.Load(ctx)
	}
	if there, err := s.svc.Tables.Exists(ctx, internaltable.Notified); err != nil {
		return nil, 0, err
	} else if !there { // make the table queryable as soon as there is a receiver
		return nil, 0, s.makeTable(ctx)
	}
	var text []byte
	err = s.svc.notified().Scan(ctx, func(row notifiedRow) { version, text = row.Version, []byte(row.Told) }, s.row()...)
	if err != nil || text == nil {
		return nil, 0, err
	}
	told = &notify.Told{}
	return told, version, json.Unmarshal(text, told)
}

// Save implements notify.Store.
func (s *tableStore) Save(ctx context.Context, version int64, told *notify.Told) error {
	if s.fallback != nil {
		return s.fallback.Save(ctx, version, told)
	}
	text, err := json.Marshal(told)
	if err != nil {
		return err
	}
	if version > 0 {
		next := func(row *notifiedRow) { row.Version, row.Told = version+1, string(text) }
		return changedOne(s.svc.notified().Update(ctx, next, s.row(systable.Eq("version", version))...))
	}
	if err := s.makeTable(ctx); err != nil {
		return err
	}
	if s.fallback != nil {
		return s.fallback.Save(ctx, version, told)
	}
	return changedOne(s.svc.notified().Insert(ctx, notifiedRow{s.alert, s.receiver, s.endpoint, 1, string(text)}))
}

// makeTable creates the table if it is missing. If its name is taken, the store falls back to memory.
func (s *tableStore) makeTable(ctx context.Context) error {
	err := s.svc.Tables.Create(ctx, internaltable.Notified)
	if fault.KindOf(err) != fault.Exists {
		return err
	}
	s.svc.Log.Warn("cannot store the notification state; receivers may get duplicates after this node fails", "alert", s.alert, "err", err)
	s.fallback = &memoryStore{}
	return nil
}

// Forget implements notify.Store.
func (s *tableStore) Forget(ctx context.Context, version int64) error {
	if s.fallback != nil {
		return nil
	}
	return changedOne(s.svc.notified().Delete(ctx, s.row(systable.Eq("version", version))...))
}

// changedOne returns notify.ErrConflict if a change matched no row with the expected version.
func changedOne(changed int, err error) error {
	if err != nil {
		return err
	}
	if changed != 1 {
		return notify.ErrConflict
	}
	return nil
}

// memoryStore keeps an endpoint's state for as long as its lane runs.
type memoryStore struct {
	told    []byte
	version int64
}

func (s *memoryStore) Load(context.Context) (*notify.Told, int64, error) {
	if s.version == 0 {
		return nil, 0, nil
	}
	told := &notify.Told{}
	return told, s.version, json.Unmarshal(s.told, told)
}

func (s *memoryStore) Save(_ context.Context, _ int64, told *notify.Told) (err error) {
	s.version++
	s.told, err = json.Marshal(told)
	return err
}

// ReceiverResult is the result of the last attempt to notify a receiver.
type ReceiverResult struct {
	At    time.Time
	Error string // empty if the receiver accepted the notification
}

// ReceiverResults returns the last result of each receiver that has been notified.
func (t *Service) ReceiverResults(ctx context.Context) (map[string]ReceiverResult, error) {
	out := map[string]ReceiverResult{}
	err := t.notified().Scan(ctx, func(row notifiedRow) {
		var told notify.Told
		_ = json.Unmarshal([]byte(row.Told), &told) // an unreadable row counts as no result
		if at := time.UnixMicro(told.Tried); told.Tried > 0 && at.After(out[row.Receiver].At) {
			out[row.Receiver] = ReceiverResult{At: at, Error: told.Error}
		}
	})
	return out, err
}
