package backup

import (
	"context"

	"github.com/millrace/millrace/storage/objstore"
)

// Store is where backups are kept.
type Store = objstore.Store

// dataDirectories have the contents of a cluster. The other directories have only the names of files.
var dataDirectories = []string{manifests, filesFolder, segmentsFolder}

// CountUnencrypted returns the number of files that Encrypt would rewrite.
func CountUnencrypted(ctx context.Context, s *objstore.Encrypted) (files int, err error) {
	for _, dir := range dataDirectories {
		if err == nil {
			err = s.ListUnencrypted(ctx, dir, func(objstore.Entry) error { files++; return nil })
		}
	}
	return files, err
}

// Encrypt encrypts the backups and segments that a store has, under the current master key, and returns the number of files that it has rewritten.
func Encrypt(ctx context.Context, s *objstore.Encrypted) (files int, err error) {
	err = s.Rewrap(ctx)
	for _, dir := range dataDirectories {
		if n := 0; err == nil {
			n, err = s.EncryptAll(ctx, dir, maxFile)
			files += n
		}
	}
	return files, err
}
