package rabbitmq

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

// queueOptions returns the options that name a queue over a connection of startNode.
func queueOptions(connection, queue string) string {
	if connection == "amqp10" {
		queue = "/queues/" + queue
	}
	return fmt.Sprintf("connection = %s, queue = '%s'", connection, queue)
}

// TestSystemBoundedQueue sends a commit through a queue that holds a sixth of it, and that is emptied in bursts.
func TestSystemBoundedQueue(t *testing.T) {
	t.Parallel()
	ch, n := channel(t, server(t)), startNode(t)
	const limit, rows = 100, 600
	n.SQL("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT generate_series(1, %d)", rows)
	for i, c := range []struct{ connection, kind string }{{"mq", "classic"}, {"mq", "quorum"}, {"amqp10", "classic"}} {
		queue := fmt.Sprint("bounded", i)
		_, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": c.kind, "x-max-length": limit, "x-overflow": "reject-publish"})
		must(t, err)
		n.SQL("CREATE SINK %s FROM t WITH (%s, commit = '50ms')", queue, queueOptions(c.connection, queue))
		for seen := map[string]bool{}; len(seen) < rows; {
			var q amqp.Queue
			process.Eventually(t, func() (err error) {
				if q, err = ch.QueueDeclarePassive(queue, false, false, false, false, nil); err == nil && q.Messages < min(limit/2, rows-len(seen)) {
					err = fmt.Errorf("%v: the queue has %d messages after %d", c, q.Messages, len(seen))
				}
				return err
			})
			for range q.Messages {
				m, _, err := ch.Get(queue, true)
				if must(t, err); seen[string(m.Body)] {
					t.Fatalf("%v: %s was repeated", c, m.Body)
				}
				seen[string(m.Body)] = true
			}
		}
	}
	sinkcheck.CatchUp(t, n)
}

func TestSystemOversizedMessage(t *testing.T) {
	t.Parallel()
	rejected, ch, n := declare(t, server(t), "classic"), channel(t, server(t)), startNode(t)
	small, large := amqp.Publishing{Body: []byte(`{"v":"x"}`)}, amqp.Publishing{Body: []byte(`{"v":"` + strings.Repeat("x", 7_000_000-8) + `"}`)}
	for _, connection := range []string{"mq", "amqp10"} {
		queue := "oversized_" + connection
		_, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": rejected})
		must(t, err)
		must(t, send(t.Context(), ch, queue, small, large, small))
		n.SQL("CREATE STREAM %s (v TEXT) WITH (%s)", queue, queueOptions(connection, queue))
		await(t, n, "SELECT count(*) FROM "+queue, `\[2\]`)
		await(t, n, "SELECT sum(length(raw)), max(error) FROM dead_letters('"+queue+"')", `\[7000000 .*part 2 of 2`)
		process.Eventually(t, func() error {
			if m, _, err := ch.Get(rejected, true); !bytes.Equal(m.Body, large.Body) {
				return fmt.Errorf("the dead letter queue has a message of %d bytes (%v)", len(m.Body), err)
			}
			return nil
		})
	}
}

// writeCertificates writes an authority, and one certificate for both the server and the user guest.
func writeCertificates(t *testing.T, dir string) {
	write := func(name, kind string, der []byte, err error) {
		must(t, errors.Join(err, os.WriteFile(filepath.Join(dir, name+".pem"), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	der, err := x509.MarshalECPrivateKey(key)
	write("key", "EC PRIVATE KEY", der, err)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "authority"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	for name, c := range map[string]*x509.Certificate{"ca": ca, "cert": {Subject: pkix.Name{CommonName: "guest"}, IPAddresses: []net.IP{{127, 0, 0, 1}}}} {
		c.NotBefore, c.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, c, ca, key.Public(), key)
		write(name, "CERTIFICATE", der, err)
	}
}

func TestSystemCertificateLogin(t *testing.T) {
	systems.RequireAll(t)
	dir := t.TempDir()
	writeCertificates(t, dir)
	address, n := systems.Start(t, "rabbitmq", "TLS="+dir).Get("RABBITMQ_TLS_URL"), process.Start(t)
	for _, name := range []string{"ca", "cert", "key"} {
		n.SQL("CREATE SECRET %[1]s_pem FROM FILE '%[2]s/%[1]s.pem'", name, dir)
	}
	for _, connector := range []string{"rabbitmq", "amqp"} {
		n.SQL("CREATE CONNECTION %[1]s WITH (type = '%[1]s', url = '%[2]s', ca = SECRET ca_pem, certificate = SECRET cert_pem, certificate_key = SECRET key_pem)", connector, address)
	}
}
