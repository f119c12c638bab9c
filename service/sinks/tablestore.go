package sinks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/record"
)

const (

	// maxSinkDead is about how many rejected rows are kept per sink. The oldest are deleted.
	maxSinkDead = 10_000
	// truncatedRowBytes is how much is kept of a refused row that the table cannot store.
	truncatedRowBytes = 4 << 10
)

// tableStore implements Store in these tables.
type tableStore struct {
	sql  Statements
	sink uint64
	dead int // rows in internaltable.SinkDead since it was trimmed
}

func (s *tableStore) id() record.Value { return systable.BigInt(int64(s.sink)) }

// fenced takes the result of a statement that is conditional on the writer's epoch, and fails if no row had that epoch.
func fenced(tag string, err error) error {
	if err == nil && !systable.ChangedOne(tag) {
		return fault.New(fault.Unavailable, "another node has taken over this sink")
	}
	return err
}

// Begin implements Store.
func (s *tableStore) Begin(ctx context.Context) (Progress, error) {
	p := Progress{}
	if err := s.sql.MakeInternal(ctx, internaltable.Sinks); err != nil {
		return p, err
	}
	_, err := s.sql.OwnSQL(ctx, "SELECT epoch, round, tick, passed, offsets FROM _sinks WHERE sink = $1", func(d *record.Delta, i int) {
		p.Epoch, p.Round = d.Cols[0].Ints[i], uint64(d.Cols[1].Ints[i])
		p.Tick, p.From = ids.Tick(d.Cols[2].Ints[i]), ids.Tick(d.Cols[3].Ints[i])
		_ = json.Unmarshal(record.AppendText(nil, &d.Cols[4], i), &p.Offsets) // the offsets only detect lost records
	}, s.id())
	if err != nil {
		return p, err
	}
	if p.Epoch++; p.Epoch == 1 {
		err = fenced(s.sql.OwnSQL(ctx, "INSERT INTO _sinks VALUES ($1, 1, 0, 0, 0, '{}') ON CONFLICT DO NOTHING", nil, s.id()))
	} else {
		err = fenced(s.sql.OwnSQL(ctx, "UPDATE _sinks SET epoch = $2 WHERE sink = $1 AND epoch = $3", nil, s.id(), systable.BigInt(p.Epoch), systable.BigInt(p.Epoch-1)))
	}
	return p, err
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
	return fenced(s.sql.OwnSQL(ctx, "UPDATE _sinks SET round = $3, tick = $4, passed = $5, offsets = $6 WHERE sink = $1 AND epoch = $2", nil,
		s.id(), systable.BigInt(p.Epoch), systable.BigInt(int64(p.Round)), systable.BigInt(int64(p.Tick)), systable.BigInt(int64(p.From)), systable.Untyped(offsets)))
}

// Refuse implements Store.
func (s *tableStore) Refuse(ctx context.Context, rows []Refusal) error {
	if err := s.sql.MakeInternal(ctx, internaltable.SinkDead); err != nil {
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

func (s *tableStore) insert(ctx context.Context, rows []Refusal) error {
	var text strings.Builder
	text.WriteString("INSERT INTO _sink_dead VALUES ")
	values := []record.Value{s.id(), systable.Time(time.Now())}
	seen := map[[2]uint64]bool{} // a statement may insert each key only once
	for _, r := range rows {
		if id := [2]uint64{r.Tick, r.Number}; !seen[id] {
			if seen[id] = true; len(seen) > 1 {
				text.WriteString(", ")
			}
			at := len(values)
			fmt.Fprintf(&text, "($1, $%d, $%d, $%d, $%d, $2)", at+1, at+2, at+3, at+4)
			values = append(values, systable.BigInt(int64(r.Tick)), systable.BigInt(int64(r.Number)), systable.Untyped(r.Row), systable.Text(r.Reason))
		}
	}
	text.WriteString(` ON CONFLICT DO NOTHING`)
	_, err := s.sql.OwnSQL(ctx, text.String(), nil, values...)
	return err
}

// trim deletes the oldest dead letters beyond maxSinkDead. All rows of a snapshot have the same tick, so the tick alone is not a usable boundary.
func (s *tableStore) trim(ctx context.Context) error {
	var boundary []record.Value
	_, err := s.sql.OwnSQL(ctx, fmt.Sprintf("SELECT tick, number FROM _sink_dead WHERE sink = $1 ORDER BY tick DESC, number DESC LIMIT 1 OFFSET %d", maxSinkDead),
		func(d *record.Delta, i int) {
			boundary = []record.Value{s.id(), systable.BigInt(d.Cols[0].Ints[i]), systable.BigInt(d.Cols[1].Ints[i])}
		}, s.id())
	if err == nil && boundary != nil {
		_, err = s.sql.OwnSQL(ctx, "DELETE FROM _sink_dead WHERE sink = $1 AND (tick < $2 OR tick = $2 AND number <= $3)", nil, boundary...)
	}
	return err
}

// DeadLetters implements Store.
func (s *tableStore) DeadLetters(ctx context.Context) (dead DeadLetters, err error) {
	if there, err := s.sql.HasInternal(ctx, internaltable.SinkDead); err != nil || !there {
		return dead, err
	}
	_, err = s.sql.OwnSQL(ctx, `SELECT error, "time" FROM _sink_dead WHERE sink = $1`, func(d *record.Delta, i int) {
		dead.Count++
		if at := time.UnixMicro(d.Cols[1].Ints[i]); at.After(dead.At) {
			dead.Reason, dead.At = string(d.Cols[0].At(i)), at
		}
	}, s.id())
	return dead, err
}

// ForgetRefusals implements Store.
func (s *tableStore) ForgetRefusals(ctx context.Context, before ids.Tick) error {
	if there, err := s.sql.HasInternal(ctx, internaltable.SinkDead); err != nil || !there {
		return err
	}
	_, err := s.sql.OwnSQL(ctx, "DELETE FROM _sink_dead WHERE sink = $1 AND tick < $2", nil, s.id(), systable.BigInt(int64(before)))
	return err
}

// takenTicks returns the tick of each sink's target, or nil if there has never been a sink.
func (r *Runner) takenTicks(ctx context.Context) (map[uint64]ids.Tick, error) {
	if there, err := r.SQL.HasInternal(ctx, internaltable.Sinks); err != nil || !there {
		return nil, err
	}
	out := map[uint64]ids.Tick{}
	_, err := r.SQL.OwnSQL(ctx, "SELECT sink, tick FROM _sinks", func(d *record.Delta, i int) {
		out[uint64(d.Cols[0].Ints[i])] = ids.Tick(d.Cols[1].Ints[i])
	})
	return out, err
}

// forgetSink deletes the rows of a dropped sink.
func (r *Runner) forgetSink(ctx context.Context, sink uint64) error {
	if there, err := r.SQL.HasInternal(ctx, internaltable.SinkDead); err != nil {
		return err
	} else if there {
		if _, err := r.SQL.OwnSQL(ctx, "DELETE FROM _sink_dead WHERE sink = $1", nil, systable.BigInt(int64(sink))); err != nil {
			return err
		}
	}
	_, err := r.SQL.OwnSQL(ctx, "DELETE FROM _sinks WHERE sink = $1", nil, systable.BigInt(int64(sink)))
	return err
}
