package privileges

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
)

// producers append records, given as JSON, to the stream events in one request.
var producers = map[string]func(u *user, values ...string) error{
	"gRPC batch": func(u *user, values ...string) error {
		p, err := u.grpc().Producer(u.context(), "events")
		if err != nil {
			return err
		}
		for _, v := range values[max(len(values)-1, 0):] { // the library may split a request
			err = errors.Join(err, p.Send(u.context(), nil, []byte(v), nil))
		}
		return errors.Join(err, p.Close(u.context()))
	},
	"gRPC AppendTogether": func(u *user, values ...string) error {
		part := client.StreamRecords{Stream: "events"}
		for _, v := range values {
			part.Records = append(part.Records, client.KeyValue{Value: []byte(v)})
		}
		_, err := u.grpc().AppendTogether(u.context(), part)
		return err
	},
	"HTTP": func(u *user, values ...string) error {
		return pageError(u.http("/ingest/events", strings.Join(values, "\n")))
	},
	"Kafka": func(u *user, values ...string) error { return produceTo(u, values[len(values)-1]) },
	"Kafka transaction": func(u *user, values ...string) error {
		return produceTo(u, values[len(values)-1], kgo.TransactionalID("t"))
	},
}

func produceTo(u *user, value string, transaction ...kgo.Opt) error {
	cl := u.kafka(transaction...)
	defer cl.Close()
	if transaction != nil {
		must(u.t, cl.BeginTransaction())
	}
	err := cl.ProduceSync(u.context(), &kgo.Record{Topic: "events", Value: []byte(value)}).FirstErr()
	if err == nil && transaction != nil {
		err = cl.EndTransaction(u.context(), kgo.TryCommit)
	}
	return err
}

func TestProducersUnderPolicies(t *testing.T) {
	t.Parallel()
	c, ann := startWithTeams(t)
	const good, foreign = `{"id": 1, "team": 1}`, `{"id": 2, "team": 2}`
	for name, send := range producers {
		if err := send(ann, good); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, bad := range []string{foreign, `{"id": 2}`, `{"id": 2, "team": 1, "team": 2}`} {
			if err := send(ann, good, bad); !strings.Contains(fmt.Sprint(err), "violates row-level security policy") && !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("%s of %s: %v", name, bad, err)
			}
		}
		if err := send(ann, good, `{"id": "two", "team": 1}`); !strings.Contains(fmt.Sprint(err), "cannot be checked") && !errors.Is(err, kerr.InvalidRecord) {
			t.Errorf("%s of an invalid record: %v", name, err)
		}
	}
	copyIn := func(text string) error {
		_, err := ann.postgres().CopyFrom(ann.context(), strings.NewReader(text), "COPY events FROM STDIN (FORMAT csv)")
		return err
	}
	must(t, copyIn("1,1\n"))
	if err := copyIn("1,1\n2,2\n"); !strings.Contains(fmt.Sprint(err), "violates row-level security policy") {
		t.Errorf("COPY: %v", err)
	}
	c.admin.awaits("SELECT count(*), max(id), (SELECT count(*) FROM dead_letters('events')) FROM events", fmt.Sprint(len(producers)+1, "|1|0"), true)
	c.admin.awaits("SELECT count(*) > 0 FROM _audit WHERE action = 'APPEND' AND role = 'ann'", "t", true)

	c.admin.do("UPDATE members SET team = 2")
	for name, send := range producers {
		if now, former := send(ann, foreign), send(ann, good); now != nil || former == nil {
			t.Errorf("%s after the membership has changed: %v, and %v", name, now, former)
		}
	}
}

func TestOpenProducerContinuesUnderNewPolicy(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.admin.do("CREATE STREAM events (tenant TEXT, n INT)")
	app := c.role("app", "INSERT ON events")
	p, err := app.grpc().Producer(app.context(), "events")
	must(t, err)
	send := func(value string) error {
		return errors.Join(p.Send(app.context(), nil, []byte(value), nil), p.Flush(app.context()))
	}
	must(t, send(`{"tenant": "b"}`))
	c.admin.do(`ALTER ROLE app SET app.tenant = 'a'; CREATE POLICY own ON events FOR INSERT WITH CHECK (tenant = current_setting('app.tenant'));
		CREATE POLICY small ON events AS RESTRICTIVE FOR INSERT WITH CHECK (n < 5); ALTER STREAM events ENABLE ROW LEVEL SECURITY`)
	must(t, send(`{"tenant": "a", "n": 4}`))
	if err := send(`{"tenant": "a", "n": 5}`); !strings.Contains(fmt.Sprint(err), `policy "small"`) {
		t.Errorf("a record that violates a policy: %v", err)
	}
}

func TestSamplesUnderPolicies(t *testing.T) {
	t.Parallel()
	c := start(t)
	post := func(u *user, value int, teams ...string) error {
		var points []string
		for _, team := range teams {
			points = append(points, fmt.Sprintf(`{"timeUnixNano": "%d", "asDouble": %d, "attributes": [{"key": "team", "value": {"stringValue": %q}}]}`, time.Now().UnixNano(), value, team))
		}
		return pageError(u.http("/api/v1/otlp/v1/metrics", `{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "up", "gauge": {"dataPoints": [`+strings.Join(points, ", ")+`]}}]}]}]}`))
	}
	must(t, post(c.admin, 1, "b"))
	app := c.role("app", "INSERT ON metrics")
	c.admin.do("CREATE POLICY own ON metrics USING (labels ->> 'team' = 'a'); ALTER STREAM metrics ENABLE ROW LEVEL SECURITY")
	must(t, post(app, 1, "a"))
	if err := post(app, 2, "a", "b"); !strings.Contains(fmt.Sprint(err), "violates row-level security policy") {
		t.Errorf("a sample of another team: %v", err)
	}
	c.admin.awaits("SELECT count(*), max(value) FROM metrics", "2|1", true)
}
