package mysql

import (
	"context"
	"fmt"
	"strings"

	logged "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connect"
)

// After an outage whose changes the cluster could not retain, the sink receives all rows and has to delete the others. The rows do not show who wrote them, so
// the sink does that on its own only in a table that it has had to itself since the table was empty.

const (
	// ownersTable has a row for each sink that writes to a table of its database.
	ownersTable = "_millrace_targets"
	// keptTable is a temporary table with the digests of the keys that a replacement keeps.
	keptTable = "_millrace_kept"
)

func (s *sink) owners() string { return quote(s.to.schema) + "." + quote(ownersTable) }

// ignoreUnavailable drops the errors of a user who may not create or use ownersTable. Such a sink owns no table.
func ignoreUnavailable(err error) error {
	if code := codeOf(err); code == logged.ER_TABLEACCESS_DENIED_ERROR || code == logged.ER_DBACCESS_DENIED_ERROR || isMissingTable(err) {
		return nil
	}
	return err
}

// register records that this sink writes to its table, and whether it is the only writer.
func (s *sink) register(ctx context.Context) error {
	insert := "INSERT IGNORE INTO " + s.owners() + " VALUES (?, ?, FALSE)"
	_, err := s.conn.run(ctx, insert, s.spec.ID, s.to.name)
	if isMissingTable(err) {
		if _, err = s.conn.run(ctx, "CREATE TABLE IF NOT EXISTS "+s.owners()+
			" (sink VARBINARY(255), target VARBINARY(255), sole_writer BOOLEAN NOT NULL, PRIMARY KEY (target, sink)) ENGINE = InnoDB"); err == nil {
			_, err = s.conn.run(ctx, insert, s.spec.ID, s.to.name)
		}
	}
	if err != nil {
		return ignoreUnavailable(err)
	}
	_, shared, err := s.ownership(ctx)
	if err != nil {
		return err
	}
	filled, err := s.Filled(ctx)
	if err != nil || filled && !shared {
		return ignoreUnavailable(err) // a sink that only inserts needs no SELECT privilege
	}
	return s.setSoleWriter(ctx, !shared)
}

func (s *sink) setSoleWriter(ctx context.Context, sole bool) error {
	_, err := s.conn.run(ctx, "UPDATE "+s.owners()+" SET sole_writer = ? WHERE target = ?", sole, s.to.name)
	return ignoreUnavailable(err)
}

// ownership reports whether this sink wrote all rows of its table, and whether another sink writes to the table.
func (s *sink) ownership(ctx context.Context) (sole, shared bool, err error) {
	rows, err := s.conn.query(ctx, "SELECT sink, sole_writer FROM "+s.owners()+" WHERE target = ?", s.to.name)
	for _, r := range rows {
		sole, shared = sole || r[0] == s.spec.ID && r[1] == "1", shared || r[0] != s.spec.ID
	}
	return sole && !shared, shared, ignoreUnavailable(err)
}

// prepareReplacement creates keptTable. It must run outside the transaction.
func (s *sink) prepareReplacement(ctx context.Context) error {
	name := quote(s.to.schema) + "." + keptTable
	if _, err := s.conn.run(ctx, "DROP TEMPORARY TABLE IF EXISTS "+name); err != nil {
		return err
	}
	_, err := s.conn.run(ctx, "CREATE TEMPORARY TABLE "+name+" (_millrace_digest BINARY(32) PRIMARY KEY) ENGINE = InnoDB")
	return err
}

// removeOthers deletes the rows whose keys are not in a commit that has all rows.
func (s *sink) removeOthers(ctx context.Context, c *connect.Commit) error {
	sole, _, err := s.ownership(ctx)
	if err != nil {
		return err
	}
	if c.Resync && !sole {
		s.spec.Log.Warn("RESYNC deletes no rows, because the table may have rows of other writers", "table", s.to.sql(), "see", s.owners())
		return nil
	}
	parts := make([]string, len(s.spec.Key))
	for i, k := range s.spec.Key {
		parts[i] = "IFNULL(HEX(CAST(" + s.bindings[k].expression() + " AS BINARY)), 'null')"
	}
	kept, digest := quote(s.to.schema)+"."+keptTable, "UNHEX(SHA2(CONCAT_WS(',', "+strings.Join(parts, ", ")+"), 256))"
	if err = s.markKept(ctx, c, fmt.Sprintf("INSERT IGNORE INTO %s SELECT %s FROM %s WHERE ", kept, digest, s.to.sql())); err != nil {
		return err
	}
	others := fmt.Sprintf("FROM %s WHERE NOT EXISTS (SELECT 1 FROM %s WHERE _millrace_digest = %s)", s.to.sql(), kept, digest)
	if !sole {
		rows, err := s.conn.query(ctx, "SELECT 1 "+others+" LIMIT 1")
		if len(rows) > 0 {
			return fmt.Errorf("table %s may have rows of other writers: %w", s.to.sql(), connect.ErrCantReplace)
		}
		return err
	}
	_, err = s.conn.run(ctx, "DELETE "+others)
	return err
}

// markKept runs a statement for the target's rows that have the commit's keys.
func (s *sink) markKept(ctx context.Context, c *connect.Commit, statement string) error {
	var conditions []string
	flush := func() error {
		defer func() { conditions = conditions[:0] }()
		return s.withKeys(conditions, func(condition string) error {
			_, err := s.conn.run(ctx, statement+condition)
			return err
		})
	}
	for change, err := range c.Changes {
		if err != nil {
			return err
		}
		if condition, ok := s.where(change); ok && !change.Delete {
			conditions = append(conditions, condition)
		}
		if len(conditions) == statementRows {
			if err = flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}
