package show

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

func (ex *Executor) Describe(ctx context.Context, st *syntax.Describe, out result.Output) (string, error) {
	if err := ex.reader.RequireMinTick(ctx); err != nil {
		return "", err
	}
	switch st.Kind {
	case syntax.ObjectFunction:
		return ex.showCreateFunction(ctx, st, out)
	case syntax.ObjectDashboard:
		return ex.showCreateDashboard(ctx, st, out)
	case syntax.ObjectQueue:
		return ex.showCreateQueue(ctx, st, out)
	case syntax.ObjectReceiver:
		return ex.showCreateReceiver(ctx, st, out)
	case syntax.ObjectSink, syntax.ObjectConnection, syntax.ObjectSecret:
		return ex.showCreateConnected(ctx, st, out)
	}
	var o *sql.Object
	_, err := ex.catalog.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		o = c.ByName[st.Name]
		return o != nil
	})
	if err != nil {
		return "", err
	}
	if o == nil {
		return "", fault.SQL(fault.NotFound, "42P01", "unknown stream, table or view %q; SHOW STREAMS, SHOW TABLES and SHOW VIEWS list them", st.Name)
	}
	if st.Create {
		text, err := deparse.Definition(withWidth(ex.catalog.Snapshot(), o))
		if err != nil {
			return "", err
		}
		t := result.NewTable(createFields...)
		t.Add(o.Name, text)
		return "SHOW", t.Write(out)
	}
	if c := ex.catalog.Snapshot(); o.Kind != syntax.ObjectPlainView && c.OriginalPartitions() != c.Partitions() {
		if err := out.Notice("00000", fmt.Sprintf("%s %q has %d partitions, and the cluster has %d", o.Kind, o.Name, c.Width(o), c.Partitions())); err != nil {
			return "", err
		}
	}
	history := ex.catalog.Snapshot().Views[ids.StreamID(o.ID)].GetInheritance()
	if tick := history.GetContinuedTick(); tick != 0 {
		if err := out.Notice("00000", fmt.Sprintf("the query of %q applies to the input after %s; earlier results come from its previous query", o.Name, tickText(tick))); err != nil {
			return "", err
		}
	}
	t := result.NewTable(describeFields...)
	for i, f := range o.Columns {
		if !o.Hides(i) {
			var c *millracev1.Column
			if o.Stream != nil {
				c = o.Stream.Columns[i]
			}
			t.Add(f.Name, deparse.TypeText(c, f), columnNote(o, i, history.GetValidity()[f.Name]))
		}
	}
	return "DESCRIBE", t.Write(out)
}

func tickText(tick uint64) string {
	return fmt.Sprintf("tick %d (%s)", tick, time.UnixMicro(int64(tick)).UTC().Format("2006-01-02 15:04:05 MST"))
}

// columnNote returns the note about a column in DESCRIBE, or nil. valid is nil for a column that covers all input.
func columnNote(o *sql.Object, i int, valid *internalv1.ColumnValidity) any {
	var notes []string
	name, keys := o.Columns[i].Name, o.Key
	if o.Kind == syntax.ObjectTable {
		keys, _ = o.PrimaryKey()
	}
	if o.Kind == syntax.ObjectStream && o.Stream.Key == name {
		notes = append(notes, "key")
	}
	if o.Stream != nil && o.Stream.WatermarkColumn == name {
		notes = append(notes, fmt.Sprintf("watermark: %v behind", time.Duration(o.Stream.WatermarkDelayUs)*time.Microsecond))
	}
	for _, k := range keys {
		if k == i && o.Kind == syntax.ObjectAlert {
			notes = append(notes, "label")
		} else if k == i {
			notes = append(notes, "key")
		}
	}
	if o.Kind == syntax.ObjectTable && o.Stream.Columns[i].NotNull {
		notes = append(notes, "not null")
	}
	if o.Kind == syntax.ObjectStream && o.Stream.Format == formats.Raw {
		notes = append(notes, fmt.Sprintf("the raw record: convert_from(%s, 'UTF8') returns its text, and CREATE STREAM ... WITH (topic = '%s') decodes it into columns",
			name, strings.ReplaceAll(o.Name, "'", "''")))
	}
	if o.Stream != nil && o.Stream.Columns[i].Default != "" {
		notes = append(notes, "default "+syntax.ShownDefault(o.Stream.Columns[i].Default))
	}
	if valid.GetBackfilled() {
		notes = append(notes, "covers the input that was retained at "+tickText(valid.Tick)+", and later input")
	} else if valid != nil {
		notes = append(notes, "covers the input after "+tickText(valid.Tick))
	}
	if len(notes) == 0 {
		return nil
	}
	return strings.Join(notes, "; ")
}

// showCreateFunction runs SHOW CREATE FUNCTION. Every role may see functions, as in PostgreSQL.
func (ex *Executor) showCreateFunction(ctx context.Context, st *syntax.Describe, out result.Output) (string, error) {
	name, err := ex.names.FunctionSignature(ctx, st.Function)
	if err != nil {
		return "", err
	}
	c := ex.catalog.Snapshot()
	_, f := c.Function(name)
	if f == nil || f.Broken != nil {
		return "", cmp.Or(f.Broken, error(fault.New(fault.NotFound, "function %s does not exist", name)))
	}
	schema, bare := c.Split(f.Name)
	t := result.NewTable(createFields...)
	t.Add(name, strings.TrimSuffix(deparse.FunctionDefinition(schema, bare, f), "\n"))
	return "SHOW", t.Write(out)
}

// withWidth returns a stream or table whose definition states its width, if a new object would get another one.
func withWidth(c *catalogcache.Snapshot, o *sql.Object) *sql.Object {
	if o.Stream == nil || o.Stream.Topic != nil || c.OriginalPartitions() == catalog.DefaultWidth(c.State) {
		return o
	}
	stated := *o
	stated.Stream = proto.CloneOf(o.Stream)
	stated.Stream.Topic = &millracev1.Topic{Partitions: uint32(c.OriginalPartitions())}
	return &stated
}
