package aggregate

const (
	ApartRows  = apartRows
	ApartTicks = apartTicks
)

func (a *Operator) SkipsGrouping() bool { return a.apart.now }

func (a *Operator) Capacity() (tableBytes int64, slots int) { return a.table.Memory(), cap(a.rows) }

func (r *GroupRows) ExtremeBytes() int { return cap(r.a.accs[0].(*extremes).bytes) }
