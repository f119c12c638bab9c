package catalog

import (
	"bytes"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// takeProducerIDs allocates the next Kafka producer IDs, starting at 1.
func takeProducerIDs(w *workingState, res *internalv1.CommandResult, c *internalv1.TakeProducerIds) error {
	if AwaitsFirstTick(w.st) { // see endLostTicks
		return errNoTickYet()
	}
	first := max(w.st.NextProducerId, 1)
	if c.Count == 0 || first > math.MaxInt64-int64(c.Count) {
		return fault.New(fault.Exhausted, "cannot allocate %d producer IDs after %d", c.Count, first)
	}
	res.FirstNumber, w.st.NextProducerId, w.changed = first, first+int64(c.Count), true
	return nil
}

// Limits on Kafka's quotas, credentials and broker settings, all of which every node stores.
const (
	maxEntities    = 10_000
	maxEntityBytes = 2048 // per entity, including its key
)

// setKafkaEntities stores and deletes entities atomically. An empty value deletes one.
func setKafkaEntities(entities list[*internalv1.KafkaEntity], c *internalv1.SetKafkaEntities) error {
	kept := slices.Clone(entities.all())
	for _, e := range c.Entities {
		if size := len(e.Key) + len(e.Value); size > maxEntityBytes {
			return fault.New(fault.TooLarge, "%.40s... has %d bytes, but the limit is %d", OneLine(e.Key), size, maxEntityBytes)
		}
		i, found := slices.BinarySearchFunc(kept, e.Key, func(e *internalv1.KafkaEntity, key string) int { return strings.Compare(e.Key, key) })
		switch {
		case len(e.Value) == 0 && found:
			kept = slices.Delete(kept, i, i+1)
		case len(e.Value) == 0:
		case found:
			kept[i] = &internalv1.KafkaEntity{Key: e.Key, Value: bytes.Clone(e.Value)}
		default:
			kept = slices.Insert(kept, i, &internalv1.KafkaEntity{Key: e.Key, Value: bytes.Clone(e.Value)})
		}
	}
	if len(kept) > maxEntities {
		return fault.New(fault.Exhausted, "the limit of %d quotas and credentials has been reached", maxEntities)
	}
	entities.replaceAll(kept)
	return nil
}
