package syntax

// Verify is VERIFY TABLE|SINK name, which compares a captured table or a sink with the other system.
type Verify struct {
	Base
	Kind ObjectKind // ObjectTable or ObjectSink
	Name string
}

// Resync is ALTER TABLE|SINK [IF EXISTS] name RESYNC, which repairs the differences that Verify reports.
type Resync struct {
	Base
	Kind     ObjectKind // ObjectTable or ObjectSink
	Name     string
	IfExists bool
}

func (c *cursor) verify() (Statement, error) {
	s := &Verify{Base: c.base()}
	c.i = 1
	switch {
	case c.accept("table"):
		s.Kind = ObjectTable
	case c.accept("sink"):
		s.Kind = ObjectSink
	default:
		return nil, c.expect("TABLE or SINK")
	}
	n, _, err := c.existing("the name of a " + string(s.Kind))
	if err != nil {
		return nil, err
	}
	s.Name = n.stored
	return s, c.finish()
}

// resync parses the end of ALTER ... RESYNC.
func (c *cursor) resync(r *Rename) (Statement, error) {
	s := &Resync{Base: r.Base, Kind: r.Kind, Name: r.Name, IfExists: r.IfExists}
	switch r.Kind {
	case "":
		s.Kind = ObjectTable
	case ObjectSink:
	default:
		return nil, c.src.Unsupported(c.Pos(), "RESYNC applies to captured tables and to sinks", "RESYNC of a %s is not supported", r.Kind)
	}
	c.accept("resync")
	return s, c.finish()
}
