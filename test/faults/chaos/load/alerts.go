package load

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/test/faults/chaos/check"
)

// Alarms go on and off, and a receiver of alerts, which this process is, hears of it. An alarm is on while its number is odd: a statement that is
// late changes nothing.
const (
	createAlarms = `CREATE TABLE alarms (name TEXT PRIMARY KEY, n BIGINT NOT NULL)`
	fillAlarms   = `INSERT INTO alarms VALUES ('a', 0), ('b', 0), ('c', 0), ('d', 0) ON CONFLICT DO NOTHING`
	createAlarm  = `CREATE ALERT alarm WITH (notify = 'here') AS SELECT name FROM alarms WHERE n % 2 = 1`
)

var alarmNames = []string{"a", "b", "c", "d"}

// receiver is a webhook that is away at times.
type receiver struct {
	judge  *check.Alerts
	server *http.Server
	mode   atomic.Int32

	serving sync.WaitGroup
}

// What a receiver does.
const (
	takes  = iota
	away   // it takes nothing, and says so
	broken // it takes what it is told, and says that it failed
	mute   // it hangs up without a word, whether it took the message or not
	modes
)

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	mode := r.mode.Load()
	if mode == away {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	var body struct {
		Alerts []struct {
			Status   string
			Labels   map[string]string
			StartsAt string
		}
	}
	if err := json.NewDecoder(req.Body).Decode(&body); err != nil {
		if req.Context().Err() == nil { // its sender may have died
			w.WriteHeader(http.StatusBadRequest)
		}
		return
	}
	var told []check.Told
	for _, a := range body.Alerts {
		if a.Labels["alertname"] == "alarm" { // else the cluster tells how it is
			told = append(told, check.Told{Instance: a.Labels["name"], Fires: a.Status == "firing", Since: a.StartsAt})
		}
	}
	if len(told) > 0 && (mode != mute || rand.IntN(2) == 0) {
		r.judge.Message(req.Header.Get("Idempotency-Key"), told, time.Now())
	}
	switch mode {
	case broken:
		w.WriteHeader(http.StatusInternalServerError)
	case mute:
		panic(http.ErrAbortHandler)
	}
}

// setupAlerts starts the receiver and makes the alert.
func (l *Load) setupAlerts(ctx context.Context) error {
	at, err := net.Listen("tcp", net.JoinHostPort(l.c.Here(), "0"))
	if err != nil {
		return err
	}
	l.hook = &receiver{judge: check.NewAlerts(l.f)}
	l.hook.server = &http.Server{Handler: l.hook, ReadTimeout: 10 * time.Second}
	l.hook.serving.Go(func() { _ = l.hook.server.Serve(at) }) // it says that it was closed
	create := fmt.Sprintf("CREATE RECEIVER here WITH (type = 'webhook', url = 'http://%s')", at.Addr())
	for _, sql := range []string{create, createAlarms, fillAlarms, createAlarm} {
		if err := l.insist(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

// alarm lets alarms go on and off until ctx ends.
func (l *Load) alarm(ctx context.Context) {
	counts := map[string]int{}
	for ; ctx.Err() == nil; sleep(ctx, time.Second+rand.N(8*time.Second)) {
		name := alarmNames[rand.IntN(len(alarmNames))]
		counts[name]++
		n := counts[name]
		done := l.hook.judge.Change(name, n%2 == 1, time.Now())
		sql := fmt.Sprintf("UPDATE alarms SET n = %d WHERE name = '%s' AND n = %d", n, name, n-1)
		// What was begun is finished, that it is known what is true in the end.
		for {
			nodes := l.c.Nodes()
			if _, _, err := execute(context.WithoutCancel(ctx), nodes[rand.IntN(len(nodes))], nil, sql, l.newest.Load()); err == nil {
				break
			}
			time.Sleep(200 * time.Millisecond)
		}
		done(time.Now())
	}
}

// disturbReceiver lets the receiver be away for some seconds, now and then.
func (l *Load) disturbReceiver(ctx context.Context) {
	for ctx.Err() == nil {
		sleep(ctx, 6*time.Second+rand.N(10*time.Second))
		l.hook.mode.Store(1 + rand.Int32N(modes-1))
		sleep(ctx, rand.N(4*time.Second))
		l.hook.mode.Store(takes)
	}
}

// AwaitAlerts waits until the receiver knows what is true.
func (l *Load) AwaitAlerts(ctx context.Context, patience time.Duration) string {
	for end := time.Now().Add(patience); ; sleep(ctx, 100*time.Millisecond) {
		if why := l.hook.judge.Settled(); why == "" || time.Now().After(end) || ctx.Err() != nil {
			return why
		}
	}
}

// Told is how many messages the receiver of alerts got.
func (l *Load) Told() int { return l.hook.judge.Count() }

// Close ends the receiver of alerts.
func (l *Load) Close() {
	if l.hook != nil {
		l.hook.server.Close()
		l.hook.serving.Wait()
	}
}
