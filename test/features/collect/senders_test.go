package collect

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestSystemRsyslog sends with omelasticsearch in its default and bulk modes, and to the agent over TLS as the manual configures it.
func TestSystemRsyslog(t *testing.T) {
	systems.Install(t, "senders")
	t.Parallel()
	n, port, dir := process.Start(t), freePort(t), t.TempDir()
	certs := filepath.Join(dir, "certs")
	process.Output(t, n.Program, "certs", certs, "--server", "--host", "localhost")
	startAgent(t, n, "[[syslog]]\nlisten = 'tls://127.0.0.1:%d'\ncerts = %q", port, certs)
	process.Eventually(t, func() error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		if err == nil {
			conn.Close()
		}
		return err
	})
	_, httpPort, _ := net.SplitHostPort(n.HTTP)
	config := fmt.Sprintf(`global(workDirectory=%[1]q)
module(load="imfile")
module(load="omelasticsearch")
input(type="imfile" file=%[2]q tag="shop" ruleset="out")
ruleset(name="out") {
  action(type="omelasticsearch" server="127.0.0.1" serverport="%[3]s")
  action(type="omelasticsearch" server="127.0.0.1" serverport="%[3]s" searchIndex="bulk" bulkmode="on")
  action(type="omfwd" target="127.0.0.1" port="%[4]d" protocol="tcp" TCP_Framing="octet-counted" template="RSYSLOG_SyslogProtocol23Format"
         StreamDriver="ossl" StreamDriverMode="1" StreamDriverAuthMode="x509/name" StreamDriverPermittedPeers="localhost" StreamDriver.CAFile=%[5]q)
}
`, dir, tempFile(t, "in.log", "a\ncaf\xe9\nd \"quoted\"\n"), httpPort, port, filepath.Join(certs, "ca.crt"))
	process.Background(t, exec.Command("rsyslogd", "-n", "-i", filepath.Join(dir, "pid"), "-f", tempFile(t, "rsyslog.conf", config)))
	for _, stream := range []string{"system", "bulk", "logs"} {
		await(t, n, "SELECT message FROM "+stream+" ORDER BY message", "a; caf\ufffd; d \"quoted\"")
	}
}

func TestSystemOpenTelemetrySDK(t *testing.T) {
	python := systems.Install(t, "senders")["OTEL_PYTHON"]
	t.Parallel()
	n := process.Start(t, "--max-record", "64KiB")
	process.Output(t, python, "testdata/telemetry.py", n.HTTP, n.GRPC)
	await(t, n, "SELECT service, message FROM logs ORDER BY service, message", "grpc after; grpc before; http after; http before")
	await(t, n, "SELECT service, name, attributes FROM traces ORDER BY service", `grpc checkout {"items": 3}; http checkout {"items": 3}`)
	await(t, n, "SELECT name, min(value), count(DISTINCT service) FROM metrics WHERE labels->>'le' IS NULL GROUP BY name ORDER BY name",
		"latency_count 2 2; latency_max 30 2; latency_min 10 2; latency_sum 40 2; orders 5 2")
}

// TestSystemPrometheus has Prometheus scrape the node and write the samples back.
func TestSystemPrometheus(t *testing.T) {
	systems.Install(t, "senders")
	t.Parallel()
	n := process.Start(t)
	config := fmt.Sprintf(`global: {scrape_interval: 1s}
scrape_configs: [{job_name: node, static_configs: [{targets: [%[1]q]}]}]
remote_write:
  - {url: "http://%[1]s/api/v1/write", queue_config: {batch_send_deadline: 200ms}}
  - {url: "http://%[1]s/api/v1/write?stream=other", queue_config: {batch_send_deadline: 200ms}}
`, n.HTTP)
	process.Background(t, exec.Command("prometheus", "--config.file", tempFile(t, "prometheus.yml", config), "--storage.tsdb.path", t.TempDir(),
		"--web.listen-address", fmt.Sprint("127.0.0.1:", freePort(t))))
	for _, stream := range []string{"metrics", "other"} {
		await(t, n, "SELECT DISTINCT labels->>'job' FROM "+stream+" WHERE name = 'up' AND value = 1", "node")
	}
	await(t, n, "SELECT count(*) FROM dead_letters('metrics')", "0")
}

// TestSystemJournal: with from = "end", the entries of a downtime arrive even if the first run saw none.
func TestSystemJournal(t *testing.T) {
	systems.Install(t, "senders")
	t.Parallel()
	n, dir := process.Start(t), t.TempDir()
	log := func(message string) {
		now := time.Now().UnixMicro()
		entry := fmt.Sprintf("__REALTIME_TIMESTAMP=%d\n__MONOTONIC_TIMESTAMP=%[1]d\n_BOOT_ID=%s\nMESSAGE=%s\n\n", now, strings.Repeat("1", 32), message)
		process.Output(t, "/lib/systemd/systemd-journal-remote", "--output", filepath.Join(dir, "test.journal"), tempFile(t, "entry", entry))
	}
	log("history")
	a := startAgent(t, n, "[[journal]]\ndirectory = %q\nfrom = 'end'", dir)
	a.awaitBuffered("logs")
	for _, want := range []string{"1", "1; 2"} {
		a.Kill()
		log(want[len(want)-1:])
		a.restart()
		await(t, n, "SELECT message FROM logs ORDER BY message", want)
	}
}

// TestSystemMQTT: the broker keeps messages while the agent is down, and a retained message is not stored again after a reconnection.
func TestSystemMQTT(t *testing.T) {
	url := systems.Shared(t, "mqtt").Get("MQTT_URL")
	t.Parallel()
	n := process.Start(t)
	publish := func(message string, args ...string) {
		process.Output(t, "mosquitto_pub", append([]string{"-L", url + "/sensors/a", "-q", "1", "-m", message}, args...)...)
	}
	publish("retained", "-r")
	a := startAgent(t, n, "[[mqtt]]\nurl = %q\ntopics = ['sensors/#']", url)
	await(t, n, "SELECT message FROM logs", "retained")
	a.Kill()
	publish("while down")
	a.restart()
	await(t, n, "SELECT count(*) FROM logs WHERE message = 'while down'", "1")
	publish("last")
	await(t, n, "SELECT message FROM logs ORDER BY message", "last; retained; while down")
}
