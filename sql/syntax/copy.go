package syntax

// CopyFormat is the format of COPY's data.
type CopyFormat string

const (
	CopyText   CopyFormat = "text"
	CopyCSV    CopyFormat = "csv"
	CopyBinary CopyFormat = "binary"
)

// Copy is COPY name [(columns)] FROM STDIN, COPY name [(columns)] TO STDOUT or COPY (query) TO STDOUT.
type Copy struct {
	Base
	From     bool
	Relation string // empty: Query is set
	Columns  []string
	Query    Statement // *Select or *Subscribe

	Format      CopyFormat
	Delimiter   byte
	Null        string
	Header      bool
	HeaderMatch bool   // FROM: the header must have the columns' names
	Encoding    string // as it was given; "": the connection's
	Quote       byte   // CSV
	Escape      byte   // CSV

	// Columns, of CSV only. "*" is all.
	ForceNull, ForceNotNull, ForceQuote []string
}
