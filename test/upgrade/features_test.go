package upgrade

// newFeatures has a statement for each feature that the previous release lacks. They run in order, after featureSetup.
var newFeatures = []string{
	"CREATE VIEW guarded WITH (security_barrier) AS SELECT a FROM added",
	"ALTER VIEW unguarded SET (security_barrier)",
	"CREATE MATERIALIZED VIEW flat AS SELECT ST_Force2D(ST_Point(a, a)) FROM added",
}

// featureSetup creates the objects that newFeatures uses. The previous release accepts it.
var featureSetup = []string{
	"CREATE STREAM added (a int)",
	"CREATE VIEW unguarded AS SELECT a FROM added",
}
