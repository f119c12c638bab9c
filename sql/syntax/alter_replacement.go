package syntax

// AlterReplacement is ALTER MATERIALIZED VIEW|ALERT [IF EXISTS] name WAIT FOR REPLACEMENT, or CANCEL REPLACEMENT.
type AlterReplacement struct {
	Base
	Kind     ObjectKind // ObjectView or ObjectAlert
	Name     string
	IfExists bool
	Cancel   bool
}

// RebuildView is ALTER MATERIALIZED VIEW [IF EXISTS] name REBUILD.
type RebuildView struct {
	Base
	Name     string
	IfExists bool
}

func (c *cursor) alterReplacement(r *Rename) (Statement, error) {
	s := &AlterReplacement{Base: r.Base, Kind: r.Kind, Name: r.Name, IfExists: r.IfExists, Cancel: c.accept("cancel", "replacement")}
	if !s.Cancel && !c.accept("wait", "for", "replacement") {
		return nil, c.expect("WAIT FOR REPLACEMENT or CANCEL REPLACEMENT")
	}
	return s, c.finish()
}
