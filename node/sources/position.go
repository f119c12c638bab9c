package sources

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/connect"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// shownBytes bounds the text that shows a source's positions.
const shownBytes = 400

// report writes how far the source has come, and how far it is behind: all its splits' records together, and the longest time.
func (p *progress) report(to *internalv1.ConnectorStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	to.Position, to.Rows, to.Refused = shown(p.positions), p.rows, p.refused
	if len(p.behind) == 0 {
		to.Behind, to.BehindUs = -1, -1
	}
	for _, l := range p.behind {
		if l.records < 0 || to.Behind < 0 {
			to.Behind = -1
		} else {
			to.Behind += l.records
		}
		to.BehindUs = max(to.BehindUs, l.by.Microseconds())
	}
}

// shown makes a text of positions: of one split its own, of more "split: position" for as many as there is room.
func shown(positions connect.Positions) string {
	positions = maps.Clone(positions)
	maps.DeleteFunc(positions, func(split, _ string) bool { return strings.HasPrefix(split, connect.HiddenSplit) })
	if len(positions) == 1 {
		for _, position := range positions {
			return cut(position, shownBytes)
		}
	}
	var out strings.Builder
	names := slices.SortedFunc(maps.Keys(positions), bySplit)
	for i, split := range names {
		part := split + ": " + positions[split]
		if i > 0 {
			part = ", " + part
		}
		if out.Len()+len(part) > shownBytes {
			out.WriteString(", ...")
			break
		}
		out.WriteString(part)
	}
	return out.String()
}

// bySplit has shorter names first, so that numbers are in order.
func bySplit(a, b string) int {
	if len(a) != len(b) {
		return len(a) - len(b)
	}
	return strings.Compare(a, b)
}

func cut(text string, most int) string {
	if len(text) <= most {
		return text
	}
	for most > 0 && !utf8.RuneStart(text[most]) {
		most--
	}
	return text[:most] + "..."
}
