package ddl

import "github.com/millrace/millrace/sql/syntax"

// alterPartitions completes an ALTER whose list of options contains o, the option partitions.
func (p alterParser) alterPartitions(o syntax.Option, options int) (syntax.Statement, error) {
	if options > 1 {
		return nil, p.Src.Unsupported(o.At, "use a separate statement for the other options", "option %q cannot be changed together with others", o.Name)
	}
	n, err := p.Src.PartitionCount(o)
	if err != nil {
		return nil, err
	}
	return &syntax.AlterPartitions{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists, Partitions: n}, p.Finish()
}
