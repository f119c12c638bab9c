package txn

import (
	"context"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/plancache"
	"github.com/millrace/millrace/sql/syntax"
)

// maxPointReads bounds the templates whose analysis a session keeps.
const maxPointReads = 64

// queryPoint runs a query with parameters directly from its template, if that is a reading.PointRead. Copying and analyzing the plan would cost
// more than the read. If the tag is empty, nothing has been sent, and the query must be planned.
func (rd *Reader) queryPoint(ctx context.Context, st *syntax.Select, out result.Output) (tag string, err error) {
	if st.Bound == nil || st.Lock != nil || rd.tc.tx.status != txIdle || rd.readsZone() || !rd.mayReadAsNow() {
		return "", nil
	}
	// This checks the catalog and the privileges, so it must precede the cache on every execution. Planning reports a denial.
	t, _ := resolve.Plan(ctx, rd.names, func(c sql.Catalog) (*plancache.Template, error) { return rd.engine.statements.TemplateOf(st, c), nil })
	if t == nil {
		return "", nil
	}
	p := t.Plan()
	read, known := rd.points[t]
	if !known {
		if rd.points == nil || len(rd.points) == maxPointReads {
			rd.points = map[*plancache.Template]*reading.PointRead{}
		}
		read = reading.NewPointRead(rd.catalog.Snapshot(), p)
		rd.points[t] = read
	}
	if read == nil {
		return "", nil
	}
	err = rd.engine.gateway.ReadPoint(ctx, read, t.FirstKey(st.Params), rd.newestSeen(read.Relation()), func(tick ids.Tick, row *record.Delta) error {
		rd.Seen, tag = max(rd.Seen, tick), "SELECT 0"
		result.SendOrigins(out, p.Origins)
		if err := out.Schema(p.Output); err != nil || row == nil {
			return err
		}
		tag = "SELECT 1"
		return out.Rows(reading.Scaled(p.Output, row))
	})
	if err == nil && tag != "" {
		err = new(IncompleteWarning).check(rd.catalog.Snapshot(), p, out)
	}
	return tag, err
}
