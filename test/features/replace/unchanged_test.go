package replace

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// TestUnchangedDefinition truncates the input before each step, so that a total survives only if the view is not rebuilt.
func TestUnchangedDefinition(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const define = "CREATE OR REPLACE MATERIALIZED VIEW tot" + allowLoss + "AS SELECT sum(weigh(n)) AS n FROM valid"
	n.SQL(`CREATE STREAM ev (n BIGINT); CREATE VIEW valid AS SELECT n FROM ev WHERE n > 0; CREATE FUNCTION weigh(n BIGINT) RETURNS BIGINT RETURN n;
		%s; CREATE MATERIALIZED VIEW above AS SELECT n > 0 AS kept FROM tot`, define)
	for _, c := range []struct {
		statements string
		kept       bool
	}{
		{define, true},
		{"create or replace materialized view tot as /* reformatted */ select sum( weigh(n) ) as n from valid", true},
		{"CREATE OR REPLACE VIEW valid AS SELECT n FROM ev WHERE n > 0; CREATE OR REPLACE FUNCTION weigh(n BIGINT) RETURNS BIGINT RETURN n;" + define, true},
		{"ALTER STREAM ev ADD COLUMN note TEXT;" + define, true},
		{"ALTER MATERIALIZED VIEW tot REBUILD" + allowLoss, false},
		{"CREATE OR REPLACE FUNCTION weigh(n BIGINT) RETURNS BIGINT RETURN 2 * n;" + define, false},
		{"CREATE OR REPLACE VIEW valid AS SELECT n FROM ev WHERE n > 1;" + define, false},
		{define + " WHERE n < 9", false},
	} {
		n.SQL("INSERT INTO ev VALUES (5); SELECT * FROM above")
		n.SQL("TRUNCATE ev")
		got := n.SQL("%s; ALTER MATERIALIZED VIEW tot WAIT FOR REPLACEMENT; SELECT (kept IS TRUE)::text FROM above", c.statements)
		if got[0][0] != fmt.Sprint(c.kept) {
			t.Errorf("%s: the total was kept: %v", c.statements, got)
		}
	}
}
