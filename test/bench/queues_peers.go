package main

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

func (b *bench) startShareKafka() (s queueSystem, stop func(), err error) {
	tools, err := b.newKafkaTools()
	if err != nil {
		return s, nil, err
	}
	kafka, err := tools.start(1, "page cache", "share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n")
	if err != nil {
		return s, nil, err
	}
	return queueSystem{name: "Kafka", cpu: (&pipelineServers{procs: kafka.procs}).cpu, create: shareGroupsOf(kafka.bootstrap)}, kafka.stop, nil
}

// startRabbitMQ uses the script of the system tests, which turns off the busy waiting of Erlang's schedulers.
func (b *bench) startRabbitMQ() (s queueSystem, stop func(), err error) {
	dir := filepath.Join(b.dir, "rabbitmq")
	script := func(action string) ([]byte, error) {
		cmd := exec.Command("test/kit/systems/rabbitmq.sh", action)
		cmd.Env, cmd.Stderr = append(os.Environ(), "DATA="+dir), os.Stderr
		return cmd.Output()
	}
	out, err := script("start")
	if err != nil {
		return s, nil, err
	}
	stop = func() { _, _ = script("stop") } // the server also stops when this process exits
	url, _, _ := strings.Cut(strings.TrimPrefix(string(out), "RABBITMQ_URL="), "\n")
	text, err := os.ReadFile(filepath.Join(dir, "data", "peer@localhost.pid"))
	pid, invalid := strconv.Atoi(strings.TrimSpace(string(text)))
	return queueSystem{name: "RabbitMQ", cpu: func() float64 { return processCPU(pid) }, create: quorumQueuesOf(url)}, stop, cmp.Or(err, invalid)
}
