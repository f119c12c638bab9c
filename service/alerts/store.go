package alerts

import (
	"context"
	"encoding/json"
	"time"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/notify"
)

// tableStore implements notify.Store for one lane, in internaltable.Notified.
type tableStore struct {
	svc                       *Service
	alert, receiver, endpoint string

	fallback *memoryStore // the fallback if a user's object has the table's name
}

func (s *tableStore) key() []record.Value {
	return []record.Value{systable.Text(s.alert), systable.Text(s.receiver), systable.Text(s.endpoint)}
}

// Load implements notify.Store.
func (s *tableStore) Load(ctx context.Context) (told *notify.Told, version int64, err error) {
	if s.fallback != nil {
		return s.fallback.Load(ctx)
	}
	if there, err := s.svc.SQL.HasInternal(ctx, internaltable.Notified); err != nil {
		return nil, 0, err
	} else if !there { // make the table queryable as soon as there is a receiver
		return nil, 0, s.makeTable(ctx)
	}
	var text []byte
	_, err = s.svc.SQL.OwnSQL(ctx, "SELECT version, told FROM _notified WHERE alert = $1 AND receiver = $2 AND endpoint = $3", func(d *record.Delta, i int) {
		version, text = d.Cols[0].Ints[i], record.AppendText(nil, &d.Cols[1], i)
	}, s.key()...)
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
		return changedOne(s.svc.SQL.OwnSQL(ctx, "UPDATE _notified SET version = version + 1, told = $5 WHERE alert = $1 AND receiver = $2 AND endpoint = $3 AND version = $4",
			nil, append(s.key(), systable.BigInt(version), systable.Untyped(text))...))
	}
	if err := s.makeTable(ctx); err != nil {
		return err
	}
	if s.fallback != nil {
		return s.fallback.Save(ctx, version, told)
	}
	return changedOne(s.svc.SQL.OwnSQL(ctx, "INSERT INTO _notified VALUES ($1, $2, $3, 1, $4) ON CONFLICT DO NOTHING", nil, append(s.key(), systable.Untyped(text))...))
}

// makeTable creates the table if it is missing. If its name is taken, the store falls back to memory.
func (s *tableStore) makeTable(ctx context.Context) error {
	err := s.svc.SQL.MakeInternal(ctx, internaltable.Notified)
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
	return changedOne(s.svc.SQL.OwnSQL(ctx, "DELETE FROM _notified WHERE alert = $1 AND receiver = $2 AND endpoint = $3 AND version = $4", nil, append(s.key(), systable.BigInt(version))...))
}

// changedOne returns notify.ErrConflict if a statement matched no row with the expected version.
func changedOne(tag string, err error) error {
	if err != nil {
		return err
	}
	if !systable.ChangedOne(tag) {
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
	if there, err := t.SQL.HasInternal(ctx, internaltable.Notified); err != nil || !there {
		return out, err
	}
	_, err := t.SQL.OwnSQL(ctx, "SELECT receiver, told FROM _notified", func(d *record.Delta, i int) {
		var told notify.Told
		_ = json.Unmarshal(record.AppendText(nil, &d.Cols[1], i), &told) // an unreadable row counts as no result
		name, at := string(record.AppendText(nil, &d.Cols[0], i)), time.UnixMicro(told.Tried)
		if told.Tried > 0 && at.After(out[name].At) {
			out[name] = ReceiverResult{At: at, Error: told.Error}
		}
	})
	return out, err
}
