package files

import ()

// extent is a range of bytes in a temporary file.
type extent struct{ start, size int64 }
