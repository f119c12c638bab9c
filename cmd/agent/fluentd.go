package agent

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/tinylib/msgp/msgp"
)

const (
	// loginTime is how long a sender may take to show that it has the shared key.
	loginTime = 10 * time.Second
	// maxUnpackWindow bounds the memory of unpacking what is compressed with zstd.
	maxUnpackWindow = 8 << 20
)

// fluentdServer takes events as Fluentd forwards them: from Fluentd, Fluent Bit, Docker, and loggers of many languages. The protocol is described as
// Fluentd's Forward Protocol Specification v1.
type fluentdServer struct {
	FluentdInput
	agent *Config
	out   *output
	key   string // that both sides share; empty: anybody may send
}

func (in *fluentdServer) run(ctx context.Context) error {
	key, err := readKey(in.SharedKeyFile)
	if err == nil {
		in.key = key
		err = in.serveConns(ctx, in.out.log, in.serve)
	}
	if err != nil {
		return fmt.Errorf("fluentd: %w", err)
	}
	return nil
}

func readKey(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	text, err := os.ReadFile(path)
	key := strings.TrimRight(string(text), "\r\n")
	if err == nil && key == "" {
		err = fmt.Errorf("%s is empty", path)
	}
	return key, err
}

// serve takes the messages of a connection, and confirms those whose senders want it.
func (in *fluentdServer) serve(ctx context.Context, conn net.Conn) {
	u := newUnpacker(conn)
	err := error(nil)
	if in.key != "" {
		err = in.login(u, conn)
	} else if err = conn.SetReadDeadline(time.Now().Add(connIdle)); err == nil {
		err = checkPlain(u.R)
	}
	for err == nil && ctx.Err() == nil {
		if err = conn.SetReadDeadline(time.Now().Add(connIdle)); err == nil {
			err = in.message(ctx, u, conn)
		}
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		in.out.log.Warn("a Fluentd connection ended", "from", conn.RemoteAddr().String(), "error", err)
	}
}

// login checks that the sender has the shared key, and shows that the agent has it.
func (in *fluentdServer) login(u *unpacker, conn net.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(loginTime)); err != nil {
		return err
	}
	defer conn.SetDeadline(time.Time{}) //nolint:errcheck // serve sets it anew, and hears of a connection that has ended
	nonce := rand.Text()
	hello := msgp.AppendString(msgp.AppendArrayHeader(nil, 2), "HELO")
	hello = msgp.AppendString(msgp.AppendString(msgp.AppendMapHeader(hello, 3), "nonce"), nonce)
	hello = msgp.AppendString(msgp.AppendString(hello, "auth"), "") // no user names
	hello = msgp.AppendBool(msgp.AppendString(hello, "keepalive"), true)
	if _, err := conn.Write(hello); err != nil {
		return err
	}
	n, err := u.ReadArrayHeader()
	if err != nil {
		return fmt.Errorf("the sender did not authenticate; configure the same shared key on the sender: %w", err)
	}
	if n < 4 || n > 6 {
		return errors.New("the sender did not authenticate; configure the same shared key on the sender")
	}
	ping := make([]string, n) // PING, its name, a salt, a digest, user, digest of the password
	for i := range ping {
		part, err := u.text()
		if err != nil {
			return err
		}
		ping[i] = string(part) // which need not be text: Fluent Bit's salt are any bytes
	}
	digest := func(name string) string {
		sum := sha512.Sum512([]byte(ping[2] + name + nonce + in.key))
		return hex.EncodeToString(sum[:])
	}
	ok := ping[0] == "PING" && subtle.ConstantTimeCompare([]byte(digest(ping[1])), []byte(ping[3])) == 1
	name, reason, proof := "millrace-agent-"+in.agent.Host, "", "" // senders refuse one that is called as they are
	if ok {
		proof = digest(name)
	} else {
		reason = "the shared key does not match"
	}
	pong := msgp.AppendBool(msgp.AppendString(msgp.AppendArrayHeader(nil, 5), "PONG"), ok)
	for _, s := range []string{reason, name, proof} {
		pong = msgp.AppendString(pong, s)
	}
	if _, err := conn.Write(pong); err != nil {
		return err
	}
	if !ok {
		return errors.New(reason)
	}
	return nil
}

// message takes one: [tag, events, option], [tag, packed events, option] or [tag, time, record, option].
func (in *fluentdServer) message(ctx context.Context, u *unpacker, conn net.Conn) error {
	n, err := u.ReadArrayHeader()
	if err != nil {
		return err
	}
	if n < 2 || n > 4 {
		return fmt.Errorf("a message has %d parts", n)
	}
	tag, err := u.name()
	if err != nil {
		return err
	}
	typ, err := u.NextType()
	if err != nil {
		return err
	}
	b := &eventBatch{in: in, ctx: ctx, tag: tag, from: in.agent.sender(hostOf(conn.RemoteAddr()))}
	parts := uint32(2)
	switch typ {
	case msgp.ArrayType:
		var events uint32
		events, err = u.ReadArrayHeader()
		for i := uint32(0); i < events && err == nil; i++ {
			err = b.event(u)
		}
	case msgp.StrType, msgp.BinType:
		err = b.packed(u)
	default:
		parts = 3
		var at time.Time
		if at, err = u.time(); err == nil {
			err = b.record(u, at)
		}
	}
	chunk := ""
	if err == nil && n > parts {
		chunk, err = u.option()
	}
	if err != nil { // the sender may bring the message again
		return err
	}
	if chunk == "" {
		return b.flush(nil)
	}
	stored := make(chan struct{})
	if err := b.flush(func() { close(stored) }); err != nil {
		return err
	}
	select {
	case <-stored:
	case <-ctx.Done(): // the sender will bring it again
		return ctx.Err()
	}
	_, err = conn.Write(msgp.AppendString(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "ack"), chunk))
	return err
}

// option reads what a message says of itself, and returns the name by which its sender wants it confirmed; empty: it doesn't.
func (u *unpacker) option() (chunk string, err error) {
	if u.IsNil() {
		return "", u.ReadNil()
	}
	all, err := u.members()
	for _, m := range all {
		if m.name == "chunk" && string(m.value) != "null" {
			chunk = plainValue(m.value)
		}
	}
	return chunk, err
}

// eventBatch gathers the records of a message, and puts them into the queue as they grow many.
type eventBatch struct {
	in      *fluentdServer
	ctx     context.Context
	tag     string
	from    string
	records [][]byte
	size    int // bytes
}

// errEvent is the error of what should be an event.
var errEvent = errors.New("an event must consist of a time and a record")

// event reads [time, record], or [[time, metadata], record] as Fluent Bit has it.
func (b *eventBatch) event(u *unpacker) error {
	n, err := u.ReadArrayHeader()
	if err != nil {
		return err
	}
	if n != 2 {
		return errEvent
	}
	typ, err := u.NextType()
	if err != nil {
		return err
	}
	more := uint32(0)
	if typ == msgp.ArrayType {
		if more, err = u.ReadArrayHeader(); err != nil {
			return err
		}
		if more == 0 {
			return errEvent
		}
		more--
	}
	at, err := u.time()
	for ; more > 0 && err == nil; more-- {
		err = u.Skip()
	}
	if err != nil {
		return err
	}
	return b.record(u, at)
}

// packed reads events that lie behind each other in bytes of their own, perhaps compressed.
func (b *eventBatch) packed(u *unpacker) error {
	size, err := u.size()
	if err != nil {
		return err
	}
	whole := &io.LimitedReader{R: u.R, N: int64(size)}
	in := bufio.NewReader(whole)
	var events io.Reader = in
	switch begin, _ := in.Peek(4); { // what can't be read is told when it is
	case strings.HasPrefix(string(begin), "\x1f\x8b"):
		events, err = gzip.NewReader(in)
	case string(begin) == "\x28\xb5\x2f\xfd":
		var z *zstd.Decoder
		if z, err = zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxUnpackWindow)); err == nil {
			defer z.Close()
			events = z
		}
	}
	if err != nil {
		return err
	}
	for unpacked := newUnpacker(events); ; {
		typ, err := unpacked.NextType()
		if errors.Is(err, io.EOF) {
			if whole.N > 0 {
				return io.ErrUnexpectedEOF
			}
			return nil
		}
		if err == nil && typ != msgp.ArrayType { // Fluent Bit forwards its metrics and traces in a form of its own, and would do so again and again
			b.in.out.lose(1, errors.New("metrics and traces from Fluent Bit are accepted only from its opentelemetry output"))
			_, err := io.Copy(io.Discard, in)
			return err
		}
		if err := b.event(unpacked); err != nil {
			return err
		}
	}
}

// fields reads an event's record. One that is not a map becomes the message, because the sender would retry its chunk forever after an error.
func (u *unpacker) fields() ([]member, error) {
	if typ, err := u.NextType(); err != nil || typ == msgp.MapType {
		return u.members()
	}
	value, err := u.appendValue(nil, 0)
	return []member{{"message", value}}, err
}

// record reads the record of an event.
func (b *eventBatch) record(u *unpacker, at time.Time) error {
	u.cut = 0
	members, err := u.fields()
	if err != nil {
		return err
	}
	if u.cut > 0 { // first, so that it cannot be among the fields that exceed maxEvent
		members = slices.Insert(members, 0, member{"truncated_strings", strconv.AppendInt(nil, int64(u.cut), 10)})
	}
	if at.IsZero() {
		at = time.Now()
	}
	e := event{at: at, members: members, from: b.from, source: b.tag}
	r := e.record(b.in.Format, "tag", b.tag)
	b.records, b.size = append(b.records, r), b.size+len(r)
	if b.size >= entryBytes {
		return b.flush(nil)
	}
	return nil
}

// flush puts what has come into the queue. It waits for room: the sender has a buffer of its own. stored, which may be nil, is called once all is on disk.
func (b *eventBatch) flush(stored func()) error {
	if len(b.records) == 0 && stored == nil {
		return nil
	}
	err := b.in.out.q.put(b.ctx, b.records, nil, true, stored)
	b.records, b.size = b.records[:0], 0
	return err
}
