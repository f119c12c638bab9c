package mysql

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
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
	// heartbeat is how often the server says how far its log is when there is nothing to tell.
	heartbeat = time.Second
	// eventsAhead is how many events are read before they are taken: each has some 8 kB, or one row.
	eventsAhead  = 16
	checksumSize = 4
	// patience is how long the server waits for a reader that takes nothing, as the cluster has no room, before it gives it up: in seconds.
	patience = 24 * 3600
)

// binlog reads the server's log from a place on, event by event.
type binlog struct {
	syncer *replication.BinlogSyncer
	events *replication.BinlogStreamer
	parser *replication.BinlogParser
	summed bool // events end with a checksum, which the syncer has looked at
	ending atomic.Bool
}

// openLog begins to read behind a place. Errors of the server may come with the first event only.
func (s *source) openLog(at string) (*binlog, error) {
	host, portText, err := net.SplitHostPort(s.cfg.Addr)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, err
	}
	b := &binlog{parser: replication.NewBinlogParser()}
	flavor := logged.MySQLFlavor
	if s.server.mariadb {
		flavor = logged.MariaDBFlavor
	}
	b.parser.SetFlavor(flavor)
	b.parser.SetTimestampStringLocation(time.UTC)
	b.parser.SetRenderJSONAsMySQLText(true)
	b.syncer = replication.NewBinlogSyncer(replication.BinlogSyncerConfig{
		ServerID: s.id, Flavor: flavor, Host: host, Port: uint16(port), User: s.cfg.User, Password: s.cfg.Passwd, TLSConfig: s.encryption, Localhost: "millrace",
		RawModeEnabled:  true, // most events are of other tables, and a compressed transaction is unpacked piece by piece here
		VerifyChecksum:  true,
		HeartbeatPeriod: heartbeat, DisableRetrySync: true, EventCacheCount: eventsAhead, Logger: slog.New(slog.DiscardHandler),
		Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
			if b.ending.Load() { // to end the server's side by KILL; it notices by itself, and may not be there
				return nil, net.ErrClosed
			}
			return s.cfg.DialFunc(ctx, network, address)
		},
		Option: func(c *client.Conn) error {
			_, err := c.Execute(fmt.Sprintf("SET SESSION net_write_timeout = %d", patience))
			return err
		},
	})
	if place, _, ok := parseSpot(at); ok {
		b.events, err = b.syncer.StartSync(logged.Position{Name: place.file, Pos: uint32(place.offset)})
	} else {
		var ids logged.GTIDSet
		if ids, err = logged.ParseGTIDSet(flavor, at); err == nil {
			b.events, err = b.syncer.StartSyncGTID(ids)
		}
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *binlog) close() {
	if b != nil {
		b.ending.Store(true)
		b.syncer.Close()
	}
}

// next returns the next event, without its checksum: those of a compressed transaction have none, and the parser takes them all alike.
func (b *binlog) next(ctx context.Context) (*replication.EventHeader, []byte, error) {
	e, err := b.events.GetEvent(ctx)
	if err != nil {
		return nil, nil, err
	}
	raw := e.RawData
	if e.Header.EventType == replication.FORMAT_DESCRIPTION_EVENT {
		sum := &raw[len(raw)-checksumSize-1]
		b.summed = replication.BinlogChecksum(*sum) == replication.BINLOG_CHECKSUM_ALG_CRC32
		*sum = byte(replication.BINLOG_CHECKSUM_ALG_OFF)
		_, err = b.parser.Parse(raw)
		return e.Header, raw, err
	}
	if b.summed {
		raw = raw[:len(raw)-checksumSize]
		binary.LittleEndian.PutUint32(raw[9:], uint32(len(raw))) // where the event's header has its size
	}
	return e.Header, raw, nil
}

// The fields before the events of a transaction that is compressed.
const (
	payloadEnd         = 0
	payloadCompression = 2
	compressedByZstd   = 0
)

// unpack calls fn for each event of a transaction that the server has compressed, without ever having all of them.
func unpack(event []byte, fn func(*replication.EventHeader, []byte) error) error {
	broken := fault.New(fault.Corrupted, "a compressed transaction can't be read")
	rest := event[replication.EventHeaderSize:]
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
			return fault.New(fault.Unsupported, "a transaction is compressed in a way that isn't known here")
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
		h.LogPos = 0 // it isn't in the log by itself
		if err := fn(h, one); err != nil {
			return err
		}
	}
}

// tableOf reads which table the rows that follow are of, and by which number.
func tableOf(body []byte) (id uint64, schema, table string, ok bool) {
	if len(body) < 10 {
		return 0, "", "", false
	}
	id = tableID(body)
	rest := body[8:]
	next := func() (out string) {
		if ok = len(rest) > int(rest[0])+2; ok {
			out, rest = string(rest[1:1+rest[0]]), rest[rest[0]+2:]
		}
		return out
	}
	if schema = next(); ok {
		table = next()
	}
	return id, schema, table, ok
}

// tableID is the number that events of rows begin with.
func tableID(body []byte) uint64 {
	return uint64(binary.LittleEndian.Uint32(body)) | uint64(binary.LittleEndian.Uint16(body[4:]))<<32
}
