package console

import (
	"context"
	"log/slog"
	"time"
)

// firingTimeout bounds the wait for the state of alerts. It is unavailable without a leader, which the overview reports as a problem.
const firingTimeout = time.Second

// firingAlerts caches the alerts that the overview and the lineage page mark. The cache has its own lock.
type firingAlerts struct {
	sql   *sqlRunner
	log   *slog.Logger
	cache *roleCache[[]alertLine]
}

// list returns the alerts that fire and are not silenced. It omits the cluster's own alert, which repeats the problems on the overview.
func (f *firingAlerts) list(ctx context.Context) ([]alertLine, error) {
	return f.cache.get(ctx, func(ctx context.Context) ([]alertLine, error) {
		ctx, cancel := context.WithTimeout(ctx, firingTimeout)
		defer cancel()
		all, err := f.sql.query(ctx, "SHOW ALERTS", listed)
		if err != nil {
			f.log.Debug("alert status is unavailable", "err", err)
			return nil, nil
		}
		var out []alertLine
		for i := range all.Rows {
			a := alertLineOf(all, i)
			if a.State == "firing" && a.Loud > 0 && a.Name != clusterAlert {
				out = append(out, a)
			}
		}
		return out, nil
	})
}
