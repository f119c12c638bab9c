package access

import (
	"crypto/hmac"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/xdg-go/scram"
)

// KafkaExchange is the server's side of SCRAM as Kafka's brokers do it. Clients made with librdkafka before 2.6 put their own nonce in front of the server's
// once more, against RFC 5802, and sign that; brokers only look at how it ends, so nobody noticed.
type KafkaExchange struct {
	mechanism Mechanism
	find      func(name string) (Verifier, error)
	verifier  Verifier
	nonce     string
	signed    string // both sides' messages so far, without the client's header
	header    string // for channel binding, of which there is none
	valid     bool
}

// NewKafkaExchange begins one. find returns what is kept of a user's password.
func NewKafkaExchange(m Mechanism, find func(name string) (Verifier, error)) *KafkaExchange {
	return &KafkaExchange{mechanism: m, find: find}
}

// Valid tells that the client has proved that it knows the password.
func (k *KafkaExchange) Valid() bool { return k.valid }

// Step takes a message of the client and returns the answer to it. It fails as those of package scram do.
func (k *KafkaExchange) Step(message string) (string, error) {
	if k.nonce == "" {
		return k.first(message)
	}
	return k.last(message)
}

func failed(what string) (string, error) { return what, fmt.Errorf("scram: %s", what[len("e="):]) }

// first answers "n,,n=user,r=nonce" with the salt.
func (k *KafkaExchange) first(message string) (string, error) {
	parts := strings.SplitN(message, ",", 3)
	if len(parts) < 3 || parts[0] != "n" && parts[0] != "y" {
		return failed(scram.ErrOtherError)
	}
	fields := strings.Split(parts[2], ",")
	name, named := strings.CutPrefix(fields[0], "n=")
	if !named || len(fields) < 2 || !strings.HasPrefix(fields[1], "r=") || len(fields[1]) < 3 {
		return failed(scram.ErrOtherError)
	}
	var err error
	if k.verifier, err = k.find(strings.NewReplacer("=2C", ",", "=3D", "=").Replace(name)); err != nil {
		return scram.ErrUnknownUser, err
	}
	k.nonce = fields[1][len("r="):] + base64.RawStdEncoding.EncodeToString(random())
	answer := fmt.Sprintf("r=%s,s=%s,i=%d", k.nonce, base64.StdEncoding.EncodeToString(k.verifier.Salt), k.verifier.Iterations)
	k.header, k.signed = parts[0]+","+parts[1]+",", parts[2]+","+answer
	return answer, nil
}

// last answers "c=header,r=nonce,p=proof" with the server's own proof.
func (k *KafkaExchange) last(message string) (string, error) {
	at := strings.LastIndex(message, ",p=")
	fields := strings.Split(message[:max(at, 0)], ",")
	if at < 0 || len(fields) < 2 || fields[0] != "c="+base64.StdEncoding.EncodeToString([]byte(k.header)) || !strings.HasPrefix(fields[1], "r=") || !strings.HasSuffix(fields[1], k.nonce) {
		return failed(scram.ErrOtherError)
	}
	sign := func(key []byte) []byte {
		mac := hmac.New(k.mechanism.hash(), key)
		mac.Write([]byte(k.signed + "," + message[:at]))
		return mac.Sum(nil)
	}
	proof, err := base64.StdEncoding.DecodeString(message[at+len(",p="):])
	signature := sign(k.verifier.Stored)
	if err != nil || len(proof) != len(signature) {
		return failed(scram.ErrInvalidProof)
	}
	for i := range proof {
		proof[i] ^= signature[i] // the client's key
	}
	stored := k.mechanism.hash()()
	stored.Write(proof)
	if !hmac.Equal(stored.Sum(nil), k.verifier.Stored) {
		return failed(scram.ErrInvalidProof)
	}
	k.valid = true
	return "v=" + base64.StdEncoding.EncodeToString(sign(k.verifier.Server)), nil
}
