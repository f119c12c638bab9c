package scenarios

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"
)

// TestPostgresWire runs the files in testdata/wire against one node: what a client of PostgreSQL's protocol says, and each message that it
// is answered. "go test -run TestPostgresWire -rewrite" writes what comes.
//
//	query [on=CONNECTION]       a simple query
//	extended [on=CONNECTION]    messages of the extended protocol, a line each, and Sync at the end:
//	                            parse NAME TEXT · bind NAME [FORMAT] [TEXT ...] · describe NAME · execute [ROWS] · sync
//	await [on=CONNECTION]       one message that comes unasked
//	greet version=MAJOR.MINOR   a greeting with parameters, name=value a line; connections for other commands greet by themselves
//
// A connection is made when it is first named. "-" is the name of the unnamed statement; FORMAT is that of the result, text or binary.
func TestPostgresWire(t *testing.T) {
	t.Parallel()
	node := startNode(t)
	files, err := filepath.Glob("testdata/wire/*")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			w := &wireClients{t: t, addr: node.PG, conns: map[string]*wireClient{}}
			datadriven.RunTest(t, file, w.run)
		})
	}
}

// wireClients are the connections of one file.
type wireClients struct {
	t     *testing.T
	addr  string
	conns map[string]*wireClient
}

// wireClient is a connection.
type wireClient struct {
	*pgproto3.Frontend
	binds  []bool // whether each Bind that isn't answered asks for the binary format
	binary bool   // rows come in it
}

func (w *wireClients) run(t *testing.T, d *datadriven.TestData) string {
	on := "main"
	for _, a := range d.CmdArgs {
		if a.Key == "on" {
			on = a.Vals[0]
		}
	}
	if d.Cmd == "greet" {
		return w.greet(d.CmdArgs[0].Vals[0], strings.Fields(d.Input)).answers(t, 1)
	}
	c := w.conns[on]
	if c == nil {
		c = w.greet("3.0", []string{"user=me"})
		c.answers(t, 1)
		w.conns[on] = c
	}
	syncs := 1
	switch d.Cmd {
	case "await":
		m, err := c.Receive()
		if err != nil {
			t.Fatal(err)
		}
		return c.line(m) + "\n"
	case "query":
		c.Send(&pgproto3.Query{String: d.Input})
	case "extended":
		for line := range strings.SplitSeq(d.Input, "\n") {
			if m := c.message(line); m != nil {
				c.Send(m)
				if _, ok := m.(*pgproto3.Sync); ok {
					syncs++
				}
			} else {
				d.Fatalf(t, "no such message: %s", line)
			}
		}
		c.Send(&pgproto3.Sync{})
	default:
		d.Fatalf(t, "no such command")
	}
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	return c.answers(t, syncs)
}

// greet connects and says who is there.
func (w *wireClients) greet(version string, parameters []string) *wireClient {
	conn, err := net.DialTimeout("tcp", w.addr, 10*time.Second)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(stepTimeout)); err != nil {
		w.t.Fatal(err)
	}
	major, minor, _ := strings.Cut(version, ".")
	var code uint32
	for _, part := range []string{major, minor} {
		n, err := strconv.ParseUint(part, 10, 16)
		if err != nil {
			w.t.Fatal(err)
		}
		code = code<<16 | uint32(n)
	}
	said := binary.BigEndian.AppendUint32(make([]byte, 4), code)
	for _, p := range parameters {
		name, value, _ := strings.Cut(p, "=")
		said = append(append(append(append(said, name...), 0), value...), 0)
	}
	said = append(said, 0)
	binary.BigEndian.PutUint32(said, uint32(len(said)))
	if _, err := conn.Write(said); err != nil {
		w.t.Fatal(err)
	}
	return &wireClient{Frontend: pgproto3.NewFrontend(conn, conn)}
}

func (c *wireClient) message(line string) pgproto3.FrontendMessage {
	kind, rest, _ := strings.Cut(line, " ")
	name, rest, _ := strings.Cut(rest, " ")
	if name == "-" {
		name = ""
	}
	switch kind {
	case "parse":
		return &pgproto3.Parse{Name: name, Query: rest}
	case "bind":
		m := &pgproto3.Bind{PreparedStatement: name}
		values := strings.Fields(rest)
		if c.binds = append(c.binds, len(values) > 0 && values[0] == "binary"); c.binds[len(c.binds)-1] {
			m.ResultFormatCodes = []int16{1}
		}
		if len(values) > 0 {
			for _, v := range values[1:] {
				m.Parameters = append(m.Parameters, []byte(v))
			}
		}
		return m
	case "describe":
		return &pgproto3.Describe{ObjectType: 'S', Name: name}
	case "execute":
		rows, _ := strconv.Atoi(name)
		return &pgproto3.Execute{MaxRows: uint32(rows)}
	case "sync":
		return &pgproto3.Sync{}
	}
	return nil
}

// answers prints what comes until the server is ready so many times, or has enough.
func (c *wireClient) answers(t *testing.T, readies int) string {
	var out strings.Builder
	for readies > 0 {
		m, err := c.Receive()
		if err != nil {
			if err == io.ErrUnexpectedEOF || err == io.EOF {
				return out.String() + "(closed)\n"
			}
			t.Fatalf("%v after\n%s", err, out.String())
		}
		if _, ok := m.(*pgproto3.ReadyForQuery); ok {
			readies--
		}
		if line := c.line(m); line != "" {
			out.WriteString(line + "\n")
		}
	}
	return out.String()
}

// line is a message as the files have it; those that differ from run to run, and settings, are left out.
func (c *wireClient) line(m pgproto3.BackendMessage) string {
	switch m := m.(type) {
	case *pgproto3.BackendKeyData, *pgproto3.ParameterStatus:
		return ""
	case *pgproto3.ReadyForQuery:
		c.binds, c.binary = nil, false
		return "ready " + string(m.TxStatus)
	case *pgproto3.BindComplete:
		c.binary, c.binds = c.binds[0], c.binds[1:]
	case *pgproto3.RowDescription:
		words := []string{"columns"}
		for _, f := range m.Fields {
			words = append(words, string(f.Name)+":"+typeName(f.DataTypeOID))
		}
		return strings.Join(words, " ")
	case *pgproto3.ParameterDescription:
		words := []string{"parameters"}
		for _, oid := range m.ParameterOIDs {
			words = append(words, typeName(oid))
		}
		return strings.Join(words, " ")
	case *pgproto3.DataRow:
		words := []string{"row"}
		for _, v := range m.Values {
			switch {
			case v == nil:
				words = append(words, "NULL")
			case c.binary:
				words = append(words, hex.EncodeToString(v))
			default:
				words = append(words, string(v))
			}
		}
		return strings.Join(words, " | ")
	case *pgproto3.CopyData:
		return "copied " + strings.TrimSuffix(string(m.Data), "\n")
	case *pgproto3.CommandComplete:
		return "done " + string(m.CommandTag)
	case *pgproto3.ErrorResponse:
		line := fmt.Sprintf("%s %s: %s", m.Severity, m.Code, m.Message)
		if m.Hint != "" {
			line += "; " + m.Hint
		}
		return line
	case *pgproto3.NoticeResponse:
		return fmt.Sprintf("%s %s: %s", m.Severity, m.Code, m.Message)
	case *pgproto3.NotificationResponse:
		return fmt.Sprintf("notification %q %q", m.Channel, m.Payload)
	case *pgproto3.NegotiateProtocolVersion:
		return fmt.Sprintf("negotiate %d.%d %s", m.NewestMinorProtocol>>16, m.NewestMinorProtocol&0xffff, slices.Sorted(slices.Values(m.UnrecognizedOptions)))
	}
	return strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", m), "*pgproto3."))
}

func typeName(oid uint32) string {
	if t, ok := pgtype.NewMap().TypeForOID(oid); ok {
		return t.Name
	}
	return fmt.Sprint(oid)
}
