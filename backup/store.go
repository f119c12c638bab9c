package backup

import (
	"context"

	"github.com/millrace/millrace/objstore"
)

// Store is where backups are kept.
type Store = objstore.Store

// Encrypt encrypts the backups and segments that a store has, under the current master key, and returns the number of files that it has rewritten.
func Encrypt(ctx context.Context, s *objstore.Encrypted) (files int, err error) {
	err = s.Rewrap(ctx)
	for _, dir := range []string{manifests, filesFolder, segmentsFolder} { // the other directories have only the names of files
		if n := 0; err == nil {
			n, err = s.EncryptAll(ctx, dir, maxFile)
			files += n
		}
	}
	return files, err
}
