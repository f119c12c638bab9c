package alerts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/service/notify"
	"github.com/millrace/millrace/views"
)

// fakeTraces answers each trace after a delay, and notes the ticks that were asked for.
type fakeTraces struct {
	delay   time.Duration
	fail    func(tick uint64) error
	catalog uint64
	ticks   []uint64
}

func (f *fakeTraces) records() *alertRecords {
	return newAlertRecords(func(ctx context.Context, _ *notify.Alert, _ string, tick uint64) (*notify.Attachment, error) {
		f.ticks = append(f.ticks, tick)
		select {
		case <-time.After(f.delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if f.fail != nil && f.fail(tick) != nil {
			return nil, f.fail(tick)
		}
		return &notify.Attachment{Records: []notify.Record{{Relation: "s"}}}, nil
	}, func() uint64 { return f.catalog })
}

// attach asks for the records of n instances, which fired at the tick 1,000,000.
func attach(t *testing.T, r *alertRecords, first, n int) []*notify.Attachment {
	var firing []*notify.Instance
	for k := range n {
		firing = append(firing, &notify.Instance{Key: fmt.Sprint(first + k), Fired: time.UnixMicro(1_000_000), Condition: "k = 1", Traceable: true})
	}
	began := time.Now()
	out := r.Attach(t.Context(), &notify.Alert{Name: "slow", Records: 5, At: time.UnixMicro(2_000_000)}, firing)
	if took := time.Since(began); took > attachTimeout {
		t.Errorf("the notification was delayed by %v", took)
	}
	for k, a := range out {
		if len(a.Records) == 0 && len(a.Warnings) == 0 {
			t.Errorf("instance %d has no records and no reason", k)
		}
	}
	return out
}

func TestStormsCostBoundedWork(t *testing.T) {
	for delay, most := range map[time.Duration]int{0: tracesPerMinute, time.Hour: int(tracingPerMinute/attachTimeout) + 1} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeTraces{delay: delay}
			r := f.records()
			for minute := range 3 {
				for message := range 20 {
					attach(t, r, (20*minute+message)*5000, 5000)
				}
				if len(f.ticks) != (minute+1)*most || len(r.kept) > keptAttachments {
					t.Errorf("delay %v: %d traces ran in %d minutes, and %d are kept", delay, len(f.ticks), minute+1, len(r.kept))
				}
				time.Sleep(time.Minute)
			}
		})
	}
}

func TestRecordsAreKeptUntilTheCatalogChanges(t *testing.T) {
	f := &fakeTraces{}
	r := f.records()
	first := attach(t, r, 0, 1)[0]
	if attach(t, r, 0, 1)[0] != first || !slices.Equal(f.ticks, []uint64{1_000_000}) {
		t.Errorf("a retry was traced again, or at the wrong tick: %v", f.ticks)
	}
	f.catalog, f.fail = 1, func(uint64) error { return errors.New("permission denied") }
	if got := attach(t, r, 0, 1)[0]; len(got.Records) > 0 || !strings.Contains(got.Warnings[0], "permission denied") {
		t.Errorf("after a revocation: %+v", got)
	}
}

func TestExpiredTickIsTracedInThePresent(t *testing.T) {
	f := &fakeTraces{fail: func(tick uint64) error {
		if tick == 0 {
			return nil
		}
		return fault.New(fault.NotFound, "too old").WithReason(views.ReasonTickNotRetained)
	}}
	if got := attach(t, f.records(), 0, 1)[0]; len(got.Records) != 1 || got.Tick != 0 || !strings.Contains(strings.Join(got.Warnings, ""), "current records") {
		t.Errorf("got %+v", got)
	}
}

func TestSampleHasTheNewestOfEachRelation(t *testing.T) {
	s := &recordSample{size: 4, rows: []notify.Record{{Relation: "table"}}}
	for _, at := range [][2]int64{{1, 3}, {0, 9}, {1, 2}, {0, 8}, {1, 1}, {0, 7}} {
		s.rows = append(s.rows, notify.Record{Relation: "stream", Partition: &at[0], Offset: &at[1]})
	}
	a := s.attachment()
	var got []string
	for _, r := range a.Records {
		got = append(got, fmt.Sprintf("%s %d/%d", r.Relation, orZero(r.Partition), orZero(r.Offset)))
	}
	if want := []string{"stream 0/9", "stream 1/2", "stream 1/3", "table 0/0"}; !slices.Equal(got, want) || !slices.Equal(a.Warnings, []string{"4 of 7 records are attached"}) {
		t.Errorf("got %q with %q, want %q", got, a.Warnings, want)
	}
}
