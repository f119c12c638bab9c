package upgrade

// newFeatures has a statement for each feature that the previous release lacks. They run in order, after featureSetup.
var newFeatures = []string{
	"CREATE MATERIALIZED VIEW near_readings AS SELECT a.at FROM all_readings a JOIN all_readings b ON b.at BETWEEN a.at AND a.at + INTERVAL '1 hour'",
	"CREATE MATERIALIZED VIEW reading_chains AS SELECT a.at FROM timed_readings a JOIN timed_readings b ON b.at BETWEEN a.at AND a.at + INTERVAL '1 hour' " +
		"JOIN timed_readings c ON c.at BETWEEN b.at AND b.at + INTERVAL '1 hour'",
	"CREATE MATERIALIZED VIEW short_readings AS SELECT level::real FROM timed_readings",
	`CREATE STREAM typed_readings WITH (proto = 'syntax = "proto3"; message Reading { repeated double levels = 1; }')`,
	"ALTER STREAM placed_readings ALTER place TYPE STRUCT<x BIGINT, y BIGINT>",
}

// featureSetup creates the objects that newFeatures uses. The previous release accepts it.
var featureSetup = []string{
	"CREATE STREAM timed_readings (level DOUBLE PRECISION, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute')",
	"CREATE MATERIALIZED VIEW all_readings AS SELECT * FROM timed_readings",
	"CREATE STREAM placed_readings (place STRUCT<x BIGINT>)",
}
