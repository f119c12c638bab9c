package console

import (
	"context"
	"log/slog"
	"time"
)

// firingTimeout bounds the wait for the state of alerts, which is unavailable without a leader.
const firingTimeout = 3 * time.Second

// firingAlerts caches the alerts that the overview and the lineage page mark. The cache has its own lock.
type firingAlerts struct {
	sql   *sqlRunner
	log   *slog.Logger
	cache *roleCache[firingState]
}

type firingState struct {
	alerts  []alertLine
	unknown bool // the cluster did not answer
}

// list returns the alerts that fire and are not silenced. It omits the cluster's own alert, which repeats the problems on the overview.
func (f *firingAlerts) list(ctx context.Context) (firingState, error) {
	return f.cache.get(ctx, func(ctx context.Context) (firingState, error) {
		ctx, cancel := context.WithTimeout(ctx, firingTimeout)
		defer cancel()
		all, err := f.sql.query(ctx, "SHOW ALERTS", listed)
		if err != nil {
			f.log.Debug("alert status is unavailable", "err", err)
			return firingState{unknown: true}, nil
		}
		var out []alertLine
		for i := range all.Rows {
			a := alertLineOf(all, i)
			if a.State == "firing" && a.Loud > 0 && a.Name != clusterAlert {
				out = append(out, a)
			}
		}
		return firingState{alerts: out}, nil
	})
}
