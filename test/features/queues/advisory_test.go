package queues

// advisoryRowLocks uses the only advisory locks of its cluster.
func advisoryRowLocks(a, b *session) {
	a.do("CREATE TABLE tasks (id INT PRIMARY KEY, done BOOLEAN); INSERT INTO tasks SELECT g, g = 2 FROM generate_series(1, 3000) g")
	holds := func(want string) { // and releases them
		a.Helper()
		b.expect(want, "SELECT id FROM tasks WHERE id < 9 AND NOT pg_try_advisory_xact_lock(id) ORDER BY id")
		a.expect(want, "SELECT id FROM tasks WHERE pg_advisory_unlock(id) ORDER BY id")
		a.expect("", "SELECT id FROM tasks WHERE pg_advisory_unlock(id)")
	}
	const next = "WITH c AS MATERIALIZED (SELECT id FROM tasks ORDER BY id) SELECT id FROM c WHERE pg_try_advisory_lock(id) LIMIT 1"
	a.expect("1", next)
	b.expect("2", next)
	b.expect("t", "SELECT pg_advisory_unlock(2)")
	holds("1")

	for _, c := range []struct{ query, rows, locks string }{
		{"SELECT id FROM tasks WHERE pg_try_advisory_lock(id) AND NOT done ORDER BY id LIMIT 1", "1", "1"},
		{"SELECT id FROM tasks WHERE pg_try_advisory_lock(id) AND NOT done ORDER BY id LIMIT 2", "1 3", "1 3"},
		{"SELECT id FROM tasks WHERE id < 9 AND pg_try_advisory_lock(id) ORDER BY -id LIMIT 1 OFFSET 1", "7", "7 8"},
		{"SELECT id FROM tasks WHERE CASE WHEN id > 3 THEN pg_try_advisory_lock(id) ELSE false END ORDER BY id LIMIT 1", "4", "4"},
		{"SELECT t.id FROM tasks t JOIN tasks u ON u.id = t.id - 1 WHERE pg_try_advisory_lock(t.id) AND u.done LIMIT 5", "3", "3"},
		{"SELECT * FROM tasks WHERE id IN (SELECT id FROM (SELECT id FROM tasks ORDER BY id LIMIT 50) s WHERE pg_try_advisory_lock(id) LIMIT 1)", "1|f", "1"},
		{"SELECT count(*) FROM tasks WHERE pg_try_advisory_lock(id) AND id < 3", "2", "1 2"},
		{"SELECT id, pg_try_advisory_lock(id) FROM tasks ORDER BY id LIMIT 2", "1|t 2|t", "1 2"},
		{"SELECT id, got FROM (SELECT id, pg_try_advisory_lock(id) AS got FROM tasks WHERE id = 5) s WHERE got", "5|t", "5"},
		{"SELECT count(*) FROM (SELECT pg_advisory_lock(id) FROM tasks WHERE id < 3) s", "2", "1 2"},
		{"BEGIN; DECLARE c CURSOR FOR " + next + "; FETCH c; COMMIT", "1", "1"},
	} {
		a.expect(c.rows, "%s", c.query)
		holds(c.locks)
	}
	a.expect("t t t", "SELECT pg_try_advisory_lock(7) FROM tasks WHERE id < 4")
	a.expect("t t", "SELECT pg_advisory_unlock(7) FROM tasks WHERE id < 3")
	holds("7")
	a.fails("0A000", "SELECT DISTINCT done FROM tasks WHERE pg_try_advisory_lock(id) LIMIT 1")
	a.fails("0A000", "DELETE FROM tasks WHERE pg_try_advisory_lock(id)")

	const claim = "UPDATE tasks SET done = true WHERE id = (SELECT id FROM tasks WHERE NOT done AND pg_try_advisory_xact_lock(id) ORDER BY id LIMIT 1) RETURNING id"
	a.expect("1", "BEGIN; "+claim)
	b.expect("3", claim)
	a.do("COMMIT")
	holds("")

	// The statement after the lock sees what the previous holder has committed.
	a.do("BEGIN; SELECT count(*) FROM tasks")
	b.do("UPDATE tasks SET done = true WHERE id = 4")
	a.expect("4", "SELECT id FROM tasks WHERE NOT done AND pg_try_advisory_xact_lock(id) ORDER BY id LIMIT 1")
	a.expect("t", "SELECT done FROM tasks WHERE id = 4")
}
