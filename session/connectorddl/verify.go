package connectorddl

import (
	"context"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

var VerifyFields = record.Schema{result.BigInt("rows"), result.BigInt("missing"), result.BigInt("extra"), result.BigInt("different"), result.Text("missing_keys"), result.Text("extra_keys"), result.Text("different_keys")}

// Verify compares a captured table or a sink with the other system.
func (ex *Executor) Verify(ctx context.Context, st *syntax.Verify, out result.Output) (string, error) {
	compare := ex.verifyTable
	if st.Kind == syntax.ObjectSink {
		compare = ex.verifySink
	}
	d, err := compare(ctx, st, out)
	if err != nil {
		return "", err
	}
	keys := func(d connect.Difference) any { return result.OrNull(strings.Join(d.Keys, ", ")) }
	t := result.NewTable(VerifyFields...)
	t.Add(d.Rows, d.Missing.Count, d.Extra.Count, d.Different.Count, keys(d.Missing), keys(d.Extra), keys(d.Different))
	return "VERIFY", t.Write(out)
}

// Resync repairs the differences that Verify reports.
func (ex *Executor) Resync(ctx context.Context, st *syntax.Resync, out result.Output) (string, error) {
	if st.Kind == syntax.ObjectSink {
		return "ALTER SINK", ex.resyncSink(ctx, st, out)
	}
	return "ALTER TABLE", ex.resyncTable(ctx, st, out)
}
