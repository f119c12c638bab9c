package sources

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// clusterPatience is how long a task waits for the cluster, for example during a failover, before it reports an outage and restarts.
const clusterPatience = 30 * time.Second

var errFenced = fault.New(fault.Unavailable, "another node has taken over this source")

// positionStore commits the checkpoints of one job.
type positionStore struct {
	*checkpoint // the next one; it equals the committed one except for the changes that are passed to commit
	runner      *Runner
	job         string
}

// loadCheckpoint reads a job's checkpoint at a recent tick. A job that has never run has an empty one.
func (r *Runner) loadCheckpoint(ctx context.Context, job string) (*checkpoint, error) {
	c, at := r.Applied.Current.Load(), newCheckpoint()
	table := c.ByName[internaltable.SourcePositions]
	if !c.Internal(table) {
		return at, nil
	}
	newest, _ := r.Applied.Clock.Newest()
	prefix := func(scan *plan.Scan) { scan.KeyPrefix = []record.Value{textValue(job)} }
	var err error
	at.tick, err = r.scanTable(ctx, table.Stream.Id, newest, prefix, func(rows *record.Delta) error {
		for i := range rows.N {
			if string(rows.Cols[0].At(i)) != job {
				continue
			}
			if err := at.decodeItem(string(rows.Cols[1].At(i)), rows.Cols[2].At(i)); err != nil {
				return err
			}
		}
		return nil
	})
	return at, err
}

func textValue(s string) record.Value { return record.Value{Type: record.Text, Bytes: []byte(s)} }

// takeOver fences the previous task of a job and returns the checkpoint from which this task continues.
func (r *Runner) takeOver(ctx context.Context, j *Job) (*positionStore, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterPatience)
	defer cancel()
	if err := r.Tables.Create(ctx, internaltable.SourcePositions); err != nil {
		return nil, err
	}
	for {
		at, err := r.loadCheckpoint(ctx, j.Key)
		if err != nil {
			return nil, err
		}
		changed := changes{}
		if first := j.Targets[0]; at.owner == 0 && !first.Connector.GetNativePositions() {
			if err := r.migrate(ctx, j, at, changed); err != nil {
				return nil, err
			}
		}
		at.align(j, changed)
		at.owner, at.sequence = rand.Uint64()|1, 0
		s := &positionStore{checkpoint: at, runner: r, job: j.Key}
		// A conflict means that the previous task has committed since the checkpoint was read.
		if err := s.commit(ctx, nil, changed); !errors.Is(err, errFenced) {
			return s, err
		}
	}
}

// align adapts a stored checkpoint to the job's current targets.
func (c *checkpoint) align(j *Job, changed changes) {
	current := map[uint64]bool{}
	for _, def := range j.Targets {
		id, round := def.Stream.Id, def.Connector.GetRound()
		current[id] = true
		switch state, ok := c.targets[id]; {
		case !ok || state.Round != round: // a new target, RESYNC or RESUME WITH
			for split := range c.splits {
				changed[splitItem(split)] = nil
			}
			clear(c.splits)
			delete(c.positions, id)
			c.setTarget(changed, id, targetState{Round: round, State: state.State})
		case state.Sweep: // the keys that the interrupted snapshot has sent are not known any more
			state.Sweep = false
			delete(c.positions, id)
			c.setTarget(changed, id, state)
		}
	}
	maps.DeleteFunc(c.positions, func(id uint64, _ string) bool { return !current[id] })
}

// commit commits writes together with the checkpoint, of which changed holds the rows that have changed. After an error the store must not be used.
func (s *positionStore) commit(ctx context.Context, writes []commits.Write, changed changes) error {
	s.sequence++
	changed[itemOwner] = s.ownerValue()
	for {
		rows, err := s.writes(s.runner.Applied.Current.Load(), changed)
		if err != nil {
			return err
		}
		res, err := s.runner.Commits.Commit(ctx, s.tick, append(rows, writes...))
		if err == nil {
			s.tick = res.Tick
			return nil
		}
		if !fault.HasReason(err, commits.ReasonConflict) {
			return err
		}
		// A new primary reports a conflict because it does not know who changed the row last. Only the row itself shows whether this task was fenced.
		stored, err := s.runner.loadCheckpoint(ctx, s.job)
		if err != nil {
			return err
		}
		if stored.owner != s.owner || stored.sequence != s.sequence-1 {
			return errFenced
		}
		s.tick = max(s.tick, stored.tick)
		_ = retry.Pause(ctx, 10*time.Millisecond)
	}
}

// writes encodes changed rows. The write with the owner row fails if another task has changed that row since this task's previous commit.
func (s *positionStore) writes(c *catalogcache.Snapshot, changed changes) ([]commits.Write, error) {
	table := c.ByName[internaltable.SourcePositions]
	if !c.Internal(table) {
		return nil, fault.New(fault.Unavailable, "table %q does not exist yet", internaltable.SourcePositions)
	}
	byPartition := map[ids.PartitionID]*rowBatches{}
	for item, value := range changed {
		key := connect.RowKey([]record.Value{textValue(s.job), textValue(item)})
		p := ring.Partition(key, c.PartitionsOf(table.Stream))
		if byPartition[p] == nil {
			byPartition[p] = &rowBatches{write: commits.Write{Partition: p, Log: ids.StreamID(table.Stream.Id)}}
		}
		if value != nil {
			value = mustJSON(map[string]string{"job": s.job, "item": item, "value": string(value)})
		}
		if byPartition[p].add(key, value); item == itemOwner {
			byPartition[p].write.Since = s.tick
		}
	}
	var writes []commits.Write
	for _, b := range byPartition {
		b.seal()
		writes = append(writes, b.write)
	}
	return writes, nil
}

// rowBatches builds the write of one partition of the positions table.
type rowBatches struct {
	write   commits.Write
	builder formats.BatchBuilder
	keys    []uint64
}

func (b *rowBatches) add(key, value []byte) {
	if b.builder.Bytes() >= batchBytes {
		b.seal()
	}
	b.builder.Add(key, true, value)
	b.keys = append(b.keys, logformat.KeyHash(key))
}

func (b *rowBatches) seal() {
	b.write.Batches = append(b.write.Batches, commits.Batch{Keys: b.keys, Batch: b.builder.Batch(b.write.Partition)})
	b.builder, b.keys = formats.BatchBuilder{}, nil
}
