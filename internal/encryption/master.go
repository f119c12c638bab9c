// Package encryption has the keys and the cipher for data at rest. See DESIGN.md.
//
// An operator's master key only wraps data keys, of which each store and each archive has one. No key is ever written unwrapped, or put into a message.
package encryption

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

const (
	keyBytes = 32
	// maxMasterKeys bounds the keys of a file or command, and again those that a process remembers from earlier readings.
	maxMasterKeys  = 16
	commandTimeout = 30 * time.Second
)

// ReasonWrongKey marks the errors for a master key that is missing or does not fit. They are never of kind Corrupted, whose remedy destroys data.
const ReasonWrongKey = "WRONG_ENCRYPTION_KEY"

// Master has the master keys from a file or a shell command. The first one wraps, and all unwrap. A nil Master has none.
type Master struct {
	File, Command string

	mu      sync.Mutex
	keys    [][]byte
	read    time.Time
	failure atomic.Pointer[error] // of the last reading; nil before the first one has ended
}

// Enabled reports whether data is to be encrypted.
func (m *Master) Enabled() bool { return m != nil && m.File+m.Command != "" }

// Load reads the keys, unless it has just done so. It keeps the previous ones for unwrapping, and changes nothing after an error.
func (m *Master) Load() error {
	if !m.Enabled() {
		return nil
	}
	if m.due() {
		m.failure.Store(new(m.load()))
	}
	return *m.failure.Load()
}

func (m *Master) load() error {
	text, err := m.text()
	if err != nil {
		return err
	}
	source := cmp.Or(m.File, "the output of --encryption-key-command")
	keys, err := parseKeys(text)
	if err != nil {
		return fault.Wrap(fault.Invalid, err, "%s", source)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// Otherwise a stray key would wrap the data keys, and the operator's own would no longer open them.
	if m.keys != nil && !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, m.keys[0]) }) {
		return fault.New(fault.Invalid, "%s lacks the current encryption key, which has the fingerprint %q; put that key back, or to change keys, list the new one and then the current one",
			source, fingerprint(m.keys[0])).WithReason(ReasonWrongKey)
	}
	for _, old := range m.keys {
		if len(keys) < 2*maxMasterKeys && !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, old) }) {
			keys = append(keys, old)
		}
	}
	m.keys = keys
	return nil
}

func (m *Master) due() bool {
	pause := time.Second
	if m.Command != "" { // it may call a key service
		pause = time.Minute
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failure.Load() != nil && time.Since(m.read) < pause {
		return false
	}
	m.read = time.Now()
	return true
}

// limitedText keeps the beginning of what is written to it, and fails beyond that.
type limitedText struct{ text []byte }

func (t *limitedText) Write(p []byte) (int, error) {
	if len(t.text)+len(p) > 64<<10 {
		return 0, errors.New("it has more than 64 KiB")
	}
	t.text = append(t.text, p...)
	return len(p), nil
}

func (m *Master) text() (string, error) {
	var out, diagnostics limitedText
	switch {
	case m.File != "" && m.Command != "":
		return "", fault.New(fault.Invalid, "specify either --encryption-key-file or --encryption-key-command")
	case m.Command != "":
		ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
		defer cancel()
		cmd := shellCommand(ctx, "/bin/sh", m.Command)
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &diagnostics, time.Second
		if err := cmd.Run(); err != nil {
			return "", fault.New(fault.Invalid, "--encryption-key-command failed: %v: %.300q", err, keyPattern.ReplaceAll(bytes.TrimSpace(diagnostics.text), []byte("***")))
		}
		return string(out.text), nil
	}
	f, err := os.Open(m.File)
	if err == nil {
		defer f.Close()
		_, err = io.Copy(&out, f)
	}
	if err != nil {
		return "", fault.Wrap(fault.Invalid, err, "cannot read --encryption-key-file")
	}
	return string(out.text), nil
}

var keyPattern = regexp.MustCompile(`[[:xdigit:]]{64}`)

func parseKeys(text string) (keys [][]byte, err error) {
	for n, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		key, err := hex.DecodeString(line)
		if err != nil || len(key) != keyBytes {
			return nil, fmt.Errorf("line %d is not an encryption key of 64 hexadecimal digits; create one with: openssl rand -hex 32", n+1)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 || len(keys) > maxMasterKeys {
		return nil, fmt.Errorf("expected 1 to %d encryption keys of 64 hexadecimal digits, but found %d", maxMasterKeys, len(keys))
	}
	return keys, nil
}

func (m *Master) loaded() [][]byte {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.keys
}

// Fingerprint identifies the key that wraps. It is empty if none has been loaded.
func (m *Master) Fingerprint() string {
	if keys := m.loaded(); keys != nil {
		return fingerprint(keys[0])
	}
	return ""
}

// fingerprint is the beginning of what sha256sum prints for a key's line.
func fingerprint(key []byte) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x\n", key))
	return hex.EncodeToString(sum[:8])
}
