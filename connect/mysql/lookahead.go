package mysql

import "context"

// lookahead remembers the DDL statements between the reader's place and the end of the log. The server's dictionary describes a table at the reader's place
// only if there is none for that table.
type lookahead struct {
	scanned coordinates
	last    map[tableName]coordinates // the end of the last DDL statement, for captured tables, their parents and their databases
}

// lastDDL returns the end of the last statement before end that may have changed a table's definition. That place may be before the reader's.
func (r *reader) lastDDL(ctx context.Context, f *feed, current *definition, end coordinates) (last coordinates, err error) {
	names := []tableName{f.upstream, {Database: f.upstream.Database}}
	for _, d := range []*definition{f.state.Definition, current} {
		if d != nil {
			for _, p := range d.Parents {
				names = append(names, p.Name)
			}
		}
	}
	if r.ddl.last == nil {
		r.ddl.last = map[tableName]coordinates{}
		for _, other := range r.feeds {
			r.ddl.last[other.upstream], r.ddl.last[tableName{Database: other.upstream.Database}] = coordinates{}, coordinates{}
		}
	}
	for _, name := range names {
		if _, watched := r.ddl.last[name]; !watched {
			r.ddl.last[name], r.ddl.scanned = coordinates{}, coordinates{}
		}
	}
	if r.ddl.scanned.before(r.log.at) {
		r.ddl.scanned = r.log.at
	}
	if r.ddl.scanned.before(end) {
		if err = r.ddl.scan(ctx, r.server, end); err != nil {
			return last, r.server.explainDenied(ctx, err)
		}
	}
	for _, name := range names {
		if at := r.ddl.last[name]; last.before(at) {
			last = at
		}
	}
	return last, nil
}

// scan reads the log up to end with a second, short-lived session.
func (l *lookahead) scan(ctx context.Context, s *server, end coordinates) error {
	b, err := s.openLog(randomServerID(), l.scanned, nil)
	if err != nil {
		return err
	}
	defer b.close()
	for b.at.before(end) {
		e, err := b.next(ctx)
		if err != nil {
			return err
		}
		if !e.isQuery() { // DDL is never part of a compressed transaction
			continue
		}
		q, err := s.decodeQuery(ctx, b, e)
		if err != nil {
			return err
		}
		for _, effect := range effectsOf(q.tokens, q.database) {
			name := s.fold(effect.table)
			if _, watched := l.last[name]; watched && (effect.kind == altered || effect.kind == removed) {
				l.last[name] = b.at
			}
		}
	}
	l.scanned = end
	return nil
}
