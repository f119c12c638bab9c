package bind

import "github.com/millrace/millrace/sql/syntax"

// lockedRows adds the columns of the tables that the query locks. They have no names, so that ORDER BY doesn't mean them.
func (q *selection) lockedRows() error {
	if q.a.locks != q.s {
		return nil
	}
	for _, name := range q.a.locked {
		outs, err := q.scope.star(q.a.Src, &syntax.Star{At: q.s.Lock.At, Table: name, Whole: true})
		if err != nil {
			return err
		}
		for i := range outs {
			outs[i].Name = ""
		}
		q.outs = append(q.outs, outs...)
	}
	return nil
}
