package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// kafkaServers are nodes that Kafka's tools speak with, ours or Kafka's own.
type kafkaServers struct {
	name      string
	nodes     int
	bootstrap string
	procs     []*proc
	cpu       func() float64
	stop      func()
}

// ownServers starts a cluster of ours.
func (b *bench) ownServers(n int) (*kafkaServers, error) {
	c, err := b.cluster(n, partitionsFor(n))
	if err != nil {
		return nil, err
	}
	var at []string
	for _, p := range c.procs {
		at = append(at, p.kafka)
	}
	return &kafkaServers{name: "Millrace", nodes: n, bootstrap: strings.Join(at, ","), procs: c.procs, cpu: c.cpu, stop: c.stop}, nil
}

// kafkaFlushes are Kafka's settings for when it is on the disk: its own, and ours.
var kafkaFlushes = []struct{ name, property string }{{"page cache", ""}, {"fsync", "log.flush.interval.messages=1\n"}}

// start starts Kafka, each node broker and controller, as its scripts do.
func (t *kafkaTools) start(n int, flush, property string) (_ *kafkaServers, err error) {
	ports, err := freePorts(2 * n)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(t.b.dir, "kafka-")
	if err != nil {
		return nil, err
	}
	c := &nodes{}
	s := &kafkaServers{name: "Kafka, " + flush, nodes: n, cpu: c.cpu, stop: c.stop}
	defer func() {
		if err != nil {
			c.stop()
		}
	}()
	var at, voters []string
	for i := range n {
		at, voters = append(at, fmt.Sprintf("127.0.0.1:%d", ports[i])), append(voters, fmt.Sprintf("%d@127.0.0.1:%d", i+1, ports[n+i]))
	}
	s.bootstrap = strings.Join(at, ",")
	for i := range n {
		file := filepath.Join(dir, fmt.Sprintf("%d.properties", i+1))
		text := fmt.Sprintf("process.roles=broker,controller\nnode.id=%d\ncontroller.quorum.voters=%s\nlisteners=PLAINTEXT://%s,CONTROLLER://127.0.0.1:%d\n"+
			"advertised.listeners=PLAINTEXT://%s\ncontroller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n"+
			"log.dirs=%s/%d\nlog.segment.delete.delay.ms=1000\nmin.insync.replicas=%d\noffsets.topic.replication.factor=%d\ngroup.initial.rebalance.delay.ms=0\n%s",
			i+1, strings.Join(voters, ","), at[i], ports[n+i], at[i], dir, i+1, n/2+1, n, property)
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			return nil, err
		}
		java := []string{"-Xms1G", "-Xmx1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
			"-XX:+ExplicitGCInvokesConcurrent", fixedCompilerThreads, "-Djava.awt.headless=true", "-cp", t.classpath}
		if out, err := exec.CommandContext(t.b.ctx, "java", append(java, "kafka.tools.StorageTool", "format", "-t", "TWlsbHJhY2VCZW5jaDAwMA", "-c", file)...).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("format Kafka's folder: %w: %s", err, out)
		}
		p, err := t.b.launch(exec.CommandContext(t.b.ctx, "java", append(java, "kafka.Kafka", file)...))
		if err != nil {
			return nil, err
		}
		c.procs = append(c.procs, p)
	}
	s.procs = c.procs
	for until := time.Now().Add(startTimeout); ; {
		if _, err = t.run("TopicCommand", "--bootstrap-server", s.bootstrap, "--list"); err == nil {
			return s, nil
		}
		if time.Now().After(until) {
			return nil, fmt.Errorf("the Kafka beside isn't ready after %s: %w", startTimeout, err)
		}
	}
}

// freePorts returns ports that nobody listened on a moment ago.
func freePorts(n int) (ports []int, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}
