package prometheus

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
)

// targetList returns some members of the elements of a list in /api/v1/targets, or the error.
func (a api) targetList(list, members string, params ...string) string {
	data, err := a.get("targets", params...)
	var lists map[string]json.RawMessage
	var elements []map[string]any
	if err := cmp.Or(err, json.Unmarshal(data, &lists), json.Unmarshal(lists[list], &elements)); err != nil {
		return err.Error()
	}
	var lines []string
	for _, e := range elements {
		var values []string
		for name := range strings.FieldsSeq(members) {
			values = append(values, fmt.Sprint(e[name]))
		}
		lines = append(lines, strings.TrimSpace(strings.Join(values, " ")))
	}
	slices.Sort(lines)
	return strings.Join(lines, "; ")
}

func (a api) awaitList(t *testing.T, list, members, want string, params ...string) {
	t.Helper()
	process.Eventually(t, func() error { return matches(list, a.targetList(list, members, params...), want) })
}

// awaitTargets waits for the first four columns of SHOW TARGETS.
func awaitTargets(t *testing.T, n *process.Node, statement, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		var lines []string
		for _, row := range n.SQL("%s", statement) {
			lines = append(lines, strings.Join(row[:4], " "))
		}
		return matches(statement, strings.Join(lines, "; "), want)
	})
}

func TestTargets(t *testing.T) {
	t.Parallel()
	n, dir := process.Start(t), t.TempDir()
	a := api(n.HTTP)
	a.expectData(t, `{"activeTargets":[],"droppedTargets":[],"droppedTargetCounts":{},"jobs":[]}`, "targets")
	a.expectData(t, "400 bad_data...", "targets", "state", "gone")
	address, set := exporter(t, "m 1\n")
	configure := func(more string) string {
		return writeFile(t, dir, "prometheus.yml", fmt.Sprintf(`global: {scrape_interval: 200ms}
scrape_configs:
- job_name: web
  params: {key: [secret]}
  static_configs: [{targets: [%q, skipped], labels: {instance: i, job: renamed}}]
  relabel_configs: [{source_labels: [__address__], regex: skipped, action: drop}]
%s`, address, more))
	}
	path := configure("- {job_name: files, file_sd_configs: [{files: [a.json]}]}\n- {job_name: cloud, ec2_sd_configs: []}")
	args := []string{"agent", "--addr", n.GRPC, "--data", dir, "--host", "h", "--scrape", path}
	agent := launch(t, process.Binary(t), args...)
	a.awaitList(t, "activeTargets", "agent scrapePool labels scrapeUrl scrapeInterval scrapeTimeout health lastError",
		"h web map[instance:i job:renamed] http://"+address+"/metrics 200ms 200ms up")
	const jobs = "scrapePool health targets droppedTargets"
	a.awaitList(t, "jobs", jobs, "cloud down 0 0; files up 0 0; web up 1 1")
	a.awaitList(t, "jobs", "lastError", path+`: job "cloud": line 8: ec2_sd_configs is not supported...`, "scrapePool", "cloud")
	check(t, "dropped", a.targetList("activeTargets", "health", "state", "dropped"), "")
	awaitRows(t, n, "SELECT labels->>'__scrape_pool__' FROM promql('millrace_scrape_job_up == 0')", "cloud")
	awaitRows(t, n, "SELECT count(*) FROM metrics WHERE name LIKE 'millrace%' AND labels::text LIKE '%secret%'", "0")
	awaitTargets(t, n, "SHOW TARGETS", "job cloud h down; job files h up; job web h up; target web h up")

	// Only a selector with their name sees the reports.
	a.await(t, `count({__name__=~"up|millrace.*"})`, "1")
	a.expectData(t, `["__name__","instance","job","login","url"]`, "labels")

	set("")
	a.awaitList(t, "activeTargets", "health lastError", "down the target responded with status 500 Internal Server Error")
	set("m 1\n")
	a.awaitList(t, "activeTargets", "health lastError", "up")

	// A job whose file is damaged keeps its targets, and reports the error for as long as it lasts.
	discovered := `[{"targets": ["` + address + `"]}]`
	writeFile(t, dir, "a.json", discovered)
	a.awaitList(t, "activeTargets", "scrapePool health", "files up; web up")
	writeFile(t, dir, "a.json", "[")
	a.awaitList(t, "jobs", jobs, "files down 1 0", "scrapePool", "files")
	writeFile(t, dir, "a.json", discovered)
	a.awaitList(t, "jobs", jobs, "files up 1 0", "scrapePool", "files")

	configure("[")
	must(t, agent.Cmd.Process.Signal(syscall.SIGHUP))
	a.awaitList(t, "jobs", "scrapePool lastError", "cannot reload the configuration, so the previous one stays in effect...")
	configure("- {job_name: files, scrape_timeout: 1h}")
	must(t, agent.Cmd.Process.Signal(syscall.SIGHUP))
	a.awaitList(t, "jobs", jobs, "files down 1 0; web up 1 1")
	a.awaitList(t, "jobs", "lastError", "the job continues with its previous settings...", "scrapePool", "files")

	agent.Stop(syscall.SIGTERM)
	configure("")
	launch(t, process.Binary(t), args...)
	a.awaitList(t, "jobs", jobs, "web up 1 1")
	a.awaitList(t, "activeTargets", "scrapePool health", "web up")
}

// Without reports, the stream has only the samples that Prometheus would have, as long as all jobs can run.
func TestTargetsAreOptional(t *testing.T) {
	t.Parallel()
	n, dir := process.Start(t), t.TempDir()
	address, _ := exporter(t, "m 1\n")
	config := fmt.Sprintf("global: {scrape_interval: 200ms}\nscrape_configs:\n- {job_name: web, static_configs: [{targets: [%q]}]}\n", address)
	agent := launch(t, process.Binary(t), "agent", "--addr", n.GRPC, "--data", dir, "--host", "h", "--report-targets=false", "--scrape", writeFile(t, dir, "prometheus.yml", config))
	api(n.HTTP).await(t, "count(count_over_time(up[1m]) > 10)", "1")
	awaitRows(t, n, "SELECT count(DISTINCT name), count(*) FILTER (WHERE name LIKE 'millrace%') FROM metrics", "7|0")

	writeFile(t, dir, "prometheus.yml", config+"- {job_name: cloud, ec2_sd_configs: []}")
	must(t, agent.Cmd.Process.Signal(syscall.SIGHUP))
	awaitTargets(t, n, "SHOW TARGETS", "job cloud h down")
	n.SQL("ALTER STREAM metrics RENAME TO samples")
	awaitTargets(t, n, "SHOW TARGETS FROM samples", "job cloud h down")
}

func TestTargetsOfStoppedAgents(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	a := api(n.HTTP)
	report := func(instance, more string, age int64) string {
		return fmt.Sprintf(`millrace_scrape_target_duration_seconds{__scrape_agent__="h",__scrape_pool__="p",instance=%q,%s} %d=0.5`, instance, more, time.Now().Unix()-epoch-age)
	}
	a.write(t,
		report("stopped", `__scrape_interval__="1m"`, 600), report("slow", `__scrape_interval__="30m"`, 600), report("expired", "", 4000), report("ahead", "", -600),
		report("crashed", `__scrape_error__="old"`, 20), report("crashed", `__scrape_error__="new"`, 10),
		report("redundant", `__replica__="a"`, 600), report("redundant", `__replica__="b"`, 0))
	check(t, "targets", a.targetList("activeTargets", "labels health"), "map[__replica__:a instance:redundant] unknown; map[__replica__:b instance:redundant] up; "+
		"map[instance:ahead] up; map[instance:crashed] down; map[instance:slow] up; map[instance:stopped] unknown")
	if got := a.targetList("activeTargets", "lastError"); !strings.Contains(got, "new; the agent h has not reported since") {
		t.Error(got)
	}

	n.SQL(`CREATE ROLE admin SUPERUSER LOGIN PASSWORD 'p'; CREATE ROLE nobody LOGIN PASSWORD 'p'; CREATE ROLE team LOGIN PASSWORD 'p'; GRANT SELECT ON metrics TO team;
		ALTER STREAM metrics ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON metrics TO team USING (labels->>'instance' = 'slow')`)
	("nobody:p@" + a).expectData(t, "403 forbidden...", "targets")
	if _, err := process.Query("postgres://nobody:p@"+n.PG+"/millrace?sslmode=disable", "SHOW TARGETS FROM metrics"); !strings.Contains(fmt.Sprint(err), "42501") {
		t.Errorf("SHOW TARGETS without a privilege: %v", err)
	}
	check(t, "under a policy", ("team:p@"+a).targetList("activeTargets", "labels"), "map[instance:slow]")
}
