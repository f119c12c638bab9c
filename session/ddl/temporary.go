package ddl

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Temporary tables and views are ordinary objects in a schema of their session, marked as internal so that SHOW omits them. The session drops them
// when it ends. If its node fails first, the leader drops them.

// maxTemporary bounds the temporary tables and views of one session, because each is in the catalog of every node.
const maxTemporary = 100

// Temporaries tracks the temporary tables and views of a session.
type Temporaries struct {
	catalog  *catalogcache.Applied
	session  Runner
	auth     *authz.Principal
	tx       *txn.Controller
	owner    *internalv1.Session // nil if the session cannot have temporary objects
	onCommit map[string]string   // the ON COMMIT action of each object, by its stored name
}

// Enable gives a session with a lasting connection a temporary schema.
func (tm *Temporaries) Enable(owner *internalv1.Session) {
	tm.owner, tm.onCommit = owner, map[string]string{}
	tm.auth.TempSchema = fmt.Sprintf("%s%s_%d", catalogcache.TemporaryPrefix, owner.Incarnation[:8], owner.Number)
}

// Names returns the stored names of the objects, sorted.
func (tm *Temporaries) Names() []string { return slices.Sorted(maps.Keys(tm.onCommit)) }

// Schema describes the temporary schema for pg_catalog. It returns nil while the schema is empty.
func (tm *Temporaries) Schema() *pgcatalog.Schema {
	if len(tm.onCommit) == 0 {
		return nil
	}
	return &pgcatalog.Schema{ID: 1<<29 - 1<<15 - tm.owner.Number%(1<<14), Name: tm.auth.TempSchema, Temporary: true} // an ID that no object has
}

// registerTable marks a new table as temporary if it is in the temporary schema.
func (tm *Temporaries) registerTable(def *internalv1.StreamDef, onCommit string) (err error) {
	def.Temporary, err = tm.register(def.Stream.Name, onCommit)
	def.Internal = def.Internal || def.Temporary != nil
	return err
}

// register records a temporary table or view and returns its owner. It returns nil for a permanent object.
func (tm *Temporaries) register(name, onCommit string) (*internalv1.Session, error) {
	if !tm.auth.IsTemporary(name) {
		return nil, nil
	}
	if len(tm.onCommit) >= maxTemporary {
		return nil, fault.SQL(fault.Exhausted, "53400", "the session has %d temporary tables and views, which is the limit; drop some first", maxTemporary)
	}
	tm.onCommit[name] = onCommit
	return tm.owner, nil
}

// OnCommit runs the ON COMMIT actions, unless a transaction is open.
func (tm *Temporaries) OnCommit(ctx context.Context) error {
	if len(tm.onCommit) == 0 || tm.tx.InBlock() {
		return nil
	}
	var drop, empty []string
	c := tm.catalog.Snapshot()
	for name, what := range tm.onCommit {
		if c.ByName[name] == nil { // CREATE has failed
			delete(tm.onCommit, name)
			continue
		}
		switch what {
		case syntax.OnCommitDrop:
			drop = append(drop, name)
		case syntax.OnCommitDelete:
			empty = append(empty, resolve.Quote(name))
		}
	}
	if len(empty) > 0 { // one statement, because the tables may refer to each other
		slices.Sort(empty)
		if err := tm.tx.Outside(func() error { return tm.runAsNode(ctx, "TRUNCATE "+strings.Join(empty, ", ")) }); err != nil {
			return err
		}
	}
	return tm.Drop(ctx, drop)
}

// runAsNode runs a statement about the session's temporary objects without checking privileges: after SET ROLE, the current role may not own them.
func (tm *Temporaries) runAsNode(ctx context.Context, text string) error {
	list, err := parser.Parse(text)
	if err != nil {
		return err
	}
	return tm.auth.AsNode(func() error {
		_, err := tm.session.RunNested(ctx, list[0], result.Discard)
		return err
	})
}

// Discard is DISCARD TEMP. In a transaction it takes effect at COMMIT, as DROP does.
func (tm *Temporaries) Discard(ctx context.Context) error {
	names := tm.Names()
	if !tm.tx.InBlock() {
		return tm.Drop(ctx, names)
	}
	for _, name := range names {
		kind := "TABLE"
		if o := tm.catalog.Snapshot().ByName[name]; o != nil && o.Kind == syntax.ObjectPlainView {
			kind = "VIEW"
		}
		if err := tm.runAsNode(ctx, "DROP "+kind+" IF EXISTS "+resolve.Quote(name)+" CASCADE"); err != nil {
			return err
		}
	}
	return nil
}

// rename follows a temporary table or view to its new name, so that it is still dropped with the session.
func (tm *Temporaries) rename(name, to string) {
	if onCommit, ok := tm.onCommit[name]; ok {
		delete(tm.onCommit, name)
		tm.onCommit[to] = onCommit
	}
}

// checkForeignKeys rejects a foreign key from a table that keeps its rows to a temporary table with ON COMMIT DELETE ROWS.
func (tm *Temporaries) checkForeignKeys(table, onCommit string, keys *define.DeclaredKeys) error {
	for _, r := range keys.References {
		if r.To != table && tm.onCommit[r.To] == syntax.OnCommitDelete && onCommit != syntax.OnCommitDelete {
			c := tm.catalog.Snapshot()
			return fault.SQL(fault.Unsupported, "0A000", "unsupported ON COMMIT and foreign key combination: table %q would keep rows that refer to %q, which loses its rows at COMMIT; give both ON COMMIT DELETE ROWS",
				c.ShortName(table), c.ShortName(r.To))
		}
	}
	return nil
}

// forget removes dropped objects from the list.
func (tm *Temporaries) forget(names []string) {
	for _, name := range names {
		delete(tm.onCommit, name)
	}
}

func (tm *Temporaries) Drop(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	_, err := tm.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
		Names: names, IfExists: true, Cascade: true,
	}}})
	if err == nil {
		tm.forget(names)
	}
	return err
}
