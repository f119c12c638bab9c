package convert

import (
	"strconv"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// Bits of an interval's first modifier, as PostgreSQL's grammar sets them.
const (
	intervalMonth  = 1 << 1
	intervalYear   = 1 << 2
	intervalDay    = 1 << 3
	intervalHour   = 1 << 10
	intervalMinute = 1 << 11
	intervalSecond = 1 << 12
)

// intervalUnits are the fields that may stand behind an interval's text.
var intervalUnits = map[int32]string{
	intervalYear: "year", intervalMonth: "month", intervalDay: "day", intervalHour: "hour", intervalMinute: "minute", intervalSecond: "second",
	intervalYear | intervalMonth:                                 "year to month",
	intervalDay | intervalHour:                                   "day to hour",
	intervalDay | intervalHour | intervalMinute:                  "day to minute",
	intervalDay | intervalHour | intervalMinute | intervalSecond: "day to second",
	intervalHour | intervalMinute:                                "hour to minute",
	intervalHour | intervalMinute | intervalSecond:               "hour to second",
	intervalMinute | intervalSecond:                              "minute to second",
}

// intervalUnit returns the fields of INTERVAL '5' MINUTE and INTERVAL '1:30' MINUTE TO SECOND.
func intervalUnit(src *syntax.Source, n syntax.TypeName) (string, error) {
	if u, ok := intervalUnits[n.Mods[0]]; ok && len(n.Mods) == 1 {
		return u, nil
	}
	return "", src.Unsupported(n.At, "write the units inside the string: INTERVAL '1 hour 30 minutes'", "precisions of INTERVAL are not supported")
}

// setModifiers copies the modifiers of a type name in PostgreSQL's parse tree.
func setModifiers(n *syntax.TypeName, mods []*pgquery.Node) {
	if len(mods) > 0 && n.TakesShape() {
		switch first := mods[0].GetAConst(); {
		case first == nil:
			n.Shape = LastName(mods[0].GetColumnRef().GetFields())
		case first.GetSval() != nil:
			n.Shape = first.GetSval().GetSval()
		default:
			n.Shape = strconv.Itoa(int(first.GetIval().GetIval()))
		}
		n.Mods, mods = []int32{0}, mods[1:]
	}
	for _, m := range mods {
		n.Mods = append(n.Mods, m.GetAConst().GetIval().GetIval())
	}
}
