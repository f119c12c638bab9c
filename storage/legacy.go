package storage

import (
	"github.com/millrace/millrace/internal/damage"
)

// findBadMetadata lists the damaged values in blob files that are not payloads. Only releases before 0.5.0 stored such values there.
func (v *Salvage) findBadMetadata() error {
	it, err := v.Store.db.NewIter(nil)
	if err != nil {
		return err
	}
	defer it.Close() // findBadTables reports the errors of tables
	for ok := it.First(); ok; ok = it.Next() {
		if value := it.LazyValue(); !mayLieApart(it.Key()) {
			_, _, _ = value.Value(nil) // badBlobs records a failure
		}
	}
	for _, name := range v.Store.disk.badBlobs.list() {
		v.Losses = append(v.Losses, damage.Loss{Location: v.Store.disk.redundant.Location(name), Detail: "the metadata in the damaged parts of this blob file is lost"})
	}
	return nil
}
