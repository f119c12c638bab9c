package store

import "github.com/millrace/millrace/storage"

// Releases up to 0.2.0 read a table from a second copy of its rows, in storage.SpaceRows. A partition that is loaded with Options.CopiesTables
// maintains that copy. Any other deletes it.

// findObsoleteCopy makes the next Write delete a table's second copy, if there is one that is no longer maintained.
func (p *Partition) findObsoleteCopy() error {
	if p.o.Codec.upserted == nil || p.rows.copies {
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
