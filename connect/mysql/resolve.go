package mysql

import (
	"context"
	"slices"

	logged "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/internal/fault"
)

const logWasReset = "the server's binary log was reset or restored after position %s was read"

// stopIfReset stops a waiting table if the file of its position, which was created at the given time, is not the file that the table has read.
func (f *feed) stopIfReset(created uint32) bool {
	reset := f.from.created != 0 && f.from.created != created
	if reset {
		f.stop(logWasReset, f.from.coordinates)
	}
	return reset
}

// fileCreated returns the creation time of a file of the log.
func (s *server) fileCreated(ctx context.Context, file string) (uint32, error) {
	b, err := s.openLog(randomServerID(), coordinates{file: file}, nil)
	if err != nil {
		return 0, err
	}
	defer b.close()
	for b.created == 0 && err == nil {
		_, err = b.next(ctx)
	}
	return b.created, err
}

// currentPosition returns a position at or shortly before the end of the log.
func (s *server) currentPosition(ctx context.Context) (p position, err error) {
	if !s.gtids {
		p.coordinates, err = s.logEnd(ctx)
		return p, err
	}
	// No statement returns coordinates and GTIDs of exactly the same place.
	gtids, err := s.executed(ctx)
	if err != nil {
		return p, err
	}
	p.gtids, p.hasGTIDs = gtids.String(), true
	p.coordinates, err = s.locate(ctx, gtids)
	return p, err
}

// resolvePositions gives every waiting table coordinates in this server's log, or ends the table.
func (r *reader) resolvePositions(ctx context.Context) error {
	files, err := r.server.logFiles(ctx)
	if err != nil {
		return err
	}
	located := map[string]coordinates{} // most tables have the same position
	for _, f := range r.feeds {
		if f.phase != waiting {
			continue
		}
		p := &f.from
		sameServer := p.server == r.server.identity() && len(files) > 0
		switch {
		case sameServer && slices.ContainsFunc(files, func(end coordinates) bool { return end.file == p.file && p.offset <= end.offset }):
		case sameServer && p.sequence() >= files[0].sequence():
			f.stop(logWasReset, p.coordinates)
		case p.hasGTIDs && r.server.gtids:
			if err = r.resolveGTIDs(ctx, f, located); err != nil {
				return err
			}
		case sameServer:
			f.stop("the server has purged its binary log at position %s; increase binlog_expire_logs_seconds", p.coordinates)
		default:
			f.fail(fault.New(fault.Invalid, "position %s belongs to another server, and a failover requires gtid_mode = ON on both servers; "+
				"connect to the original server, or run ALTER TABLE %s RESYNC", f.Position, f.Name))
		}
	}
	return nil
}

func (r *reader) resolveGTIDs(ctx context.Context, f *feed, located map[string]coordinates) error {
	p := &f.from
	gtids, err := logged.ParseGTIDSet(r.server.flavor(), p.gtids)
	if err != nil {
		f.stop("the GTID set %q does not belong to this kind of server", p.gtids)
		return nil
	}
	if err = r.noteReplay(ctx, f, gtids); err != nil {
		return err
	}
	if at, ok := located[p.gtids]; ok {
		p.coordinates, p.created = at, 0
		return nil
	}
	executed, err := r.server.executed(ctx)
	if err != nil {
		return err
	}
	if !executed.Contain(gtids) {
		f.fail(fault.New(fault.Unavailable, "the table has transactions up to %s, but the server has only %s; wait until the server has caught up, or run ALTER TABLE %s RESYNC",
			gtids, executed, f.Name))
		return nil
	}
	at, err := r.server.locate(ctx, gtids)
	if codeOf(err) == logged.ER_MASTER_FATAL_ERROR_READING_BINLOG {
		f.stop("the server has purged its binary log after %s, or has a different history (%v); increase binlog_expire_logs_seconds", gtids, err)
		return nil
	}
	p.coordinates, p.created, located[p.gtids] = at, 0, at
	return err
}
