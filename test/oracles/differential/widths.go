package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	rules "github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// With -grow, a case's objects begin narrow, and are widened between its steps. PostgreSQL knows nothing of that.

// grownPartitions is the count to which the cluster grows at the first widening.
const grownPartitions = 4 * processPartitions

// growth is the state of a cluster that grows.
type growth struct {
	partitions int
	outcomes   map[string]int // of the widenings
}

func (g *growth) print() {
	fmt.Println("widenings:")
	for _, outcome := range slices.Sorted(maps.Keys(g.outcomes)) {
		fmt.Printf("  %5d %s\n", g.outcomes[outcome], outcome)
	}
}

// widened is a stream, table or view of a case.
type widened struct {
	kind, name string
	width      int
}

// withWidth adds the option partitions to a CREATE statement if the cluster grows. Streams and tables get the width that the ledger assumes, and
// views a random one.
func (d *deployed) withWidth(kind, name, statement string) string {
	if d.p.growth == nil {
		return statement
	}
	o, head, query := widened{kind, name, processPartitions}, statement, ""
	if kind == "MATERIALIZED VIEW" {
		at := strings.Index(statement, " AS ")
		o.width, head, query = 1+d.rng.IntN(min(d.p.growth.partitions, grownPartitions/2)), statement[:at], statement[at:]
	}
	d.widths = append(d.widths, o)
	if before, options, ok := strings.Cut(head, " WITH ("); ok {
		return fmt.Sprintf("%s WITH (partitions = %d, %s%s", before, o.width, options, query)
	}
	return fmt.Sprintf("%s WITH (partitions = %d)%s", head, o.width, query)
}

// widenSome doubles the widths of a few objects.
func (d *deployed) widenSome() error {
	if d.p.growth == nil {
		return nil
	}
	for range d.rng.IntN(3) {
		o := &d.widths[d.rng.IntN(len(d.widths))]
		if refused := o.kind == "MATERIALIZED VIEW" && d.views[o.name] == nil; refused || 2*o.width > grownPartitions {
			continue
		}
		switch err := d.widen(o); {
		case err == nil:
			d.p.growth.outcomes[o.kind]++
			o.width *= 2
			d.ledger.widen(o.name)
		case client.Reason(err) == rules.ReasonCannotWiden:
			d.p.growth.outcomes[reason(err.Error())]++
		default:
			return fmt.Errorf("widening %s: %w", o.name, err)
		}
	}
	return nil
}

// widen grows the cluster if necessary, and doubles the width of an object. It retries, because a node may just have been killed.
func (d *deployed) widen(o *widened) error {
	ctx, cancel := context.WithTimeout(d.ctx, patience)
	defer cancel()
	for {
		var err error
		if g := d.p.growth; g.partitions < grownPartitions {
			if _, err = d.p.any.Cluster().Grow(ctx, grownPartitions); err == nil {
				g.partitions = grownPartitions
			}
		}
		if err == nil {
			_, err = d.p.any.Exec(ctx, fmt.Sprintf("ALTER %s %s SET (partitions = %d)", o.kind, o.name, 2*o.width))
		}
		if !fault.Retryable(err) || retry.Pause(ctx, retry.Soon) != nil {
			return err
		}
	}
}

// widen doubles the partitions of a stream or table. Each new partition judges lateness by the event times of the one that its keys come from.
func (l *ledger) widen(name string) {
	if l.objects[name] == nil {
		return
	}
	for p, own := range l.highest[name] {
		l.inherited[name] = append(l.inherited[name], later(own, l.inherited[name][p]))
	}
	l.highest[name] = append(l.highest[name], make([]*int64, len(l.highest[name]))...)
}

// later returns the later of two times, either of which may be missing.
func later(a, b *int64) *int64 {
	if a == nil || b != nil && *b > *a {
		return b
	}
	return a
}
