package postgres

import (
	"context"
	"fmt"
)

// claimsTable is in the target's schema, and records which sink has written which keys. A target may also have rows of applications and of other sinks,
// which a sink must not delete when it writes all rows again.
const claimsTable = "_millrace_keys"

// claims builds the statements on claimsTable for one sink. Sinks and keys are stored as 64-bit hashes.
type claims struct {
	*statements
	name string
	sink int64
}

// completeKey is the key of a row which says that all of a sink's rows are recorded. Release bf9dab99 recorded none.
const completeKey = 0

// exclusiveKey is the key of a row which says that the target was empty when the sink first wrote to it.
const exclusiveKey = 1

// findClaims returns nil if the table does not exist and cannot be created, or if the user may not write to it.
func (s *sink) findClaims(ctx context.Context, to *statements, create bool) (*claims, error) {
	c := &claims{statements: to, name: quote(to.target.schema) + "." + quote(claimsTable), sink: int64(hashOf(s.spec.ID))}
	for {
		row, err := s.conn.row(ctx, `SELECT bool_and(has_table_privilege(to_regclass($1), p)) FROM unnest('{SELECT,INSERT,DELETE}'::text[]) p`, c.name)
		switch {
		case err != nil:
			return nil, explain(err, "cannot look up table %s", c.name)
		case row[0] == "t":
			return c, nil
		case row[0] == "f" || !create:
			return nil, nil
		}
		// This fails without the privilege, or if another sink is faster. The next lookup tells which.
		if err := s.conn.run(ctx, c.create()); err != nil && (sqlState(err) == "" || passes(sqlState(err))) {
			return nil, explain(err, "cannot create table %s", c.name)
		}
		create = false
	}
}

func (c *claims) create() string {
	return "CREATE TABLE IF NOT EXISTS " + c.name + " (sink bigint, key bigint, PRIMARY KEY (key, sink))"
}

// hash is the recorded key of a row; format selects its name in the target or in the temporary table, as for eachKey.
func (c *claims) hash(format string) string {
	return fmt.Sprintf(`hashtextextended(ROW(%s)::text COLLATE "C", %d)`, c.eachKey(format, ", "), int64(hashOf(c.target.name)))
}

// add records the keys that a batch writes.
func (c *claims) add() string {
	return fmt.Sprintf("INSERT INTO %s SELECT %d, %s FROM %s s WHERE NOT gone ORDER BY 2 ON CONFLICT DO NOTHING", c.name, c.sink, c.hash("s.%[2]s"), c.changes)
}

// release forgets the keys that a batch deletes.
func (c *claims) release() string {
	return fmt.Sprintf("DELETE FROM %s WHERE sink = %d AND key = ANY (ARRAY(SELECT %s FROM %s s WHERE gone))", c.name, c.sink, c.hash("s.%[2]s"), c.changes)
}

func (c *claims) clear() string { return fmt.Sprintf("DELETE FROM %s WHERE sink = %d", c.name, c.sink) }

// reset forgets the keys of a sink that starts over. With first, the sink has not written yet.
func (c *claims) reset(first bool) string {
	sql := fmt.Sprintf("%s AND key <> %d; %s", c.clear(), exclusiveKey, c.markComplete())
	if first {
		sql += fmt.Sprintf("; INSERT INTO %s SELECT %d, %d WHERE NOT EXISTS (SELECT FROM %s) ON CONFLICT DO NOTHING", c.name, c.sink, exclusiveKey, c.target.rows())
	}
	return sql
}

func (c *claims) exclusive() string {
	return fmt.Sprintf("EXISTS (SELECT FROM %s WHERE sink = %d AND key = %d)", c.name, c.sink, exclusiveKey)
}

func (c *claims) markComplete() string {
	return fmt.Sprintf("INSERT INTO %s VALUES (%d, %d) ON CONFLICT DO NOTHING", c.name, c.sink, completeKey)
}

func (c *claims) incomplete() string {
	return fmt.Sprintf("NOT EXISTS (SELECT FROM %s WHERE sink = %d AND key = %d)", c.name, c.sink, completeKey)
}

// own is true for a row t that the sink has written.
func (c *claims) own() string {
	return fmt.Sprintf("EXISTS (SELECT FROM %s k WHERE k.key = %s AND k.sink = %d)", c.name, c.hash("t.%[1]s"), c.sink)
}

// notForeign is true for a row t unless only other sinks have written it. It accepts a nil receiver.
func (c *claims) notForeign() string {
	if c == nil {
		return "true"
	}
	return fmt.Sprintf("coalesce((SELECT bool_or(k.sink = %d) FROM %s k WHERE k.key = %s), true)", c.sink, c.name, c.hash("t.%[1]s"))
}

// remove deletes the rows of the target that meet a condition, and forgets their keys.
func (c *claims) remove(condition string) string {
	return fmt.Sprintf("WITH removed AS (DELETE FROM %s t WHERE %s RETURNING %s AS key) DELETE FROM %s k USING removed WHERE k.key = removed.key AND k.sink = %d",
		c.target.rows(), condition, c.hash("t.%[1]s"), c.name, c.sink)
}
