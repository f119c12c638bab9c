package mysql

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/go-mysql-org/go-mysql/client"
	logged "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/internal/fault"
)

const (
	// heartbeat is the interval at which an idle server reports its position. It also determines how soon the server notices a closed reader.
	heartbeat = 200 * time.Millisecond
	// eventsAhead bounds the events that are buffered. An event has about 8 kB, or one row.
	eventsAhead  = 16
	checksumSize = 4
	// writeTimeout is how long the server waits for a reader under backpressure, in seconds.
	writeTimeout = 24 * 3600
)

// event is an event of the binary log, without its checksum.
type event struct {
	*replication.EventHeader
	raw []byte
}

func (e event) body() []byte { return e.raw[replication.EventHeaderSize:] }

func (e event) beginsTransaction() bool {
	switch e.EventType {
	case replication.MARIADB_GTID_EVENT, replication.GTID_EVENT, replication.ANONYMOUS_GTID_EVENT, replication.GTID_TAGGED_LOG_EVENT:
		return true
	}
	return false
}

// binlog is a session that reads the binary log as a replica does.
type binlog struct {
	at      coordinates // the end of the last event
	created uint32      // the creation time of the current file; 0 until its first event was read

	syncer   *replication.BinlogSyncer
	events   *replication.BinlogStreamer
	parser   *replication.BinlogParser
	checksum bool
	closing  atomic.Bool
}

// randomServerID returns an ID for a short-lived reader, which must not displace another reader. It is far from the IDs that people assign.
func randomServerID() uint32 { return 1<<31 | rand.Uint32() }

// openLog starts to read at the given coordinates or, if gtids is not nil, after those transactions. The server's errors may arrive with the first event.
func (s *server) openLog(id uint32, at coordinates, gtids logged.GTIDSet) (*binlog, error) {
	host, portText, err := net.SplitHostPort(s.cfg.Addr)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, err
	}
	b := &binlog{at: at, parser: replication.NewBinlogParser()}
	b.parser.SetFlavor(s.flavor())
	b.parser.SetTimestampStringLocation(time.UTC)
	b.syncer = replication.NewBinlogSyncer(replication.BinlogSyncerConfig{
		ServerID: id, Flavor: s.flavor(), Host: host, Port: uint16(port), User: s.cfg.User, Password: s.cfg.Passwd, TLSConfig: s.tls, Localhost: "millrace",
		RawModeEnabled:  true, // most events belong to other tables and are never decoded
		VerifyChecksum:  true,
		HeartbeatPeriod: heartbeat, DisableRetrySync: true, EventCacheCount: eventsAhead, Logger: slog.New(slog.DiscardHandler),
		Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
			// On Close the library reconnects to KILL its session. After a restart of the server, that ID belongs to another client.
			if b.closing.Load() {
				return nil, net.ErrClosed
			}
			return s.cfg.DialFunc(ctx, network, address)
		},
		Option: func(c *client.Conn) error {
			_, err := c.Execute(fmt.Sprintf("SET SESSION net_write_timeout = %d", writeTimeout))
			return err
		},
	})
	if gtids != nil {
		b.events, err = b.syncer.StartSyncGTID(gtids.Clone())
	} else {
		b.events, err = b.syncer.StartSync(logged.Position{Name: at.file, Pos: uint32(at.offset)})
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *binlog) close() {
	if b != nil {
		b.closing.Store(true)
		b.syncer.Close()
	}
}

// next returns the next event and advances the coordinates.
func (b *binlog) next(ctx context.Context) (event, error) {
	received, err := b.events.GetEvent(ctx)
	if err != nil {
		return event{}, err
	}
	e := event{received.Header, received.RawData}
	switch {
	case e.EventType == replication.FORMAT_DESCRIPTION_EVENT:
		// The events in a compressed transaction have no checksum, so the parser is told that none has.
		algorithm := &e.raw[len(e.raw)-checksumSize-1]
		b.checksum = replication.BinlogChecksum(*algorithm) == replication.BINLOG_CHECKSUM_ALG_CRC32
		*algorithm = byte(replication.BINLOG_CHECKSUM_ALG_OFF)
		b.created = e.Timestamp
		_, err = b.parse(e)
	case b.checksum:
		e.raw = e.raw[:len(e.raw)-checksumSize]
		binary.LittleEndian.PutUint32(e.raw[9:], uint32(len(e.raw))) // the size in the header
	}
	if rotate, ok := received.Event.(*replication.RotateEvent); ok {
		b.at, b.created = coordinates{string(rotate.NextLogName), rotate.Position}, 0
	} else if e.LogPos > 0 && (e.EventType != replication.HEARTBEAT_EVENT || string(e.body()) == b.at.file) {
		// The header has only 32 bits of the offset, but one transaction can make a file larger than that.
		offset := b.at.offset&^(1<<32-1) | uint64(e.LogPos)
		if offset+1<<31 < b.at.offset {
			offset += 1 << 32
		}
		b.at.offset = max(b.at.offset, offset)
	}
	return e, err
}

// parse decodes an event. The library panics on malformed input, and quotes entire events in its errors.
func (b *binlog) parse(e event) (decoded replication.Event, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fault.New(fault.Corrupted, "cannot decode the %s before %s: %.200v", e.EventType, b.at, r)
		}
	}()
	parsed, err := b.parser.Parse(e.raw)
	var detail *replication.EventError
	if errors.As(err, &detail) {
		err = errors.New(detail.Err)
	}
	if err != nil {
		return nil, fault.New(fault.Corrupted, "cannot decode the %s before %s: %.200s", e.EventType, b.at, err)
	}
	return parsed.Event, nil
}

// locate returns the coordinates of the first transaction that is not among the given ones, or the end of the log.
func (s *server) locate(ctx context.Context, gtids logged.GTIDSet) (coordinates, error) {
	end, err := s.logEnd(ctx)
	if err != nil {
		return end, err
	}
	b, err := s.openLog(randomServerID(), coordinates{}, gtids)
	if err != nil {
		return end, err
	}
	defer b.close()
	for b.at.before(end) {
		e, err := b.next(ctx)
		if err != nil {
			return end, err
		}
		if e.beginsTransaction() {
			return coordinates{b.at.file, b.at.offset - uint64(e.EventSize)}, nil
		}
	}
	return b.at, nil
}

// Header fields of a compressed transaction.
const (
	payloadEnd         = 0
	payloadCompression = 2
	compressedByZstd   = 0
)

// unpack calls fn for each event of a compressed transaction, holding one event in memory at a time.
func unpack(e event, fn func(event) error) error {
	broken := fault.New(fault.Corrupted, "cannot read a compressed transaction")
	rest := e.body()
	for {
		if len(rest) < 2 {
			return broken
		}
		field, size := rest[0], int(rest[1])
		if field == payloadEnd {
			rest = rest[1:]
			break
		}
		if len(rest) < 2+size {
			return broken
		}
		if field == payloadCompression && (size != 1 || rest[2] != compressedByZstd) {
			return fault.New(fault.Unsupported, "a transaction uses an unknown compression algorithm")
		}
		rest = rest[2+size:]
	}
	in, err := zstd.NewReader(bytes.NewReader(rest), zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
	if err != nil {
		return err
	}
	defer in.Close()
	head := make([]byte, replication.EventHeaderSize)
	for {
		if _, err := io.ReadFull(in, head); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return errors.Join(broken, err)
		}
		h := &replication.EventHeader{}
		if err := h.Decode(head); err != nil {
			return errors.Join(broken, err)
		}
		one := make([]byte, h.EventSize)
		copy(one, head)
		if _, err := io.ReadFull(in, one[len(head):]); err != nil {
			return errors.Join(broken, err)
		}
		if err := fn(event{h, one}); err != nil {
			return err
		}
	}
}

// mappedTable returns the table that a table map event describes, without decoding its columns.
func mappedTable(body []byte) (name tableName, ok bool) {
	if len(body) < 10 {
		return name, false
	}
	rest := body[8:]
	for _, part := range []*string{&name.Database, &name.Table} {
		size := int(rest[0])
		if len(rest) <= size+2 {
			return name, false
		}
		*part, rest = string(rest[1:1+size]), rest[size+2:]
	}
	return name, true
}

// tableID returns the number with which table map events and row events begin.
func tableID(body []byte) uint64 { return littleEndian(body[:min(len(body), 6)]) }

func littleEndian(b []byte) (n uint64) {
	for i, c := range b {
		n |= uint64(c) << (8 * i)
	}
	return n
}
