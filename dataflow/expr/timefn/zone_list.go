package timefn

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// Zones returns the time zones that have a name, by their names. Nobody may change the slice.
var Zones = sync.OnceValue(func() []*time.Location {
	var out []*time.Location
	for _, f := range zoneFiles() {
		if strings.HasSuffix(f.Name, "/") || f.Name == "Factory" { // which stands for a machine that nobody has set up
			continue
		}
		if l, err := loadZone(f.Name); err == nil {
			out = append(out, l)
		}
	}
	slices.SortFunc(out, func(a, b *time.Location) int { return strings.Compare(a.String(), b.String()) })
	return out
})
