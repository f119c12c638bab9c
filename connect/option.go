package connect

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// Kind is what an option's value is.
type Kind uint8

// Kinds of options.
const (
	Text     Kind = iota
	Number        // a whole number, 0 or more
	Bool          // true, false, on, off, yes, no, 1, 0
	Duration      // 10s, 5 minutes, 1 day
	Size          // in bytes: 64MB, 128 MiB, 1000
	List          // texts, separated by commas
)

// Option is one that a connector takes.
type Option struct {
	Name     string
	Aliases  []string // as others call it, "properties.bootstrap.servers"
	Kind     Kind
	Default  string   // empty: none
	Choices  []string // the only values, in lower case; none: any
	Required bool
	Secret   bool   // only taken as SECRET name, and shown nowhere
	Help     string // what it is, in a few words
	// Unused, if set, returns why the option has no effect together with the others, or an empty string. CREATE shows that as a warning.
	Unused func(Options) string
}

// Options are the values of a connector's options, with the defaults of those that weren't given.
type Options struct {
	specs  []Option
	values map[string]string
	hidden []string // besides those of secret options
}

// OptionError says which option is wrong.
type OptionError struct {
	Option  string // as it was given, or as it is called where it is missing
	Message string
	Hint    string // what to write; may be empty
}

func (e *OptionError) Error() string {
	if e.Hint == "" {
		return e.Message
	}
	return e.Message + "; " + e.Hint
}

// ParseOptions takes the values of options by their names, which may be in any case, or an alias. The error is an *OptionError.
func ParseOptions(specs []Option, given map[string]string) (Options, error) {
	o := Options{specs: specs, values: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		i := slices.IndexFunc(specs, func(s Option) bool { return s.called(name) })
		if i < 0 {
			return o, &OptionError{Option: name, Message: fmt.Sprintf("unknown option %q", name), Hint: "valid options are " + strings.Join(optionNames(specs), ", ")}
		}
		s := specs[i]
		if _, twice := o.values[s.Name]; twice {
			return o, &OptionError{Option: name, Message: fmt.Sprintf("option %q is specified more than once, under different names", s.Name)}
		}
		value := strings.TrimSpace(given[name])
		if s.Secret { // its blanks may count
			value = given[name]
		}
		if err := s.check(name, value); err != nil {
			return o, err
		}
		o.values[s.Name] = value
	}
	for _, s := range specs {
		if o.values[s.Name] == "" && s.Required {
			return o, &OptionError{Option: s.Name, Message: fmt.Sprintf("option %s is required", s.Name), Hint: s.Help}
		}
		if _, ok := o.values[s.Name]; !ok && s.Default != "" {
			o.values[s.Name] = s.Default
		}
	}
	return o, nil
}

// OptionNamed returns the option that a name means, or nil.
func OptionNamed(specs []Option, name string) *Option {
	i := slices.IndexFunc(specs, func(s Option) bool { return s.called(name) })
	if i < 0 {
		return nil
	}
	return &specs[i]
}

func (o Options) help(name string) string { return OptionNamed(o.specs, name).Help }

func (s Option) called(name string) bool {
	return strings.EqualFold(s.Name, name) || slices.ContainsFunc(s.Aliases, func(a string) bool { return strings.EqualFold(a, name) })
}

func optionNames(specs []Option) []string {
	out := make([]string, len(specs))
	for i, s := range specs {
		out[i] = s.Name
	}
	slices.Sort(out)
	return out
}

// check refuses what isn't a value of the option.
func (s Option) check(name, value string) error {
	wrong := func(hint string) error {
		shown := strconv.Quote(value)
		if s.Secret {
			shown = "its value"
		}
		return &OptionError{Option: name, Message: fmt.Sprintf("option %s: %s is invalid", name, shown), Hint: hint}
	}
	if len(s.Choices) > 0 && !slices.Contains(s.Choices, strings.ToLower(value)) {
		return wrong("write " + strings.Join(s.Choices, ", "))
	}
	var err error
	switch s.Kind {
	case Number:
		if _, err = strconv.ParseUint(value, 10, 63); err != nil {
			return wrong("write a non-negative integer")
		}
	case Bool:
		if _, ok := bools[strings.ToLower(value)]; !ok {
			return wrong("write true or false")
		}
	case Duration:
		if _, err = ParseDuration(value); err != nil {
			return wrong("write a duration such as 10 seconds, 500ms or 1 day")
		}
	case Size:
		if _, err = ParseSize(value); err != nil {
			return wrong("write a size such as 64MB")
		}
	}
	return nil
}

var bools = map[string]bool{"true": true, "on": true, "yes": true, "1": true, "false": false, "off": false, "no": false, "0": false}

// value returns that of an option, which the connector must have declared with this kind.
func (o Options) value(name string, kinds ...Kind) string {
	s := OptionNamed(o.specs, name)
	if s == nil || !slices.Contains(kinds, s.Kind) {
		panic(fmt.Sprintf("option %q is not declared with this type", name))
	}
	return o.values[s.Name]
}

// Text returns the value of an option; of one with choices it is in lower case. Empty: it has none.
func (o Options) Text(name string) string {
	v := o.value(name, Text)
	if s := OptionNamed(o.specs, name); len(s.Choices) > 0 {
		v = strings.ToLower(v)
	}
	return v
}

// Int returns the value of a Number; 0 without one.
func (o Options) Int(name string) int {
	n, _ := strconv.Atoi(o.value(name, Number)) // it was checked
	return n
}

// Bool returns the value of a Bool; false without one.
func (o Options) Bool(name string) bool { return bools[strings.ToLower(o.value(name, Bool))] }

// Duration returns the value of a Duration; 0 without one.
func (o Options) Duration(name string) time.Duration {
	d, _ := ParseDuration(o.value(name, Duration))
	return d
}

// Size returns the value of a Size in bytes; 0 without one.
func (o Options) Size(name string) int64 {
	n, _ := ParseSize(o.value(name, Size))
	return n
}

// List returns the values of a List, without empty ones.
func (o Options) List(name string) []string {
	var out []string
	for v := range strings.SplitSeq(o.value(name, List), ",") {
		if v = strings.TrimSpace(v); v != "" {
			out = append(out, v)
		}
	}
	return out
}

// Has tells whether an option has a value, be it the default.
func (o Options) Has(name string) bool {
	s := OptionNamed(o.specs, name)
	return s != nil && o.values[s.Name] != ""
}

// brokerParameters matches the url of a broker with query parameters, which configure other clients.
var brokerParameters = regexp.MustCompile(`^(amqp|mqtt|nats|redis|tls)[a-z+]*://[^?]*\?.`)

// Warning returns the warning for an option that was given but has no effect, or an empty string.
func (o Options) Warning(name string) string {
	if s := OptionNamed(o.specs, name); s != nil && s.Unused != nil && s.Unused(o) != "" {
		return fmt.Sprintf("option %s has no effect: %s", s.Name, s.Unused(o))
	}
	if name == "url" && brokerParameters.MatchString(o.values[name]) {
		return "the parameters after the question mark in option url have no effect; use the connector's options instead"
	}
	return ""
}

// UnusedWith returns an Option.Unused for an option that does not apply if another one is set.
func UnusedWith(other string) func(Options) string {
	return func(o Options) string {
		if o.Has(other) {
			return "it does not apply together with option " + other
		}
		return ""
	}
}

// UnusedWithout returns an Option.Unused for an option that applies only if another one is set.
func UnusedWithout(other string) func(Options) string {
	return func(o Options) string {
		if !o.Has(other) {
			return "it applies only together with option " + other
		}
		return ""
	}
}

// Hiding returns the options with a value that is a secret, whatever option has it.
func (o Options) Hiding(secret string) Options {
	o.hidden = append(slices.Clip(o.hidden), secret)
	return o
}

// Secrets returns the values of the secret options, so that they can be taken out of texts.
func (o Options) Secrets() []string {
	out := slices.Clone(o.hidden)
	for _, s := range o.specs {
		if v := o.values[s.Name]; s.Secret && v != "" {
			out = append(out, v)
		}
	}
	return out
}

var durationUnits = []struct {
	unit  time.Duration
	names []string
}{
	{time.Millisecond, []string{"ms", "millisecond", "milliseconds"}},
	{time.Second, []string{"s", "sec", "second", "seconds"}},
	{time.Minute, []string{"m", "min", "minute", "minutes"}},
	{time.Hour, []string{"h", "hour", "hours"}},
	{24 * time.Hour, []string{"d", "day", "days"}},
}

// ParseDuration reads one number with a unit, "10s", "1.5 minutes", or Go's "1m30s".
func ParseDuration(text string) (time.Duration, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	digits := strings.TrimLeft(text, "0123456789.")
	n, err := strconv.ParseFloat(strings.TrimSpace(text[:len(text)-len(digits)]), 64)
	if err == nil {
		for _, u := range durationUnits {
			if d := n * float64(u.unit); slices.Contains(u.names, strings.TrimSpace(digits)) && d < float64(1<<62) {
				return time.Duration(d), nil
			}
		}
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 && text != "0" {
		return d, nil
	}
	return 0, fault.New(fault.Invalid, "malformed time %q", text)
}

var sizeUnits = map[string]float64{
	"": 1, "b": 1, "kb": 1 << 10, "kib": 1 << 10, "k": 1 << 10, "mb": 1 << 20, "mib": 1 << 20, "m": 1 << 20, "gb": 1 << 30, "gib": 1 << 30, "g": 1 << 30,
}

// ParseSize reads a number of bytes, "64MB" or "1000". As in PostgreSQL's settings a kB is 1024 bytes.
func ParseSize(text string) (int64, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	unit := strings.TrimLeft(text, "0123456789.")
	n, err := strconv.ParseFloat(strings.TrimSpace(text[:len(text)-len(unit)]), 64)
	times, known := sizeUnits[strings.TrimSpace(unit)]
	if err != nil || !known || n*times >= 1<<62 {
		return 0, fault.New(fault.Invalid, "malformed size %q", text)
	}
	return int64(n * times), nil
}
