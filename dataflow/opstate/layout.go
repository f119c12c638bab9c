package opstate

// Layout says to which keys the entries of an operator's state belong. The entries of different keys are independent, so a replacement can
// keep some keys, or divide them among partitions.
type Layout struct {
	// Keys has, for each input, the columns of the key in the order of its encoding.
	Keys [][]int
	// Spaces describes the entries by the byte that follows the operator's index.
	Spaces map[byte]Space
	// Direct says that all other entries have the ordered encoding of their key there.
	Direct bool
}

// Space describes the entries whose keys begin with the same byte.
type Space struct {
	Content Content
	Skip    int  // for Keyed: the number of bytes between that byte and the key
	Right   bool // the entries belong to the second input
	Dense   bool // for Keyed and KeyLists: the keys have the encoding of package dense instead of the ordered one
}

// Content is the form of an entry.
type Content int

const (
	Shared      Content = iota // belongs to no key, such as the highest watermark
	Keyed                      // has the ordered encoding of a key in its own key
	AsideKey                   // is Keyed, and marks a key that has been set aside
	KeyLists                   // has a list of keys in the ordered encoding, each after its length
	RowKeyLists                // has such a list in the row encoding
	HeldRows                   // is a row of the first input; see timeindex.Rows
	HeldBlocks                 // has rows of the first input; see timeindex.Blocks
)

// AfterTime is the Space of the entries whose key follows a time.
var AfterTime = Space{Content: Keyed, Skip: 8}
