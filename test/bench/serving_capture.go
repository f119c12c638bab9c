package main

// These cases of the serving benchmark measure the CPU time that Millrace needs to capture the table of web logs from PostgreSQL.
// They do not count PostgreSQL's CPU time.

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/test/kit/poll"
)

const captureLogs = "CREATE TABLE logs WITH (connection = upstream, table = 'logs')"

// snapshotLogRows captures a table that already has the rows.
func (b *bench) snapshotLogRows(s serving, server *sqlServer, rows *logRows) (float64, error) {
	upstream, err := b.startUpstream(s, server, rows)
	if err != nil {
		return 0, err
	}
	defer upstream.stop()
	if err := b.sendCSV(s, upstream, rows); err != nil {
		return 0, err
	}
	return b.loadCost(s, server, nil, func() error {
		if _, err := b.psql(s, server, nil, "-c", captureLogs); err != nil {
			return err
		}
		return b.awaitCaptured(s, server, len(rows.json))
	}, rows.countCheck())
}

// captureLogRows captures rows that are inserted after the snapshot.
func (b *bench) captureLogRows(s serving, server *sqlServer, rows *logRows) (float64, error) {
	upstream, err := b.startUpstream(s, server, rows)
	if err != nil {
		return 0, err
	}
	defer upstream.stop()
	// When this row has arrived, the snapshot is over.
	if _, err := b.psql(s, upstream, nil, "-c", "INSERT INTO logs (id) VALUES (0)"); err != nil {
		return 0, err
	}
	if _, err := b.psql(s, server, nil, "-c", captureLogs); err != nil {
		return 0, err
	}
	if err := b.awaitCaptured(s, server, 0); err != nil {
		return 0, err
	}
	return b.loadCost(s, server, nil, func() error {
		if err := b.sendCSV(s, upstream, rows); err != nil {
			return err
		}
		return b.awaitCaptured(s, server, len(rows.json))
	}, rows.countCheck()+" WHERE id > 0")
}

// startUpstream starts PostgreSQL with the empty table, and creates the server's connection to it.
func (b *bench) startUpstream(s serving, server *sqlServer, rows *logRows) (*sqlServer, error) {
	upstream, err := b.startPostgres(s.tools, false, "-c", "wal_level=logical")
	if err != nil {
		return nil, err
	}
	if _, err = b.psql(s, upstream, nil, "-c", rows.createTable()); err == nil {
		_, err = b.psql(s, server, nil, "-c", fmt.Sprintf("CREATE CONNECTION upstream WITH (type = 'postgres', url = '%s')", postgresURL(upstream.address)))
	}
	if err != nil {
		upstream.stop()
		return nil, err
	}
	return upstream, nil
}

// awaitCaptured waits for one row. It reads by key, because the CPU time of a scan would count as that of the capture.
func (b *bench) awaitCaptured(s serving, server *sqlServer, id int) error {
	return poll.Poller{Limit: pipelineTimeout, Min: 100 * time.Millisecond, Max: time.Second}.Run(func() error {
		return b.expectTrue(s, server, fmt.Sprint("SELECT true FROM logs WHERE id = ", id))
	})
}
