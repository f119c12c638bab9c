package syntax

import (
	"fmt"
	"strconv"
	"strings"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// OptionMaxAhead is how far the event time of a stream's records may be ahead of their arrival.
const OptionMaxAhead = "max_ahead"

// OptionIdle is how long a partition without records holds back the watermark of a stream.
const OptionIdle = "idle"

// OptionMaxBehind is how far the watermark of a stream may lag behind the present. Its values are read by MaxAhead.
const OptionMaxBehind = "max_behind"

// DefaultMaxAhead is that of streams with a WATERMARK, in microseconds: a day. Local times that are taken for UTC are up to 14 hours ahead, and what is
// stamped with the end of a day up to 24.
const DefaultMaxAhead = 24 * 3600 * 1_000_000

// noMaxAhead is written for no bound.
const noMaxAhead = "none"

// MaxAhead reads the option, as microseconds; 0: no bound.
func (s *Source) MaxAhead(o Option) (int64, error) {
	if LowerASCII(o.Value) == noMaxAhead {
		return 0, nil
	}
	us, err := s.Duration(o.ValueAt, o.Value)
	if err == nil && us == 0 {
		err = s.Fail(o.ValueAt, StateParameter, "write an interval that allows for clock skew, such as '1 minute', or 'none' for no limit", "%s must be greater than zero", o.Name)
	}
	return us, err
}

// MaxAheadText writes it.
func MaxAheadText(us int64) string {
	if us == 0 {
		return noMaxAhead
	}
	return DurationText(us)
}

// OptionQuietAfter is after how long without a record a stream is a problem.
const OptionQuietAfter = "quiet_after"

// QuietAfter reads the option, as microseconds; 0, which 'none' is too: never.
func (s *Source) QuietAfter(o Option) (int64, error) {
	if o.Value == "0" || LowerASCII(o.Value) == "none" {
		return 0, nil
	}
	us, err := s.Duration(o.ValueAt, o.Value)
	if err == nil && us < minQuietAfter {
		err = s.Fail(o.ValueAt, StateParameter, "write an interval such as '5 minutes', or 'none' to disable it", "%s of %q is less than a second", o.Name, o.Value)
	}
	return us, err
}

// minQuietAfter, in microseconds, is more than a healthy stream's records are under way.
const minQuietAfter = 1_000_000

// Reading returns how records are read that were read as old says, once the options are set; other options are passed over. Version 1 is nil,
// except for protobuf.
func (s *Source) Reading(old *millracev1.Reading, options []Option) (*millracev1.Reading, error) {
	r := &millracev1.Reading{TimeUnit: old.GetTimeUnit(), DateOrder: old.GetDateOrder(), AvroReader: old.GetAvroReader(), AvroWriter: old.GetAvroWriter()}
	r.Altitudes, r.ShortestReals = old.GetAltitudes(), old.GetShortestReals()
	r.ProtobufDefaults, r.ProtobufRegistry = old.GetProtobufDefaults(), old.GetProtobufRegistry()
	version, at := record.ReadingVersion(old), -1
	for _, o := range options {
		switch o.Name {
		case "reading":
			var ok bool
			if version, ok = record.ParseReadingVersion(o.Value); !ok {
				return nil, s.Fail(o.ValueAt, StateParameter, "", "option reading must be a decoding rules version from %d to %d, not %q", record.ReadingExact, record.ReadingNewest, o.Value)
			}
		case "time_unit":
			unit, ok := record.ParseTimeUnit(o.Value)
			if !ok {
				return nil, s.Fail(o.ValueAt, StateParameter, "use s, ms, us, ns or days", "unknown time_unit %q", o.Value)
			}
			r.TimeUnit, at = unit.String(), o.At
		case "date_order":
			order, ok := record.ParseDateOrder(o.Value)
			if !ok {
				return nil, s.Fail(o.ValueAt, StateParameter, "use dmy, mdy or ymd", "unknown date_order %q", o.Value)
			}
			r.DateOrder, at = order.String(), o.At
		}
	}
	if record.SetReadingVersion(r, version); !record.ReadsExactly(r) {
		return r, nil
	}
	if at >= 0 && r.TimeUnit+r.DateOrder != "" {
		return nil, s.Fail(at, StateParameter, "write SET (reading = 3, ...)", "options time_unit and date_order require reading = 2 or higher")
	}
	if r.ProtobufDefaults {
		return r, nil
	}
	return nil, nil
}

// ReadingText returns the options that make a stream's records be read as they are.
func ReadingText(r *millracev1.Reading) (out []string) {
	if !record.ReadsByNewestRules(r) {
		out = append(out, "reading = "+strconv.Itoa(record.ReadingVersion(r)))
	}
	if r.GetTimeUnit() != "" {
		out = append(out, "time_unit = "+LiteralText(r.TimeUnit))
	}
	if r.GetDateOrder() != "" {
		out = append(out, "date_order = "+LiteralText(r.DateOrder))
	}
	return out
}

// RetentionStatement returns the statement that sets a stream's retention to the given age in microseconds or, if that is 0, to the given size in bytes.
func RetentionStatement(stream string, micros, bytes int64) string {
	if micros == 0 {
		return fmt.Sprintf("ALTER STREAM %s SET (retention_bytes = %d)", Quoted(stream), bytes)
	}
	return fmt.Sprintf("ALTER STREAM %s SET (retention = %s)", Quoted(stream), LiteralText(DurationText(micros)))
}

// Stream options that determine where, and in which form, records are stored.
const (
	OptionLocalRetention = "local_retention"
	OptionArchive        = "archive"
	OptionSealAfter      = "seal_after"
)

// The options are stored as the topic configs that Kafka clients see.
const (
	configLocalRetention = "local.retention.ms"
	configArchive        = "remote.storage.enable"
	configSealAfter      = "millrace.seal.after.ms"
	unlimited            = "unlimited"
	never                = "never"
	onDemand             = "auto"
)

// TieringConfigs returns the topic configs that these options set, or nil if there are none.
func (s *Source) TieringConfigs(options []Option) (configs map[string]string, err error) {
	set := func(name, value string) {
		if configs == nil {
			configs = map[string]string{}
		}
		configs[name] = value
	}
	for _, o := range options {
		switch value := LowerASCII(o.Value); {
		case o.Name == OptionLocalRetention && value == unlimited:
			set(configLocalRetention, "-1")
		case o.Name == OptionLocalRetention:
			us, err := s.Duration(o.ValueAt, o.Value)
			if err != nil {
				return nil, err
			}
			set(configLocalRetention, strconv.FormatInt((us+999)/1000, 10))
		case o.Name == OptionSealAfter && value == never:
			set(configSealAfter, "-1")
		case o.Name == OptionSealAfter && value == onDemand:
			set(configSealAfter, onDemand)
		case o.Name == OptionSealAfter:
			us, err := s.Duration(o.ValueAt, o.Value)
			if err != nil {
				return nil, err
			}
			set(configSealAfter, strconv.FormatInt(us/1000, 10))
		case o.Name != OptionArchive:
		case value == "true" || value == "on" || value == "1":
			set(configArchive, "true")
		case value == "false" || value == "off" || value == "0":
			set(configArchive, "false")
		default:
			return nil, s.Fail(o.ValueAt, StateParameter, "write true or false; millrace cluster archive sets the archive's URL", "malformed %s %q", o.Name, o.Value)
		}
	}
	return configs, nil
}

// TieringText is the inverse of TieringConfigs.
func TieringText(configs map[string]string) (options []string) {
	if ms, err := strconv.ParseInt(configs[configLocalRetention], 10, 64); err == nil {
		text := unlimited
		if ms >= 0 && ms < 1<<50 {
			text = DurationText(ms * 1000)
		}
		options = append(options, OptionLocalRetention+" = "+LiteralText(text))
	}
	if ms, err := strconv.ParseInt(configs[configSealAfter], 10, 64); err == nil && ms < 0 {
		options = append(options, OptionSealAfter+" = "+LiteralText(never))
	} else if err == nil {
		options = append(options, OptionSealAfter+" = "+LiteralText(DurationText(ms*1000)))
	} else if configs[configSealAfter] == onDemand {
		options = append(options, OptionSealAfter+" = "+LiteralText(onDemand))
	}
	if value, ok := configs[configArchive]; ok {
		options = append(options, OptionArchive+" = "+strings.ToLower(value))
	}
	return options
}

// Idle returns the value of the option idle, in microseconds.
func (s *Source) Idle(o Option) (int64, error) {
	us, err := s.Duration(o.ValueAt, o.Value)
	if err == nil && us == 0 {
		err = s.Fail(o.ValueAt, StateParameter, "", "option idle must be greater than zero")
	}
	return us, err
}
