package connect

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// HiddenSplit starts the name of a split in which a source stores a fact other than a position, such as the ID of its topic. SHOW SOURCES omits these splits.
const HiddenSplit = "_millrace "

const (
	haltedSplit = HiddenSplit + "halted"
	// haltedBytes keeps the stored error within the limit of a position.
	haltedBytes = 2000
)

// Gone returns the error for messages that the other system deleted before they were read. which names them.
func (s *SourceSpec) Gone(which string) error {
	return fault.New(fault.NotFound, "%s were deleted before they were read; %s continues with the oldest remaining message", which, s.Resume())
}

// Anew returns the error for a topic or stream that is no longer the one in which the positions were taken. last names the message that was read last.
func (s *SourceSpec) Anew(which, last string) error {
	return fault.New(fault.Conflict, "%s was recreated or lost data after its %s was read; %s reads it from the beginning", which, last, s.Resume())
}

// Resume returns the statement that discards the source's positions and reads all remaining messages.
func (s *SourceSpec) Resume() string {
	kind, name := "STREAM", s.Name
	if s.Table {
		kind = "TABLE"
	}
	if strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" || strings.IndexAny(name, "0123456789") == 0 {
		name = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	return fmt.Sprintf("ALTER %s %s RESUME WITH (start = 'earliest')", kind, name)
}

// Halt stores err with the positions and returns it, so that Halted returns it until RESUME WITH discards the positions. It is for evidence that does not
// last: a recreated log is shorter than the position only until it has grown. All records that were sent must have been followed by Reached.
func Halt(to Intake, err error) error {
	text := err.Error()
	to.Reached(haltedSplit, ValidText(text[:min(len(text), haltedBytes)]))
	return err
}

// Halted returns the error that Halt stored, or nil.
func Halted(from Positions) error {
	if text := from[haltedSplit]; text != "" {
		return fault.New(fault.Conflict, "%s", text)
	}
	return nil
}

// Warn shows text as the source's last error while the source continues.
func Warn(to Intake, format string, args ...any) {
	if user, ok := to.(Teller); ok {
		user.Tell(fmt.Sprintf(format, args...))
	}
}
