package upgrade

// newFeatures has a statement for each feature that the previous release lacks. They run in order, after featureSetup.
var newFeatures = []string{
	"CREATE VIEW guarded WITH (security_barrier) AS SELECT a FROM added",
	"APPLY PROJECT (FILE 'a.sql' AS 'CREATE MATERIALIZED VIEW deployed AS SELECT a FROM added') WITH (keep = true)",
	"ALTER VIEW unguarded SET (security_barrier)",
	"CREATE MATERIALIZED VIEW flat AS SELECT ST_Force2D(ST_Point(a, a)) FROM added",
	"CREATE RECURSIVE VIEW counted (n) AS SELECT 1",
	"CREATE VIEW preceding_rows AS SELECT l.a FROM added l ASOF JOIN (SELECT a FROM added) r ON l.a > r.a",
	"CREATE QUEUE added_jobs ON added",
	"CREATE METRIC added_rows AS SELECT count(*) AS value FROM added",
	"CREATE RULES added AS 'groups: []'",
	"CREATE POLICY positive ON added USING (a > 0)",
	"ALTER STREAM added ENABLE ROW LEVEL SECURITY, ENABLE READ AUDIT",
	"GRANT SELECT (a) ON added TO PUBLIC",
}

// featureSetup creates the objects that newFeatures uses. The previous release accepts it.
var featureSetup = []string{
	"CREATE STREAM added (a int)",
	"CREATE VIEW unguarded AS SELECT a FROM added",
}
