package syntax

import "fmt"

// RetentionStatement returns the statement that sets a stream's retention to the given age in microseconds or, if that is 0, to the given size in bytes.
func RetentionStatement(stream string, micros, bytes int64) string {
	if micros == 0 {
		return fmt.Sprintf("ALTER STREAM %s SET (retention_bytes = %d)", Quoted(stream), bytes)
	}
	return fmt.Sprintf("ALTER STREAM %s SET (retention = %s)", Quoted(stream), LiteralText(DurationText(micros)))
}
