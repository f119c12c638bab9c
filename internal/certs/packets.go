package certs

import (
	"crypto/aes"
	"crypto/cipher"

	"github.com/millrace/millrace/internal/fault"
)

// sealedPacket is the first byte of an encrypted packet of gossip; no plain one begins with it.
const sealedPacket = 0xE7

// Sealed tells whether a packet of gossip is encrypted.
func Sealed(packet []byte) bool { return len(packet) > 0 && packet[0] == sealedPacket }

// Seal encrypts a packet of gossip with AES-256-GCM and the first key of gossip.key.
func (s *Store) Seal(packet []byte) []byte {
	key := s.current.Load().gossip[0]
	out := make([]byte, 1, 1+len(packet)+key.Overhead())
	out[0] = sealedPacket
	return key.Seal(out, nil, packet, nil)
}

// Open decrypts a sealed packet with any of the keys. False: it isn't from a node of the cluster.
func (s *Store) Open(packet []byte) ([]byte, bool) {
	if !Sealed(packet) {
		return nil, false
	}
	for _, key := range s.current.Load().gossip {
		if plain, err := key.Open(nil, nil, packet[1:], nil); err == nil {
			return plain, true
		}
	}
	return nil, false
}

// newSealer returns the cipher of a key; it puts a random nonce before what it encrypts.
func newSealer(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fault.Wrap(fault.Invalid, err, "gossip key")
	}
	return cipher.NewGCMWithRandomNonce(block)
}
