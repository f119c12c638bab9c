package jsonfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// Functions returns the JSON functions.
func Functions() kernel.Family {
	return kernel.Family{
		Scalar: []map[string]kernel.Impl{jsonImpls, jsonEditImpls, jsonPathImpls, jsonBuildImpls, pathQueryImpls, jsonQueryImpls},
		Sets: withPaths(map[string]kernel.SetImpl{
			"jsonb_array_elements(jsonb)":      kernel.StatelessSet(jsonElements(false), record.JSONB),
			"jsonb_array_elements_text(jsonb)": kernel.StatelessSet(jsonElements(true), record.Text),
			"jsonb_each(jsonb)":                kernel.StatelessSet(jsonMembers(false, "jsonb_each"), record.Text, record.JSONB),
			"jsonb_each_text(jsonb)":           kernel.StatelessSet(jsonMembers(true, "jsonb_each_text"), record.Text, record.Text),
			"jsonb_object_keys(jsonb)":         kernel.StatelessSet(jsonKeys, record.Text),
		}),
	}
}
