package encryption

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// KeyFile is the name under which a store keeps its wrapped data key.
const KeyFile = "ENCRYPTION"

// keyFormat is the content of a KeyFile: the fingerprints of the data key and the master key, and the data key wrapped with AES-256-GCM.
const keyFormat = "millrace key 1\ndata %s\nmaster %s\n%x\n"

// Key is a data key.
type Key struct{ secret []byte }

// NewKey returns a random key.
func NewKey() *Key {
	k := &Key{make([]byte, keyBytes)}
	rand.Read(k.secret) // never fails
	return k
}

// must is for the constructors of ciphers, which fail only for a wrong length.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Derive returns 32 secret bytes for a purpose and a salt.
func (k *Key) Derive(purpose string, salt []byte) []byte {
	return must(hkdf.Key(sha256.New, k.secret, salt, purpose, keyBytes))
}

// Cipher returns the cipher for a purpose and a salt.
func (k *Key) Cipher(purpose string, salt []byte) Cipher {
	return Cipher{must(aes.NewCipher(k.Derive(purpose, salt)))}
}

// IsIn reports whether a KeyFile has this key, under any master key.
func (k *Key) IsIn(file string) bool {
	return k != nil && strings.Contains(file, "\ndata "+fingerprint(k.secret)+"\n")
}

func wrapper(master []byte) cipher.AEAD {
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(master))))
}

// Wrap returns the KeyFile for a key. Load must have succeeded.
func (m *Master) Wrap(k *Key) string {
	master := m.loaded()[0]
	return fmt.Sprintf(keyFormat, fingerprint(k.secret), fingerprint(master), wrapper(master).Seal(nil, nil, k.secret, nil))
}

// Unwrap returns the key in the KeyFile of a place, and whether Wrap would use another master key.
func (m *Master) Unwrap(file, place string) (k *Key, outdated bool, err error) {
	var data, needed string
	var wrapped []byte
	_, err = fmt.Sscanf(file, keyFormat, &data, &needed, &wrapped)
	keys := m.loaded()
	at := slices.IndexFunc(keys, func(master []byte) bool { return fingerprint(master) == needed })
	if k = new(Key); err == nil && at >= 0 {
		k.secret, err = wrapper(keys[at]).Open(nil, nil, wrapped, nil)
	}
	switch {
	case err != nil:
		return nil, false, ErrLostKey(place)
	case keys == nil:
		return nil, false, ErrNoKey(place)
	case at < 0:
		return nil, false, fault.New(fault.Invalid, "wrong encryption key: %s needs the key with the fingerprint %.16q, but the given one has %q; "+
			"to change keys, list the new one and then the old one", place, needed, fingerprint(keys[0])).WithReason(ReasonWrongKey)
	}
	return k, at > 0, nil
}

// ErrNoKey is the error for encrypted data without a master key.
func ErrNoKey(place string) error {
	return fault.New(fault.Invalid, "%s is encrypted; pass its key with --encryption-key-file or --encryption-key-command", place).WithReason(ReasonWrongKey)
}

// ErrLostKey is the error for encrypted data without a usable KeyFile.
func ErrLostKey(place string) error {
	return fault.New(fault.Invalid, "%s is encrypted, but its file %s is missing, damaged or from a later version; restore that file", place, KeyFile).WithReason(ReasonWrongKey)
}

// Cipher is AES-256 in counter mode. Different data must never be encrypted with one Cipher at the same counter.
type Cipher struct{ block cipher.Block }

// Counter is the 128-bit counter at the start of a key stream.
type Counter [aes.BlockSize]byte

// XOR encrypts or decrypts bytes at an offset in a key stream. dst may be src.
func (c Cipher) XOR(dst, src []byte, start Counter, offset int64) {
	low, carry := bits.Add64(binary.BigEndian.Uint64(start[8:]), uint64(offset/aes.BlockSize), 0)
	binary.BigEndian.PutUint64(start[8:], low)
	binary.BigEndian.PutUint64(start[:], binary.BigEndian.Uint64(start[:])+carry)
	stream := cipher.NewCTR(c.block, start[:])
	skipped := start[:offset%aes.BlockSize]
	stream.XORKeyStream(skipped, skipped)
	stream.XORKeyStream(dst, src)
}
