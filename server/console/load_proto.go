package console

import (
	"bufio"
	"io"
	"net/url"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/protobuf/protofile"
	"github.com/millrace/millrace/sql/syntax"
)

// maxProtoLink keeps the link to the worksheet below the server's limit for the headers of a request.
const maxProtoLink = 48 << 10

// protoWorksheet returns the path of a worksheet with the statement that creates a stream from a .proto file. Opening it does not run the statement.
func protoWorksheet(stream string, file io.Reader) (string, error) {
	decoded, err := charset.NewReader(bufio.NewReader(file), charset.Encoding{})
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(decoded, maxProtoLink))
	if err != nil {
		return "", fault.Wrap(fault.Invalid, err, "the file cannot be read")
	}
	statement := "CREATE STREAM " + syntax.NameText(stream) + " WITH (proto = " + syntax.LiteralText("\n"+string(text)) + ");"
	link := "/sql?" + url.Values{"q": {statement}}.Encode()
	if len(link) > maxProtoLink {
		return "", fault.New(fault.TooLarge, "the .proto file is too large for the console; create its stream with millrace send NAME --proto FILE")
	}
	_, err = protofile.CompileText(string(text))
	return link, err
}
