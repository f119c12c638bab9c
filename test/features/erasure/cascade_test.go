package erasure

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestErasureCoversItsCascade(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	n.SQL(strings.NewReplacer("SECRET", marker, "CONTROL", control).Replace(`CREATE TABLE people (id INT PRIMARY KEY, name TEXT, parent INT REFERENCES people ON DELETE CASCADE);
		CREATE TABLE cases (title TEXT, id INT PRIMARY KEY, person INT REFERENCES people ON DELETE CASCADE);
		CREATE TABLE notes (body TEXT, n INT, "case" INT REFERENCES cases ON DELETE CASCADE, PRIMARY KEY ("case", n));
		CREATE MATERIALIZED VIEW longest AS SELECT "case", max(body) AS body FROM notes GROUP BY 1;
		CREATE QUEUE reviews ON notes;
		INSERT INTO people VALUES (1, 'SECRET', NULL), (2, 'kept', NULL), (3, 'child of SECRET', 1);
		INSERT INTO cases VALUES ('SECRET case', 10, 1), ('kept case', 20, 2), ('SECRET of the child', 30, 3);
		INSERT INTO notes VALUES ('first SECRET', 1, 10), ('CONTROL', 1, 20), ('other SECRET', 2, 30)`))
	n.SQL("UPDATE notes SET body = 'second %s' WHERE n = 1 AND \"case\" = 10", marker)
	n.SQL("ERASE FROM people WHERE id = 1")
	await(t, n, "SHOW JOBS", "running", false)
	await(t, n, "SHOW ERASURES", "people.*referencing table.notes", true)
	n.Await("SELECT name, title, n.body, l.body FROM people, cases, notes n, longest l", "[[kept kept case "+control+" "+control+"]]")
	expectGone(t, n.Dir)
}
