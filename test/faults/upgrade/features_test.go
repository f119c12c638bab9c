package upgrade

// newFeatures has a statement for each feature that the previous release lacks. They run in order, after featureSetup.
var newFeatures = []string{
	"CREATE QUEUE later_rows ON queued_rows WITH (start = 'now')",
	"CREATE ALERT with_records WITH (notify = '', records = 5) AS SELECT id FROM queued_rows",
	"ALTER ALERT without_records SET (records = 5)",
}

// featureSetup creates the objects that newFeatures uses. The previous release accepts it.
var featureSetup = []string{
	"CREATE TABLE queued_rows (id INT PRIMARY KEY)",
	"CREATE ALERT without_records WITH (notify = '') AS SELECT id FROM queued_rows",
}
