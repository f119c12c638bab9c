package examples

import (
	"fmt"
	"testing"
	"time"
)

type reading struct {
	Machine string
	Data    struct {
		Ms                 int64
		Celsius, Vibration float64
	}
	at, arrived time.Time
}

// The data ends with open windows and waiting rows, so only max_behind can complete the results.
func TestSensors(t *testing.T) {
	t.Parallel()
	const maxBehind, size = 5 * time.Second, 2 * time.Second
	r := start(t, "sensors", "7s")

	// A busy machine can delay readings beyond max_behind, so the expected rows depend on the times of arrival.
	arrivals, _ := r.query("SELECT machine, at, _time FROM readings")
	arrived := map[string]time.Time{}
	for _, a := range arrivals {
		arrived[fmt.Sprint(a[0], a[1].(time.Time).UnixMilli())] = a[2].(time.Time)
	}
	readings := decode[reading](r, "readings")
	for i := range readings {
		x := &readings[i]
		x.at, x.arrived = time.UnixMilli(x.Data.Ms), arrived[fmt.Sprint(x.Machine, x.Data.Ms)]
	}
	limits := map[string]float64{"lathe-1": 70, "lathe-2": 70, "mill-1": 75, "mill-2": 75, "press-1": 85, "press-2": 85}
	var summaries, heats, status []row
	spikes := []row{{"none", nil, nil}} // all planted spikes may have been late
	for machine, list := range groupBy(readings, func(x reading) string { return x.Machine }) {
		inWindow := filter(list, func(x reading) bool { return x.arrived.Sub(x.at.Truncate(size).Add(size)) < maxBehind })
		for window, in := range groupBy(inWindow, func(x reading) time.Time { return x.at.Truncate(size) }) {
			celsius, vibration := 0.0, 0.0
			for _, x := range in {
				celsius, vibration = celsius+x.Data.Celsius, max(vibration, x.Data.Vibration)
			}
			summaries = append(summaries, row{machine, window, len(in), celsius / float64(len(in)), vibration})
		}
		heat, inTime := 0.0, filter(list, func(x reading) bool { return x.arrived.Sub(x.at) < maxBehind })
		for i, x := range inTime {
			heat = max(0, 0.95*heat+x.Data.Celsius-limits[machine])
			heats = append(heats, row{machine, x.at, heat})
			sum, previous := 0.0, inTime[max(0, i-20):i]
			for _, p := range previous {
				sum += p.Data.Vibration
			}
			if x.Data.Vibration*float64(len(previous)) > 2*sum {
				spikes = append(spikes, row{machine, x.at, sum / float64(len(previous))})
			}
		}
		status = append(status, row{machine, heat, "silent"})
	}
	r.expect(summaries, "SELECT * FROM summaries")
	r.expect(heats, "SELECT machine, at, heat FROM heat")
	r.expect(spikes, "SELECT machine, at, usual FROM spikes UNION ALL SELECT 'none', NULL, NULL")
	r.expect(status, "SELECT machine, heat, status FROM machine_status")
	r.expect([]row{{len(limits)}}, "SELECT count(*) FROM machine_trouble WHERE status = 'silent' AND _state <> 'resolved'")
	r.expectHealthy()
}
