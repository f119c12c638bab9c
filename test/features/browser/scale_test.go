package browser

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/access"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/sql/syntax"
)

// large is a cluster that would take long to make: only its answers are there.
type large struct {
	console.Backend // what isn't asked
	cluster         *millracev1.DescribeResponse
	figures         *console.Figures
}

func newLarge() *large {
	l := &large{cluster: &millracev1.DescribeResponse{Leader: "node-00", TargetReplicas: 3}, figures: &console.Figures{}}
	const nodes, partitions = 40, 4096
	for i := range nodes {
		name := fmt.Sprintf("node-%02d", i)
		l.cluster.Nodes = append(l.cluster.Nodes, &millracev1.Node{Name: name, State: "alive", Zone: fmt.Sprint("zone-", i%3), Grpc: fmt.Sprintf("10.0.0.%d:7070", i)})
	}
	for p := range uint32(partitions) {
		replicas := []string{}
		for i := range uint32(3) {
			replicas = append(replicas, l.cluster.Nodes[(p+i)%nodes].Name)
		}
		part := &millracev1.Partition{Id: p, Primary: replicas[0], Replicas: replicas, InSync: replicas}
		if p == 4000 {
			part.InSync = replicas[:2]
		}
		l.cluster.Partitions = append(l.cluster.Partitions, part)
	}
	for i := range 1000 {
		l.figures.Views = append(l.figures.Views, console.View{Name: fmt.Sprintf("view_%04d", i), State: "live"})
		l.figures.Streams = append(l.figures.Streams, console.Stream{Def: &streamv1.Stream{}, Name: fmt.Sprintf("stream_%04d", i)})
	}
	return l
}

// History returns an hour of samples that ends now, because the console shows no current rate from old ones.
func (l *large) History(context.Context, time.Time) (all []console.Series, _ error) {
	s, now := console.Series{Name: "records"}, time.Now().UnixMilli()
	for t := range int64(720) {
		s.At, s.Values = append(s.At, now-(719-t)*5000), append(s.Values, 10)
	}
	for _, n := range l.cluster.Nodes {
		for _, stream := range l.figures.Streams[:200] { // as many as a node names
			s.Node, s.Object = n.Name, stream.Name
			all = append(all, s)
		}
	}
	return all, nil
}

// Describe implements console.Backend; so do the others.
func (l *large) Describe(context.Context, *millracev1.DescribeRequest) (*millracev1.DescribeResponse, error) {
	return l.cluster, nil
}
func (l *large) Enter(r *http.Request) (*http.Request, error) { return r, nil }
func (l *large) Who(context.Context) (access.Identity, error) {
	return access.Identity{How: access.Unasked}, nil
}
func (l *large) Can(context.Context, console.Ability, string) bool  { return true }
func (l *large) Sees(context.Context, string) bool                  { return true }
func (l *large) CatalogIndex() uint64                               { return 1 }
func (l *large) Figures(context.Context) (*console.Figures, error)  { return l.figures, nil }
func (l *large) Problems(context.Context) ([]health.Problem, error) { return nil, nil }
func (l *large) Begin(context.Context) (console.Session, error)     { return emptySession{}, nil }

// Objects returns chains of five views, each of which also reads a stream.
func (l *large) Objects(context.Context) (*console.Objects, error) {
	out := &console.Objects{}
	for i, v := range l.figures.Views {
		inputs := []string{l.figures.Streams[i].Name}
		if i%5 > 0 {
			inputs = append(inputs, l.figures.Views[i-1].Name)
		}
		out.Relations = append(out.Relations, console.Relation{Name: inputs[0], Kind: syntax.ObjectStream}, console.Relation{Name: v.Name, Kind: syntax.ObjectView, Inputs: inputs})
	}
	return out, nil
}

// emptySession returns no rows for any statement.
type emptySession struct{ console.Session }

func (emptySession) Close() {}
func (emptySession) Execute(context.Context, syntax.Statement, pgwire.Output) (string, error) {
	return "SHOW", nil
}

func manyViews(t *testing.T, browser context.Context) {
	ctx, stop := context.WithCancel(context.Background())
	server := httptest.NewServer(console.New(console.Config{Node: "node-00", Serving: ctx}, newLarge(), slog.New(slog.NewTextHandler(io.Discard, nil))))
	defer server.Close()
	defer stop()
	b := (&site{url: server.URL}).tab(t, browser)
	b.largeLineage()
	for _, screen := range []struct{ path, has string }{
		{"/", "80,000/s"}, {"/streams", "800 more"}, {"/find?q=view_", "800 more"}, {"/cluster", "4,032 more partitions"},
	} {
		begun := time.Now()
		b.open(screen.path)
		b.shows(screen.has)
		t.Logf("%s takes %v", screen.path, time.Since(begun).Round(time.Millisecond))
	}
	b.shows("behind") // partition 4000, which lacks a replica, comes before those that are whole

	// The node goes: what is on the page stays, and says that it is old.
	stop()
	server.CloseClientConnections()
	server.Close()
	b.shows("This node is not responding")
	b.shows("4,032 more partitions")
	b.expected("net::ERR_")
}
