package store

import "github.com/millrace/millrace/storage"

// Releases up to 0.2.0 stored a second copy of a table's rows, in storage.SpaceRows.

// findObsoleteCopy makes the next Write delete a table's second copy, if there is one.
func (p *Partition) findObsoleteCopy() error {
	if p.o.Codec.upserted == nil {
		return nil
	}
	it, err := p.o.Store.Iter(storage.PrefixRange(p.rows.table.prefix))
	if err != nil {
		return err
	}
	if p.obsoleteCopy = it.First(); p.obsoleteCopy {
		p.state.bytes /= 2 // the stored estimate is the sum of both copies
	}
	return it.Close()
}
