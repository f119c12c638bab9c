package changelog

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views"
)

// recordingLog records the calls of Resume.
type recordingLog struct {
	repairErr error // of RepairAt
	calls     string
}

func (l *recordingLog) RepairAt(_ context.Context, tick ids.Tick) error {
	l.calls += fmt.Sprintf("at %d, ", tick)
	return l.repairErr
}

func (l *recordingLog) RepairNow(context.Context) (ids.Tick, error) {
	l.calls += "now, "
	return 9, nil
}

func (l *recordingLog) Follow(_ context.Context, after ids.Tick) error {
	l.calls += fmt.Sprintf("follow %d", after)
	return nil
}

func TestResume(t *testing.T) {
	gone, broken := fault.New(fault.NotFound, "gone").WithReason(views.ReasonTickNotRetained), errors.New("broken")
	for _, c := range []struct {
		at             Position
		repairErr, err error
		want           string
	}{
		{Position{5, true}, nil, nil, "follow 5"},
		{Position{}, nil, nil, "now, follow 9"},
		{Position{5, false}, nil, nil, "at 5, follow 5"},
		{Position{5, false}, gone, nil, "at 5, now, follow 9"},
		{Position{5, false}, broken, broken, "at 5, "},
	} {
		log := &recordingLog{repairErr: c.repairErr}
		if err := Resume(t.Context(), log, c.at); log.calls != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %q, %v", c, log.calls, err)
		}
	}
}
