package pgwire

import (
	"cmp"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

var emptyQuery = &pgproto3.EmptyQueryResponse{}

// parse answers Parse.
func (c *conn) parse(m *pgproto3.Parse) error {
	if m.Name != "" && c.statements[m.Name] != nil {
		return fault.SQL(fault.Exists, "42P05", "prepared statement %q already exists", m.Name)
	}
	statements, err := c.parseText(m.Query, false)
	if err != nil {
		return err
	}
	if len(statements) > 1 {
		return fault.SQL(fault.Invalid, "42601", "cannot insert multiple commands into a prepared statement")
	}
	var st syntax.Statement
	if len(statements) == 1 {
		st = statements[0]
	}
	if len(m.ParameterOIDs) > typing.MaxParameters {
		return fault.SQL(fault.TooLarge, "54000", "a statement cannot have more than %d parameters", typing.MaxParameters)
	}
	ctx, done := c.statement()
	defer done()
	p, err := c.prepare(ctx, st, m.ParameterOIDs)
	if err != nil {
		err = cause(ctx, err)
		c.sess.Began(st)(err) // it won't be executed
		return err
	}
	if err := c.store(m.Name, p); err != nil {
		return err
	}
	c.send(&pgproto3.ParseComplete{})
	return nil
}

// store keeps a prepared statement under a name.
func (c *conn) store(name string, p *prepared) error {
	if len(c.statements) > maxNamed {
		return fault.SQL(fault.Exhausted, "53400", "more than %d prepared statements; DEALLOCATE some", maxNamed)
	}
	p.size = int64(c.text)
	if err := c.keep(p.size); err != nil {
		return err
	}
	c.statements[name] = p
	return nil
}

// keep tells whether the connection may keep that many bytes more of statements and values.
func (c *conn) keep(size int64) error {
	for _, p := range c.statements {
		size += p.size
	}
	for _, p := range c.portals {
		size += p.values
	}
	if size > c.srv.cfg.NamedBytes {
		return fault.SQL(fault.Exhausted, "53400", "prepared statements and portals of this connection need more than %d MiB; close some", c.srv.cfg.NamedBytes>>20)
	}
	return nil
}

// bind answers Bind.
func (c *conn) bind(m *pgproto3.Bind) error {
	if m.DestinationPortal != "" && c.portals[m.DestinationPortal] != nil {
		return fault.SQL(fault.Exists, "42P03", "portal %q already exists", m.DestinationPortal)
	}
	p, err := c.named(m.PreparedStatement)
	if err != nil {
		return err
	}
	err = c.recheck(c.beginStep(), p)
	if c.setRunning(nil); err != nil {
		return err
	}
	if len(m.Parameters) != len(p.params) {
		return protocolError("bind message supplies %d parameters, but prepared statement %q requires %d", len(m.Parameters), m.PreparedStatement, len(p.params))
	}
	codes := formats(m.ParameterFormatCodes)
	if len(codes) > 1 && len(codes) != len(m.Parameters) {
		return protocolError("bind message has %d parameter formats but %d parameters", len(codes), len(m.Parameters))
	}
	b := binding{prepared: p, formats: formats(m.ResultFormatCodes), args: make([]record.Value, len(m.Parameters))}
	if err := b.formats.check(len(p.cols)); err != nil {
		return err
	}
	for i, raw := range m.Parameters {
		if b.args[i], err = c.parameter(p.params[i], codes.of(i), raw); err != nil {
			return err
		}
	}
	c.closePortal(m.DestinationPortal)
	if len(c.portals) > maxNamed {
		return fault.SQL(fault.Exhausted, "53400", "more than %d portals; close some", maxNamed)
	}
	values := int64(0)
	for _, raw := range m.Parameters {
		values += int64(len(raw))
	}
	if err := c.keep(values); err != nil {
		return err
	}
	c.portals[m.DestinationPortal] = &portal{binding: b, values: values}
	c.send(&pgproto3.BindComplete{})
	return nil
}

// describe answers Describe.
func (c *conn) describe(m *pgproto3.Describe) error {
	var p *prepared
	var f formats
	switch m.ObjectType {
	case 'S':
		var err error
		if p, err = c.named(m.Name); err != nil {
			return err
		}
		c.send(&pgproto3.ParameterDescription{ParameterOIDs: p.params})
	case 'P':
		portal, err := c.portal(m.Name)
		if err != nil {
			return err
		}
		p, f = portal.prepared, portal.formats
	default:
		return protocolError("invalid DESCRIBE message subtype %q", string(m.ObjectType))
	}
	if p.cols == nil {
		c.send(&pgproto3.NoData{})
		return nil
	}
	if p.description == nil || !slices.Equal(f, p.describedAs) {
		p.description, p.describedAs = rowDescription(p.cols, f), slices.Clone(f)
	}
	c.send(p.description)
	return nil
}

// portal finds a portal; a cursor is one by its name.
func (c *conn) portal(name string) (*portal, error) {
	p := c.portals[name]
	if p == nil {
		p = c.cursors[name]
	}
	if p == nil {
		return nil, fault.SQL(fault.NotFound, "34000", "portal %q does not exist", name)
	}
	return p, nil
}

// execute answers Execute: all rows at once, or as many as asked for.
func (c *conn) execute(m *pgproto3.Execute) error {
	p, err := c.portal(m.Portal)
	if err != nil {
		return err
	}
	if p.st == nil {
		c.send(emptyQuery)
		return nil
	}
	rows, name := m.MaxRows, m.Portal // the next message may take m's place
	if c.changesRows(p.st) && c.sess.Status() == 'I' && c.followed() {
		c.sess.Followed()
	}
	if p.done {
		c.commandComplete(emptied(p.tag))
		return nil
	}
	if rows == 0 && p.run == nil && p.pump == nil || p.cols == nil { // the result is not sent in parts
		defer c.setRunning(nil)
		p.done = true
		if p.tag, err = c.run(c.beginStep(), &p.binding, false); err == nil {
			c.commandComplete(p.tag)
		}
		return err
	}
	ctx, done := c.statement()
	defer done()
	var n int64
	var ended bool
	_, err = c.timed(pieceOf(p.st), func() (string, error) {
		if err := c.open(ctx, p); err != nil {
			return "", cause(ctx, err)
		}
		if c.cursors[name] == p || p.kept != nil {
			n, err = c.move(ctx, p, &syntax.Fetch{Count: cmp.Or(int64(rows), syntax.FetchAll)}, c.sendRows)
			ended = p.past
			return "", err
		}
		n, ended, err = c.take(ctx, p, int64(rows), true, c.sendRows)
		// As in PostgreSQL, a portal that reaches the row limit is suspended, whether or not its query has already ended.
		ended = ended && (rows == 0 || n < int64(rows))
		p.at, p.past = p.at+n, ended
		return "", err
	})
	switch {
	case err != nil:
		return err
	case ended:
		p.done = true
		c.commandComplete(counted(p.tag, n))
	default:
		c.send(&pgproto3.PortalSuspended{})
	}
	return nil
}

// pieceOf is what taking some rows of a portal counts as: of a query it is what FETCH is of a cursor's.
func pieceOf(st syntax.Statement) syntax.Statement {
	if query, ok := st.(*syntax.Select); ok {
		return &syntax.Fetch{Base: query.Base}
	}
	return st
}

// closeNamed answers Close; closing what isn't there is no error.
func (c *conn) closeNamed(m *pgproto3.Close) error {
	switch m.ObjectType {
	case 'S':
		delete(c.statements, m.Name)
	case 'P':
		c.closePortal(m.Name)
	default:
		return protocolError("invalid CLOSE message subtype %q", string(m.ObjectType))
	}
	c.send(&pgproto3.CloseComplete{})
	return nil
}

// parameter is decodeParameter for a type that may also be an enum or a domain.
func (c *conn) parameter(oid uint32, format int16, raw []byte) (record.Value, error) {
	if format == binaryFormat && raw != nil && typeOf(oid) == record.Unknown {
		if f, ok := c.sess.UserType(oid); ok {
			return decodeBinaryAs(f, raw)
		}
	}
	return decodeParameter(oid, format, raw, c.sess.Locale())
}
