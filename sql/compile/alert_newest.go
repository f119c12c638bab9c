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
	p.NewestWindow = true
	p.Notes = slices.Insert(p.Notes, 0, "only the newest window is evaluated, because rows of older windows are never removed")
	return p, dependsOn, true
}
