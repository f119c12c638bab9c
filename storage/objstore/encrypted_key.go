package objstore

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/encryption"
)

const maxKeyFileBytes = 64 << 10

// readingKey returns the data key of a store that has an encrypted file. It writes nothing.
func (e *Encrypted) readingKey(ctx context.Context) (*encryption.Key, error) {
	if key := e.key.Load(); key != nil {
		return key, nil
	}
	key, _, err := e.loadKey(ctx)
	if errors.Is(err, ErrMissing) {
		return nil, encryption.ErrLostKey(e.URL(""))
	}
	return key, err
}

// loadKey reads the key file, and reports whether it has an earlier master key.
func (e *Encrypted) loadKey(ctx context.Context) (key *encryption.Key, outdated bool, err error) {
	file, err := ReadAll(ctx, e.Store, encryption.KeyFile, maxKeyFileBytes)
	if err != nil {
		return nil, false, err
	}
	_ = e.Master.Load() // after an error, the keys that it has may still fit
	if key, outdated, err = e.Master.Unwrap(string(file), e.URL("")); err == nil {
		e.key.Store(key)
	} else if known := e.key.Load(); known.IsIn(string(file)) { // another node has received the next master key first
		return known, false, nil
	}
	return key, outdated, err
}

// writingKey returns the data key, and creates it for the first encrypted file. It reads the key file each time, because a file is lost if the
// store does not have its key.
func (e *Encrypted) writingKey(ctx context.Context) (*encryption.Key, error) {
	key, err := e.rewrap(ctx)
	if !errors.Is(err, ErrMissing) {
		return key, err
	}
	refusal := e.createKey(ctx)
	if key, err = e.rewrap(ctx); errors.Is(err, ErrMissing) { // otherwise this or another writer has created it
		return nil, cmp.Or(refusal, encryption.ErrLostKey(e.URL("")))
	}
	return key, err
}

// createKey writes the key file, unless a new key would make encrypted files look damaged.
func (e *Encrypted) createKey(ctx context.Context) error {
	key := e.key.Load()
	if key == nil {
		nested := "\x00" // the directory of another store
		err := e.Store.List(ctx, "", func(f Entry) error {
			if dir, ok := strings.CutSuffix(f.Name, "/"+encryption.KeyFile); ok {
				nested = dir + "/"
			} else if strings.HasSuffix(f.Name, encryptedSuffix) && !strings.HasPrefix(f.Name, nested) {
				return encryption.ErrLostKey(e.URL(""))
			}
			return nil
		})
		if key = encryption.NewKey(); err != nil {
			return err
		}
	}
	return e.Store.Create(ctx, encryption.KeyFile, []byte(e.Master.Wrap(key)))
}

func (e *Encrypted) rewrap(ctx context.Context) (*encryption.Key, error) {
	key, outdated, err := e.loadKey(ctx)
	if outdated {
		err = e.Store.Put(ctx, encryption.KeyFile, []byte(e.Master.Wrap(key)))
	}
	return key, err
}

// Rewrap wraps the store's data key, if it has one, with the current master key. Every write does so too.
func (e *Encrypted) Rewrap(ctx context.Context) error {
	if _, err := e.rewrap(ctx); !errors.Is(err, ErrMissing) {
		return err
	}
	return nil
}
