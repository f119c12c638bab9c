package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// defaultsPeers prints what ClickHouse and a Kafka broker need for the records of the benchmark of the defaults. Each begins with a run that
// is not measured.
func (b *bench) defaultsPeers(c comparison, events [][]byte) error {
	load, err := b.clickHouseLoads(c.runs, events)
	if err != nil {
		return fmt.Errorf("ClickHouse: %w", err)
	}
	store, replay, err := b.brokerRuns(c, events)
	if err != nil {
		return fmt.Errorf("the Kafka broker: %w", err)
	}
	fmt.Println()
	printHeader("a million records", "CPU s")
	for _, figure := range []struct {
		name string
		runs
	}{{"ClickHouse: loading with a view", load}, {"Kafka: storing", store}, {"Kafka: replay", replay}} {
		printRow(figure.name, figure.String())
		err = errors.Join(err, b.write(row{"defaults_peer", figure.median(), "CPU s", map[string]any{"figure": figure.name}}))
	}
	return err
}

func (b *bench) clickHouseLoads(n int, events [][]byte) (all runs, err error) {
	file, dir := filepath.Join(b.dir, "logs.jsonl"), filepath.Join(b.dir, "clickhouse")
	defer os.Remove(file)
	if err := os.WriteFile(file, bytes.Join(events, []byte("\n")), 0o644); err != nil {
		return nil, err
	}
	for range n {
		said, err := b.historyScript(&datasets[0], "load.py", file, dir)
		if err := errors.Join(err, os.RemoveAll(dir)); err != nil {
			return nil, err
		}
		seconds, err := strconv.ParseFloat(string(bytes.TrimSpace(said)), 64)
		if err != nil {
			return nil, err
		}
		all = append(all, seconds/float64(len(events))*1e6)
	}
	return all, nil
}

// brokerRuns does not count the time of the JVM's compilers.
func (b *bench) brokerRuns(c comparison, events [][]byte) (store, replay runs, err error) {
	tools, err := b.newKafkaTools()
	if err != nil {
		return nil, nil, err
	}
	broker, err := tools.start(1, "page cache", "")
	if err != nil {
		return nil, nil, err
	}
	defer broker.stop()
	servers, millions := &pipelineServers{procs: broker.procs}, float64(len(events))/1e6
	for run := range c.runs + 1 {
		topic := fmt.Sprint(logsTopic, run)
		if err := tools.create(broker, topic); err != nil {
			return nil, nil, err
		}
		begin := servers.cpu()
		if err := b.produceLogs(broker.bootstrap, topic, events, c.codec); err != nil {
			return nil, nil, err
		}
		stored := servers.cpu()
		if err := b.consumeLogs(broker.bootstrap, topic, len(events)); err != nil {
			return nil, nil, err
		}
		store, replay = append(store, (stored-begin)/millions), append(replay, (servers.cpu()-stored)/millions)
	}
	return store[1:], replay[1:], nil
}
