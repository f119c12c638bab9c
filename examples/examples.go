// Package examples holds the applications that millrace demo runs. Each directory has an application's SQL, its data generator and
// its clients. The package performs no I/O.
package examples

import (
	"embed"
	"io/fs"
	"iter"
	"time"

	"github.com/millrace/millrace/examples/feeds"
	"github.com/millrace/millrace/examples/fraud"
	"github.com/millrace/millrace/examples/internal/sim"
	"github.com/millrace/millrace/examples/logs"
	"github.com/millrace/millrace/examples/orders"
	"github.com/millrace/millrace/examples/pricing"
	"github.com/millrace/millrace/examples/sensors"
	"github.com/millrace/millrace/examples/sports"
	"github.com/millrace/millrace/examples/stocks"
	"github.com/millrace/millrace/examples/trucks"
)

// Files has the SQL, the web pages and the Python programs, under their paths in this directory.
//
//go:embed */*.sql */*.html */*.js */*.py live.js style.css
var Files embed.FS

// Example is one application. Its directory has schema.sql and dashboard.sql, which creates a dashboard of the example's name.
type Example struct {
	Name, Summary string
	// Watch is a query with a few rows that shows the application at work.
	Watch string
	// History is how much data from the past is loaded first, so that the charts do not start empty.
	History time.Duration
	// Consumer is the Python program in the directory, if there is one. Its argument is a node's HTTP URL, or with Postgres its
	// PostgreSQL URL.
	Consumer string
	Postgres bool

	generator func(*sim.World) sim.Generator
}

// All lists the examples.
var All = []*Example{
	{
		Name: "fraud", Summary: "fraud detection: card testing and impossible travel", generator: fraud.New, History: 5 * time.Minute,
		Watch:    "SELECT at, card, rule, detail FROM fraud_cases ORDER BY at DESC, card LIMIT 8",
		Consumer: "block_cards.py", Postgres: true,
	},
	{
		Name: "pricing", Summary: "demand pricing: fares that follow the requests and free drivers in each zone", generator: pricing.New, History: 3 * time.Minute,
		Watch:    "SELECT * FROM prices ORDER BY surge DESC, zone",
		Consumer: "quote.py",
	},
	{
		Name: "trucks", Summary: "truck routing: fastest routes and arrival times under changing traffic", generator: trucks.New, History: time.Minute,
		Watch: "SELECT truck, depot, junction, via, minutes FROM arrivals ORDER BY minutes, truck LIMIT 8",
	},
	{
		Name: "feeds", Summary: "social feeds: a live timeline for each reader, and trending hashtags", generator: feeds.New, History: 5 * time.Minute,
		Watch: "SELECT author, body, likes FROM feed WHERE reader = 'ada' ORDER BY at DESC LIMIT 8",
	},
	{
		Name: "stocks", Summary: "stock updates: a ticker, candles, moving averages and order flow", generator: stocks.New, History: 5 * time.Minute,
		Watch: "SELECT symbol, price, round(100 * change, 2) AS percent, round(average, 2) AS average, bought, sold FROM ticker ORDER BY symbol",
	},
	{
		Name: "sensors", Summary: "factory sensors: overheating, vibration spikes and machines that fall silent", generator: sensors.New,
		Watch: "SELECT machine, celsius, max_celsius, round(heat, 1) AS heat, status FROM machine_status ORDER BY machine",
	},
	{
		Name: "sports", Summary: "sports scores: a scoreboard and a league table that moves with every goal", generator: sports.New, History: 85 * time.Second,
		Watch: "SELECT home, home_goals || ':' || away_goals AS score, away, minute FROM scoreboard ORDER BY home",
	},
	{
		Name: "logs", Summary: "server logs: traffic, latency and error alerts from raw access log lines", generator: logs.New, History: 5 * time.Minute,
		Watch:    "SELECT endpoint, requests, errors, round(p95_ms) AS p95_ms FROM endpoints ORDER BY requests DESC",
		Consumer: "tail_errors.py",
	},
	{
		Name: "orders", Summary: "order processing: work queues for loyalty points and payment reminders", generator: orders.New, History: 2 * time.Minute,
		Watch:    "SELECT * FROM unpaid ORDER BY id DESC LIMIT 8",
		Consumer: "worker.py", Postgres: true,
	},
}

// Find returns the example with a name, or nil.
func Find(name string) *Example {
	for _, e := range All {
		if e.Name == name {
			return e
		}
	}
	return nil
}

// HasPage reports whether the example has a web page, which is index.html in its directory.
func (e *Example) HasPage() bool {
	_, err := fs.Stat(Files, e.Name+"/index.html")
	return err == nil
}

// Record is one record for a stream or table.
type Record = sim.Record

// Generate returns the example's endless data: for each step of a tenth of a second from start on, its time and its records. The same
// seed and start give the same records.
func (e *Example) Generate(seed uint64, start time.Time) iter.Seq2[time.Time, []Record] {
	return sim.Run(e.generator, seed, start)
}
