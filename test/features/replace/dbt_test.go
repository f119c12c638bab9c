package replace

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemDbt rebuilds models of each materialization below other views, with the macros that the manual recommends.
func TestSystemDbt(t *testing.T) {
	program := systems.Install(t, "dbt")["DBT"]
	n, dir, hook := start(t), t.TempDir(), newWebhook(t)
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	model := func(name, materialized, query string) {
		write("models/"+name+".sql", "{{ config(materialized='"+materialized+"') }}\n"+query)
	}
	dbt := func(args ...string) (string, error) {
		cmd := exec.Command(program, append([]string{"run", "--no-use-colors", "--no-send-anonymous-usage-stats", "--profiles-dir", "."}, args...)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "DO_NOT_TRACK=1")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	macros, err := os.ReadFile("../../../packaging/dbt/millrace.sql")
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(n.PG)
	write("macros/millrace.sql", string(macros))
	write("dbt_project.yml", "name: league\nprofile: league\n")
	write("profiles.yml", fmt.Sprintf("league: {target: dev, outputs: {dev: {type: postgres, host: %s, port: %s, user: admin, password: '', dbname: millrace, schema: dbt, threads: 2}}}", host, port))
	models := func(factor int) {
		model("bonus", "table", fmt.Sprintf("SELECT 'ants' AS team, %d AS bonus", 10*factor))
		model("wins", "view", fmt.Sprintf("SELECT team, %d AS version FROM public.scores WHERE won", factor))
		model("earned", "materialized_view", fmt.Sprintf("SELECT team, %d * count(*) AS points FROM {{ ref('wins') }} GROUP BY team -- per win", factor))
	}
	models(2)
	model("ranked", "materialized_view", "SELECT team, points + bonus AS total FROM {{ ref('earned') }} JOIN {{ ref('bonus') }} USING (team)")
	if out, err := dbt(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	n.SQL("CREATE VIEW mine AS SELECT * FROM dbt.ranked; CREATE SINK hook FROM dbt.ranked WITH (connector = 'webhook', key = 'team', url = '%s')", hook.url)
	hook.expect(t, `upsert {"team":"ants","total":22}`)

	models(3)
	if out, err := dbt("--full-refresh", "--select", "bonus", "wins", "earned"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	n.Expect("SELECT * FROM mine, dbt.wins", "[[ants 33 ants 3]]")
	n.Expect("SELECT count(*) FROM pg_class WHERE relname LIKE '%dbt%'", "[[0]]")
	if sinks := n.Show("SHOW SINKS"); len(sinks) != 1 {
		t.Errorf("sinks: %v", sinks)
	}

	model("bonus", "table", "SELECT 'ants' AS team")
	model("earned", "view", "SELECT 'ants' AS team, 0 AS points")
	if out, err := dbt("--select", "bonus", "earned"); err == nil || !strings.Contains(out, "ERROR=2") || !strings.Contains(out, "ranked would be dropped") {
		t.Errorf("incompatible models: %v\n%s", err, out)
	}
	n.Expect("SELECT * FROM mine", "[[ants 33]]")
}
