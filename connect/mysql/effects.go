package mysql

import (
	"context"
	"slices"
	"strings"

	"github.com/go-mysql-org/go-mysql/replication"
)

// applyStatement handles a statement that the log has as text: DDL, or DML from a session that does not log rows.
func (r *reader) applyStatement(ctx context.Context, e event, q query) error {
	effects := effectsOf(q.tokens, q.database)
	for i := range effects {
		effects[i].table = r.server.fold(effects[i].table)
	}
	indirect, err := r.hasIndirectWrites(ctx, effects)
	if err != nil {
		return err
	}
	for _, f := range r.feeds {
		for _, effect := range effects {
			switch {
			case f.phase != following, effect.kind == called:
			case effect.covers(f.upstream):
				if err = r.applyEffect(ctx, f, effect, e, q); err != nil {
					return err
				}
			case f.parent(effect.table) == nil:
			case effect.kind == written:
				r.invalidate(f, "a change of "+effect.table.String()+" may have cascaded to it")
			default: // the parent's name, columns or foreign keys may have changed
				r.noteAlteration(f, clauses{})
			}
		}
		if indirect {
			r.invalidate(f, "a statement that was not logged as rows used a view, trigger or stored function")
		}
	}
	return nil
}

func (e *effect) covers(table tableName) bool {
	return e.table == table || e.kind == removed && e.table == tableName{Database: table.Database}
}

func (r *reader) applyEffect(ctx context.Context, f *feed, effect effect, e event, q query) error {
	switch effect.kind {
	case truncated:
		if e.Flags&replication.LOG_EVENT_THREAD_SPECIFIC_F != 0 {
			f.invalidate("a TRUNCATE may have referred to a temporary table of the same name")
			return nil
		}
		// An unfinished snapshot continues, and may already see later rows. Only a chunk that was read before this statement is wrong.
		r.snapshots.discard(f)
		return f.intake.Truncate(ctx)
	case altered:
		r.alter(f, effect.change)
	case removed:
		f.stop("table %s was dropped, renamed or replaced upstream by %.200q; make sure that the intended table has that name", f.upstream, q.rest)
	case bulkChange:
		f.stop("the binary log does not contain the rows that %.200q added to or removed from table %s", q.rest, f.upstream)
	case written:
		known := f.state.Altered == nil && effect.columns != nil
		if !known || slices.ContainsFunc(effect.columns, func(c string) bool { return f.state.Definition.column(c) != nil }) {
			f.stop("a session logged a change of table %s as a statement instead of rows; %s", f.upstream, r.server.howToSet("binlog_format", "ROW"))
		}
	}
	return nil
}

// hasIndirectWrites reports whether a DML statement may have changed tables that it does not name. It sees only objects on which the user has a privilege.
func (r *reader) hasIndirectWrites(ctx context.Context, effects []effect) (bool, error) {
	var queries, functions []string
	var args, functionArgs []any
	for _, e := range effects {
		switch e.kind {
		case written:
			queries = append(queries, "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND TABLE_TYPE = 'VIEW'",
				"SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = ? AND EVENT_OBJECT_TABLE = ?")
			args = append(args, e.table.Database, e.table.Table, e.table.Database, e.table.Table)
		case called:
			functions, functionArgs = append(functions, "ROUTINE_SCHEMA = ? AND ROUTINE_NAME = ?"), append(functionArgs, e.table.Database, e.table.Table)
		}
	}
	if queries == nil { // a SELECT is logged only if it called a function that wrote
		return functions != nil, nil
	}
	if functions != nil {
		queries = append(queries, "SELECT 1 FROM information_schema.ROUTINES WHERE ROUTINE_TYPE = 'FUNCTION' AND ("+strings.Join(functions, " OR ")+")")
	}
	rows, err := r.server.query(ctx, strings.Join(queries, " UNION ALL "), append(args, functionArgs...)...)
	if codeOf(err) != 0 { // retrying would block all tables at this statement
		return true, nil
	}
	return len(rows) > 0, err
}
