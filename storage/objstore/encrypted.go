package objstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/internal/encryption"
)

const (
	// encryptedSuffix ends the stored name of an encrypted file, so that List can tell its size, and unencrypted files can stand beside it.
	encryptedSuffix = ".enc"
	// An encrypted file is a sequence of chunks, each a random counter and up to chunkBytes of data. ReadAt thus needs no header.
	chunkBytes, counterBytes = 16 << 10, int64(len(encryption.Counter{}))
	storedChunkBytes         = counterBytes + chunkBytes
)

// Encrypted is a Store that encrypts what it writes, and reads both encrypted and unencrypted files. Without a master key it writes unencrypted
// files, and reports encrypted ones as such instead of as missing.
type Encrypted struct {
	Store
	Master *encryption.Master

	key atomic.Pointer[encryption.Key]
}

// Put implements Store.
func (e *Encrypted) Put(ctx context.Context, name string, content []byte) error {
	if !e.Master.Enabled() {
		return e.Store.Put(ctx, name, content)
	}
	if err := e.write(ctx, name, content, e.Store.Put); err != nil {
		return err
	}
	// A writer of backups need not have the privilege to delete.
	if found, err := e.has(ctx, name); !found {
		return err
	}
	return e.Store.Delete(ctx, name)
}

// Create implements Store.
func (e *Encrypted) Create(ctx context.Context, name string, content []byte) error {
	if !e.Master.Enabled() {
		return e.Store.Create(ctx, name, content)
	}
	if found, err := e.has(ctx, name); found || err != nil {
		return cmp.Or(err, ErrExists)
	}
	return e.write(ctx, name, content, e.Store.Create)
}

func (e *Encrypted) write(ctx context.Context, name string, content []byte, put func(context.Context, string, []byte) error) error {
	key, err := e.writingKey(ctx)
	if err != nil {
		return err
	}
	cipher, stored := chunkCipher(key), make([]byte, 0, storedPosition(int64(len(content))))
	for chunk := range slices.Chunk(content, chunkBytes) {
		var counter encryption.Counter
		rand.Read(counter[:]) // never fails
		stored = append(stored, counter[:]...)[:len(stored)+len(counter)+len(chunk)]
		cipher.XOR(stored[len(stored)-len(chunk):], chunk, counter, 0)
	}
	return put(ctx, name+encryptedSuffix, stored)
}

func chunkCipher(key *encryption.Key) encryption.Cipher { return key.Cipher("object", nil) }

// storedPosition returns where a byte of a file's content is stored.
func storedPosition(position int64) int64 { return position + (position/chunkBytes+1)*counterBytes }

// has reports whether a stored name exists.
func (e *Encrypted) has(ctx context.Context, stored string) (bool, error) {
	switch err := e.Store.ReadAt(ctx, stored, make([]byte, 1), 0); {
	case errors.Is(err, ErrMissing):
		return false, nil
	case err == nil || errors.Is(err, ErrShort) || errors.Is(err, ErrCold):
		return true, nil
	default:
		return false, err
	}
}

// read calls one of two functions, for the form in which a file is stored.
func (e *Encrypted) read(ctx context.Context, name string, plain, encrypted func() error) error {
	if !e.Master.Enabled() {
		err := plain()
		if errors.Is(err, ErrMissing) {
			if found, _ := e.has(ctx, name+encryptedSuffix); found {
				return encryption.ErrNoKey(e.URL(""))
			}
		}
		return err
	}
	var err error
	for _, try := range []func() error{encrypted, plain, encrypted} { // the file may be encrypted meanwhile
		if err = try(); !errors.Is(err, ErrMissing) {
			break
		}
	}
	return err
}

// Open implements Store.
func (e *Encrypted) Open(ctx context.Context, name string) (r io.ReadCloser, err error) {
	err = e.read(ctx, name, func() (err error) { r, err = e.Store.Open(ctx, name); return err }, func() error {
		stored, err := e.Store.Open(ctx, name+encryptedSuffix)
		if err != nil {
			return err
		}
		key, err := e.readingKey(ctx)
		if err != nil {
			stored.Close()
			return err
		}
		r = &decrypter{ReadCloser: stored, cipher: chunkCipher(key), offset: chunkBytes}
		return nil
	})
	return r, err
}

// decrypter reads a sequence of chunks.
type decrypter struct {
	io.ReadCloser
	cipher  encryption.Cipher
	counter encryption.Counter
	offset  int // in the current chunk
}

func (d *decrypter) Read(p []byte) (int, error) {
	if d.offset == chunkBytes {
		if _, err := io.ReadFull(d.ReadCloser, d.counter[:]); err != nil {
			return 0, err
		}
		d.offset = 0
	}
	n, err := d.ReadCloser.Read(p[:min(len(p), chunkBytes-d.offset)])
	d.cipher.XOR(p[:n], p[:n], d.counter, int64(d.offset))
	d.offset += n
	return n, err
}

// ReadAt implements Store.
func (e *Encrypted) ReadAt(ctx context.Context, name string, dst []byte, position int64) error {
	return e.read(ctx, name, func() error { return e.Store.ReadAt(ctx, name, dst, position) }, func() error {
		if len(dst) == 0 {
			return e.Store.ReadAt(ctx, name+encryptedSuffix, dst, position)
		}
		from := position / chunkBytes * storedChunkBytes
		stored := make([]byte, storedPosition(position+int64(len(dst))-1)+1-from)
		if err := e.Store.ReadAt(ctx, name+encryptedSuffix, stored, from); err != nil {
			return err
		}
		key, err := e.readingKey(ctx)
		if err != nil {
			return err
		}
		cipher, skip := chunkCipher(key), position%chunkBytes
		for chunk := range slices.Chunk(stored, int(storedChunkBytes)) {
			data := chunk[counterBytes+skip:]
			cipher.XOR(dst, data, encryption.Counter(chunk), skip)
			dst, skip = dst[len(data):], 0
		}
		return nil
	})
}

// List implements Store. It fails at an encrypted file that it could not read, so that no caller takes that for damage.
func (e *Encrypted) List(ctx context.Context, directory string, fn func(Entry) error) error {
	previous := ""
	return e.Store.List(ctx, directory, func(f Entry) error {
		if name, encrypted := strings.CutSuffix(f.Name, encryptedSuffix); encrypted {
			if _, err := e.readingKey(ctx); err != nil {
				return err
			}
			f.Name, f.Size = name, max(0, f.Size-(f.Size+storedChunkBytes-1)/storedChunkBytes*counterBytes)
		}
		if f.Name == previous || f.Name == encryption.KeyFile {
			return nil
		}
		previous = f.Name
		return fn(f)
	})
}

// Delete implements Store.
func (e *Encrypted) Delete(ctx context.Context, name string) error {
	if err := e.Store.Delete(ctx, name); err != nil || !e.Master.Enabled() { // the older form first
		return err
	}
	return e.Store.Delete(ctx, name+encryptedSuffix)
}

// Close releases the connections of the underlying store.
func (e *Encrypted) Close() error {
	if c, ok := e.Store.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// ListUnencrypted is List for the finished files that are not encrypted.
func (e *Encrypted) ListUnencrypted(ctx context.Context, directory string, fn func(Entry) error) error {
	return e.Store.List(ctx, directory, func(f Entry) error {
		if strings.HasSuffix(f.Name, encryptedSuffix) || strings.HasPrefix(path.Base(f.Name), TemporaryPrefix) {
			return nil
		}
		return fn(f)
	})
}

// EncryptAll encrypts the unencrypted files of a directory, which have at most limit bytes each, and returns their number.
func (e *Encrypted) EncryptAll(ctx context.Context, directory string, limit int64) (files int, err error) {
	err = e.ListUnencrypted(ctx, directory, func(f Entry) error {
		content, err := ReadAll(ctx, e.Store, f.Name, limit)
		if err == nil {
			err = e.write(ctx, f.Name, content, e.Store.Create) // an encrypted form that exists is no older
		}
		if err != nil && !errors.Is(err, ErrExists) && !errors.Is(err, ErrMissing) {
			return err
		}
		files++
		return e.Store.Delete(ctx, f.Name)
	})
	return files, err
}
