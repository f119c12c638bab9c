package defaults

import (
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestCollectedValuesBelongTogether(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	const lists = "array_agg(name) AS names, array_agg(points) AS points, string_agg(name, '-') AS joined, jsonb_agg(-points) AS negated"
	n.SQL("CREATE TABLE scores (name TEXT, points INT, team INT); CREATE MATERIALIZED VIEW listed AS SELECT " + lists + " FROM scores")
	n.SQL("INSERT INTO scores VALUES ('bo', 1, 1), ('cy', 5, 1), ('ada', 9, 1), ('ada', 7, 1); DELETE FROM scores WHERE name = 'cy'")
	for _, query := range []string{
		"SELECT " + lists + " FROM scores",
		"SELECT " + lists + " FROM (SELECT * FROM scores ORDER BY team) s",
		"SELECT * FROM listed",
		"SELECT array_agg(name) OVER (), array_agg(points) OVER (), string_agg(name, '-') OVER (), jsonb_agg(-points) OVER () FROM scores LIMIT 1",
	} {
		n.Expect(query, "[[{ada,ada,bo} {7,9,1} ada-ada-bo [-7, -9, -1]]]")
	}
}
