package simulation

import "slices"

// knownDefects describes the steps that could trigger a known defect of the product. The generator avoids them, because they would hide new
// defects. Remove an entry together with its defect.
var knownDefects = map[string]func(s Step) bool{
	"a Kafka producer loses records after its topic is renamed": func(s Step) bool {
		return (s.Op == "rename" || s.Op == "move") && slices.Contains([]kind{stream, schema}, kindOf(s.text("of")))
	},
	"a restore empties the sink of a view whose rows expire":              func(s Step) bool { return s.Op == "create-sink" && kindOf(s.text("of")) == recent },
	"a new retention repeats or retracts the rows of a view":              func(s Step) bool { return s.Op == "replace" && kindOf(s.text("of")) == recent },
	"a view does not follow a wider column type":                          func(s Step) bool { return s.Op == "widen-type" },
	"a paused sink skips the truncated records of new partitions":         func(s Step) bool { return s.Op == "pause-sink" },
	"a sink of a view over a widened stream writes an older row of a key": func(s Step) bool { return s.text("how") == "k" && kindOf(s.text("of")) == recent },
	"a constraint is added although a concurrent insert violates it":      func(s Step) bool { return s.Op == "race-constraint" },
	"an interrupted change of a table is left half done": func(s Step) bool {
		return s.text("fault") != "" && slices.Contains([]string{"add-column", "retype-column", "add-constraint", "create-index", "create-table-as"}, s.Op)
	},
}

func triggersKnownDefect(s Step) bool {
	for _, triggers := range knownDefects {
		if triggers(s) {
			return true
		}
	}
	return false
}
