package encryption

import (
	"bytes"
	"crypto/aes"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
)

// The vector is F.5.5 of NIST SP 800-38A. Stored data depends on it.
func TestCipherAtEveryOffset(t *testing.T) {
	decode := func(text string) []byte { return must(hex.DecodeString(text)) }
	c := Cipher{must(aes.NewCipher(decode("603deb1015ca71be2b73aef0857d77811f352c073b6108d72d9810a30914dff4")))}
	plain, want := decode("6bc1bee22e409f96e93d7e117393172aae2d8a571e03ac9c9eb76fac45af8e51"), decode("601ec313775789a5b7a7f504bbf3d228f443e3ca4d62b59aca84e990cacaf5c5")
	for at := range plain {
		got := make([]byte, len(plain)-at)
		if c.XOR(got, plain[at:], Counter(decode("f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff")), int64(at)); !bytes.Equal(got, want[at:]) {
			t.Errorf("at %d: got %x", at, got)
		}
	}
}

func TestKeySources(t *testing.T) {
	key := strings.Repeat("aB", 32)
	for command, want := range map[string]string{
		`printf '\357\273\277# current\r\n ` + key + `\r\n\r\n'`: "<nil>", "printf " + key: "<nil>", "echo " + key[1:]: "line 1 is not", "true": "found 0",
		"yes": "failed", "echo denied " + key + " >&2; exit 3": `exit status 3: "denied ***"`,
	} {
		if got := fmt.Sprint((&Master{Command: command}).Load()); !strings.Contains(got, want) || strings.Contains(got, key[2:]) {
			t.Errorf("%s: %s", command, got)
		}
	}
}

func FuzzUnwrap(f *testing.F) {
	m, key := &Master{keys: [][]byte{make([]byte, keyBytes)}}, &Key{bytes.Repeat([]byte{1}, keyBytes)}
	f.Add(m.Wrap(key))
	f.Add(m.Wrap(key)[:70])
	f.Fuzz(func(t *testing.T, file string) {
		if got, _, err := m.Unwrap(file, "here"); err == nil && !bytes.Equal(got.secret, key.secret) || err != nil && !fault.HasReason(err, ReasonWrongKey) {
			t.Errorf("%q: %v", file, err)
		}
	})
}
