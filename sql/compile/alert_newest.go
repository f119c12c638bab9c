package compile

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
)

// planNewest plans the statement over the newest windows; false: it can't be.
func planNewest(s *syntax.CreateAlert, c sql.Catalog) (p *plan.Plan, dependsOn []uint64, ok bool) {
	again := bind.OverNewest(s, c)
	if again == nil {
		return nil, nil, false
	}
	p, dependsOn, err := planAlert(again, c)
	if err != nil {
		return nil, nil, false
	}
	p.Notes = slices.Insert(p.Notes, 0, bind.NoteNewestWindow)
	return p, dependsOn, true
}
