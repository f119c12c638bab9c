package catalog

import (
	"cmp"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// maxArchiveURL bounds the URL of the archive, in bytes.
const maxArchiveURL = 2048

// setArchive sets the location of tiered storage. The proposer has verified that every node can use it. An archive cannot be unset, because it may hold the
// only copy of records.
func setArchive(w *workingState, cmd header, c *internalv1.SetArchive) error {
	if c.Url == "" || len(c.Url) > maxArchiveURL {
		return fault.New(fault.Invalid, "the URL of an archive must have 1 to %d bytes", maxArchiveURL)
	}
	if old := w.st.Archive; old.GetUrl() != c.Url {
		w.st.Archive, w.changed = &internalv1.ArchiveDef{Url: c.Url, SinceUs: cmp.Or(old.GetSinceUs(), int64(cmd.TimeUs))}, true
	}
	return nil
}
