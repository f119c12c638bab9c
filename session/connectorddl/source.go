package connectorddl

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

func sourceOptions(c *connect.Connector) []connect.Option { return c.Source }

// knownSource describes a source in a dry run by the stream or table that exists for it, or returns nil.
func (ex *Executor) knownSource(st *syntax.CreateStream) *connect.Description {
	if ex.DryRun == nil {
		return nil
	}
	o := ex.DryRun.ByName[st.Name]
	if o == nil || o.Connector == nil {
		return nil
	}
	d := &connect.Description{Columns: o.Columns, Key: o.Stream.PrimaryKey}
	if _, stated := st.Option("format"); !stated {
		d.Format = o.Stream.Format
	}
	return d
}

// describeSource asks a connector what a new stream or table would read.
func describeSource(ctx context.Context, c *connect.Connector, spec connect.SourceSpec) (*connect.Description, error) {
	var source interface {
		Describe(context.Context) (*connect.Description, error)
		Close() error
	}
	var err error
	if c.OpenCapture != nil {
		table := connect.CapturedTable{Name: spec.Name, Options: spec.Options, Columns: spec.Columns, Key: spec.Key}
		source, err = c.OpenCapture(ctx, connect.CaptureSpec{ID: spec.ID, Options: spec.Options, Tables: []connect.CapturedTable{table}, Log: spec.Log})
	} else {
		source, err = c.OpenSource(ctx, spec)
	}
	if err != nil {
		return nil, err
	}
	defer source.Close()
	return source.Describe(ctx)
}

// captureKey is equal for the tables that can share one log reader. The coordinator turns it into the ID of their capture.
func captureKey(c *connect.Connector, by *internalv1.Connector) string {
	hash := sha256.New()
	fmt.Fprintf(hash, "%q %q", c.Type, by.Connection)
	for kind, options := range []map[string]string{by.Options, by.Secrets} {
		for _, name := range slices.Sorted(maps.Keys(options)) {
			if connect.OptionNamed(c.Connection, name) != nil || slices.Contains(c.CaptureOptions, name) {
				fmt.Fprintf(hash, " %d %q %q", kind, name, options[name])
			}
		}
	}
	return fmt.Sprintf("%x", hash.Sum(nil)[:16])
}
