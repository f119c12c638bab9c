package ddl

import "github.com/millrace/millrace/sql/syntax"

// requireSyntax rejects a definition whose stored text some node of the cluster could not parse.
func (ex *Executor) requireSyntax(src *syntax.Source) error {
	if src.NewSyntax == "" {
		return nil
	}
	return ex.cluster.RequireUpgrade(src.NewSyntax)
}
