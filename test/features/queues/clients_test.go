package queues

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/systems"
)

// Other clients and Kafka's tools must behave alike with Kafka and with Millrace.
func TestSystemShareClients(t *testing.T) {
	systems.RequireAll(t)
	c := clients{python: systems.Install(t, "confluent")["CONFLUENT_PYTHON"], classpath: systems.Install(t, "kafka")["KAFKA_CLASSPATH"]}
	t.Run("Kafka", func(t *testing.T) { c.run(t, systems.Shared(t, "kafka").Get("KAFKA_BOOTSTRAP")) })
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) { c.run(t, startCluster(t, size)[0].Kafka) })
	}
}

type clients struct{ python, classpath string }

func (c clients) java(t *testing.T, args ...string) string {
	t.Helper()
	return output(t, "java", append([]string{"-XX:TieredStopAtLevel=1", "-cp", c.classpath}, args...)...)
}

func expectOutput(t *testing.T, pattern, got string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(got), " ")) {
		t.Errorf("the output does not match %q:\n%s", pattern, got)
	}
}

func (c clients) run(t *testing.T, address string) {
	const deliveries = "^ACCEPT/1 REJECT/1 RELEASE/1 RELEASE/2 RELEASE/3 RELEASE/4 RELEASE/5"
	t.Parallel()
	b := newBroker(t, address)
	b.create("python", 1)
	b.produce("python", "RELEASE", "ACCEPT", "REJECT")
	expectOutput(t, deliveries+"$", output(t, c.python, "testdata/worker.py", address, "python", "7"))
	b.awaitOffsets("python", "+0")
	b.create("java", 1)
	b.produce("java", "RELEASE", "ACCEPT", "REJECT", "RENEW")
	expectOutput(t, deliveries+" RENEW/1$", c.java(t, "testdata/Worker.java", address, "java", "9"))
	b.awaitOffsets("java", "+0")

	b.create("wide", 6)
	b.produce("wide", slices.Repeat([]string{strings.Repeat("x", 100)}, 20000)...)
	const tools, groups, configs = "org.apache.kafka.tools.", "org.apache.kafka.tools.consumer.group.ShareGroupCommand", "kafka.admin.ConfigCommand"
	tool := func(pattern, class, args string) {
		t.Helper()
		expectOutput(t, pattern, c.java(t, append([]string{class, "--bootstrap-server", address}, strings.Fields(args)...)...))
	}
	tool(", 20000, ", tools+"ShareConsumerPerformance", "--group wide --topic wide --num-records 20000 --threads 2 --timeout 60000")
	tool("java Share share", tools+"GroupsCommand", "--list")
	tool("java Empty", groups, "--list --state")
	tool("java java 0 0", groups, "--group java --topic java --reset-offsets --to-earliest --execute")
	tool(`java java 0 \S+ 0 4$`, groups, "--group java --describe --offsets --verbose")
	tool("^Delivery:1 RELEASE Delivery:1 ACCEPT$", tools+"consumer.ConsoleShareConsumer", "--group java --topic java --max-messages 2 --formatter-property print.delivery=true")
	tool("Completed", configs, "--group java --alter --add-config share.record.lock.duration.ms=20000")
	tool("share.record.lock.duration.ms=20000", configs, "--group java --describe")
	m := b.join("python", "python")
	tool(m.id+" .* python:0", groups, "--group python --describe --members")
	tool("java Successful", groups, "--group java --topic java --delete-offsets")
	tool("was successful", groups, "--group java --delete")
}
