// Package sample defines how a sample of a time series is stored as a record of a metrics stream, and which series PromQL sees in a row.
//
// A canonical record is a JSON object that begins with the parts that change from sample to sample. The rest is the series' key:
//
//	{"value":0.5,"time":"2026-01-01T12:00:00.000000Z","name":"load","labels":{"job":"node"}}
//	                                                 ^ key
//
// Members that begin with an underscore have no column, so SQL does not show them. They carry what only PromQL needs.
package sample
