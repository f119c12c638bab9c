package sinks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
)

const (
	// maxSinkDead is about how many rejected rows are kept per sink. The oldest are deleted.
	maxSinkDead = 10_000
	// truncatedRowBytes is how much is kept of a refused row that the table cannot store.
	truncatedRowBytes = 4 << 10
)

// progressRow is a row of internaltable.Sinks.
type progressRow struct {
	Sink    uint64   `json:"sink"`
	Epoch   int64    `json:"epoch"`
	Round   uint64   `json:"round"`
	Tick    ids.Tick `json:"tick"`
	From    ids.Tick `json:"passed"`
	Offsets string   `json:"offsets"`
}

// deadKey is the key of a dead letter within its sink.
type deadKey struct {
	Tick   uint64 `json:"tick"`
	Number uint64 `json:"number"`
}

// deadCause is why and when a row was refused.
type deadCause struct {
	Reason string    `json:"error"`
	At     time.Time `json:"time"`
}

// deadRow is a row of internaltable.SinkDead.
type deadRow struct {
	Sink uint64 `json:"sink"`
	deadKey
	Row string `json:"row"`
	deadCause
}

// tableStore implements Store in internaltable.Sinks and internaltable.SinkDead.
type tableStore struct {
	tables *systable.Store
	sink   uint64
	dead   int // rows in internaltable.SinkDead since it was trimmed
}

func (s *tableStore) progress() systable.Table[progressRow] {
	return systable.Of[progressRow](s.tables, internaltable.Sinks)
}

func (s *tableStore) deadRows() systable.Table[deadRow] {
	return systable.Of[deadRow](s.tables, internaltable.SinkDead)
}

// own selects the rows of this sink.
func (s *tableStore) own() systable.Condition { return systable.Eq("sink", s.sink) }

// fenced takes the result of a change that is conditional on the writer's epoch, and fails if no row had that epoch.
func fenced(changed int, err error) error {
	if err == nil && changed != 1 {
		return fault.New(fault.Unavailable, "another node has taken over this sink")
	}
	return err
}

// Begin implements Store.
func (s *tableStore) Begin(ctx context.Context) (Progress, error) {
	p := Progress{}
	if err := s.tables.Create(ctx, internaltable.Sinks); err != nil {
		return p, err
	}
	err := s.progress().Scan(ctx, func(row progressRow) {
		p.Epoch, p.Round, p.Tick, p.From = row.Epoch, row.Round, row.Tick, row.From
		_ = json.Unmarshal([]byte(row.Offsets), &p.Offsets) // the offsets only detect lost records
	}, s.own())
	if err != nil {
		return p, err
	}
	// The new epoch fences the previous writer. Of two nodes that have read the same epoch, only one succeeds.
	if p.Epoch++; p.Epoch == 1 {
		return p, fenced(s.progress().Insert(ctx, progressRow{Sink: s.sink, Epoch: 1, Offsets: "{}"}))
	}
	return p, fenced(s.progress().Update(ctx, func(row *progressRow) { row.Epoch = p.Epoch }, s.own(), systable.Eq("epoch", p.Epoch-1)))
}

// Save implements Store.
func (s *tableStore) Save(ctx context.Context, p Progress) error {
	offsets := []byte("{}")
	if len(p.Offsets) > 0 {
		var err error
		if offsets, err = json.Marshal(p.Offsets); err != nil {
			return err
		}
	}
	return fenced(s.progress().Update(ctx, func(row *progressRow) {
		row.Round, row.Tick, row.From, row.Offsets = p.Round, p.Tick, p.From, string(offsets)
	}, s.own(), systable.Eq("epoch", p.Epoch)))
}

// Refuse implements Store.
func (s *tableStore) Refuse(ctx context.Context, rows []Refusal) error {
	if err := s.tables.Create(ctx, internaltable.SinkDead); err != nil {
		return err
	}
	if err := s.insertAll(ctx, rows); err != nil {
		return err
	}
	if s.dead += len(rows); s.dead < maxSinkDead/10 {
		return nil
	}
	s.dead = 0
	return s.trim(ctx)
}

// insertAll stores dead letters. A row that is too large or too deeply nested for the table must not stop the sink, so the start of its text is stored.
func (s *tableStore) insertAll(ctx context.Context, rows []Refusal) error {
	err := s.insert(ctx, rows)
	if err == nil || connect.IsOutage(err) || ctx.Err() != nil {
		return err
	}
	if half := len(rows) / 2; half > 0 {
		return errors.Join(s.insertAll(ctx, rows[:half]), s.insertAll(ctx, rows[half:]))
	}
	short := rows[0]
	start := connect.ValidText(string(short.Row[:min(len(short.Row), truncatedRowBytes)]))
	short.Row = append(connect.AppendJSONText([]byte(`{"truncated":`), start), '}')
	return s.insert(ctx, []Refusal{short})
}

// insert stores the dead letters that a previous attempt has not stored.
func (s *tableStore) insert(ctx context.Context, refused []Refusal) error {
	rows, now := make([]deadRow, len(refused)), time.Now()
	for i, r := range refused {
		rows[i] = deadRow{s.sink, deadKey{r.Tick, r.Number}, string(r.Row), deadCause{r.Reason, now}}
	}
	_, err := s.deadRows().Insert(ctx, rows...)
	return err
}

// trim deletes the oldest dead letters beyond maxSinkDead. All rows of a snapshot have the same tick, so the tick alone is not a usable boundary.
func (s *tableStore) trim(ctx context.Context) error {
	var keys []deadKey
	err := systable.Of[deadKey](s.tables, internaltable.SinkDead).Scan(ctx, func(key deadKey) { keys = append(keys, key) }, s.own())
	if err != nil || len(keys) <= maxSinkDead {
		return err
	}
	// The columns are signed, and the order must be that of the conditions below.
	slices.SortFunc(keys, func(a, b deadKey) int {
		return cmp.Or(cmp.Compare(int64(a.Tick), int64(b.Tick)), cmp.Compare(int64(a.Number), int64(b.Number)))
	})
	kept := keys[len(keys)-maxSinkDead] // the oldest that stays
	sameTick := systable.And(systable.Eq("tick", kept.Tick), systable.Less("number", kept.Number))
	_, err = s.deadRows().Delete(ctx, s.own(), systable.Or(systable.Less("tick", kept.Tick), sameTick))
	return err
}

// DeadLetters implements Store.
func (s *tableStore) DeadLetters(ctx context.Context) (dead DeadLetters, err error) {
	err = systable.Of[deadCause](s.tables, internaltable.SinkDead).Scan(ctx, func(row deadCause) {
		if dead.Count++; row.At.After(dead.At) {
			dead.Reason, dead.At = row.Reason, row.At
		}
	}, s.own())
	return dead, err
}

// ForgetRefusals implements Store.
func (s *tableStore) ForgetRefusals(ctx context.Context, before ids.Tick) error {
	_, err := s.deadRows().Delete(ctx, s.own(), systable.Less("tick", before))
	return err
}

// forget deletes the rows of a dropped sink. The progress goes last, because it is how an interrupted deletion is found again.
func (s *tableStore) forget(ctx context.Context) error {
	_, err := s.deadRows().Delete(ctx, s.own())
	if err == nil {
		_, err = s.progress().Delete(ctx, s.own())
	}
	return err
}

// takenTicks returns the tick of each sink's target.
func takenTicks(ctx context.Context, tables *systable.Store) (map[uint64]ids.Tick, error) {
	type position struct {
		Sink uint64   `json:"sink"`
		Tick ids.Tick `json:"tick"`
	}
	out := map[uint64]ids.Tick{}
	return out, systable.Of[position](tables, internaltable.Sinks).Scan(ctx, func(row position) { out[row.Sink] = row.Tick })
}
