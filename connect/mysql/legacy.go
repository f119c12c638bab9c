package mysql

import (
	"encoding/json"
	"strings"
)

// Release 0.2.0 stored no state for a table. Its position was a GTID set, "file:offset@server", or a legacyProgress that contains either.

// legacyProgress is a position with the parts that now belong to a table's state.
type legacyProgress struct {
	At       string   `json:"at"`
	After    []string `json:"after"`    // the last key of an unfinished snapshot
	Whole    bool     `json:"whole"`    // the snapshot is complete
	Prepared []string `json:"prepared"` // XA transactions whose changes were applied when they were prepared
}

func isLegacyProgress(text string) bool { return strings.HasPrefix(text, "{") }

func parseLegacyProgress(text string) (progress legacyProgress, err error) {
	if !isLegacyProgress(text) {
		return legacyProgress{At: text, Whole: true}, nil
	}
	if json.Unmarshal([]byte(text), &progress) != nil {
		return progress, errPosition(text)
	}
	return progress, nil
}

func parseLegacyPosition(text string) (position, error) {
	progress, err := parseLegacyProgress(text)
	if err != nil {
		return position{}, err
	}
	if !strings.Contains(progress.At, "@") {
		return position{gtids: progress.At, hasGTIDs: true}, nil
	}
	p, ok := parsePlace(progress.At)
	if !ok {
		return p, errPosition(text)
	}
	return p, nil
}

// migrateState derives the state of a table that has only a position.
func (f *feed) migrateState(stored string, columns []string) error {
	progress, err := parseLegacyProgress(stored)
	if err != nil {
		return err
	}
	f.state = tableState{Captured: columns, Altered: &alteration{}}
	if !progress.Whole {
		f.state.Snapshot = &snapshotState{Legacy: progress.After}
	}
	for _, id := range progress.Prepared {
		f.prepare(xaDigest(id), &preparedChanges{Applied: true})
	}
	return nil
}

// legacyBounds converts the last key of a snapshot that release 0.2.0 started.
func legacyBounds(key []*origin, values []string) (literals []string) {
	if len(values) != len(key) {
		return nil
	}
	for i, o := range key {
		if o.Type == "binary" || o.Type == "varbinary" || o.Type == "blob" {
			literals = append(literals, "X'"+values[i]+"'")
		} else {
			literals = append(literals, o.literal([]byte(values[i]), "utf8mb4"))
		}
	}
	return literals
}
