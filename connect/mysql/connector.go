package mysql

import (
	"context"

	"github.com/millrace/millrace/connect"
)

// Connector returns the connector of MySQL, and of what speaks its protocol.
func Connector() *connect.Connector {
	describing := make(chan struct{}, maxDescribing)
	return &connect.Connector{
		Type:    "mysql",
		Aliases: []string{"mariadb", "mysql-cdc"},
		Example: "url = 'mysql://app@db:3306/shop', password = SECRET name",
		Connection: []connect.Option{
			{Name: "url", Aliases: []string{"jdbc.url", "uri"}, Help: "where it is: url = 'mysql://user@host:3306/database'"},
			{Name: "host", Aliases: []string{"hostname"}, Help: "instead of url"},
			{Name: "port", Kind: connect.Number, Help: "instead of url; 3306"},
			{Name: "database", Aliases: []string{"database.name", "database-name", "dbname"}, Help: "instead of url"},
			{Name: "user", Aliases: []string{"username"}, Help: "who logs in"},
			{Name: "password", Secret: true, Help: "of the user"},
			{Name: "tls", Kind: connect.Bool, Aliases: []string{"ssl", "useSSL"}, Help: "whether the connection is encrypted; without it, it is where the server offers that"},
			{Name: "ca", Aliases: []string{"ssl.root.cert"}, Secret: true, Help: "certificates, as PEM, of those who vouch for the server's"},
		},
		Sink: []connect.Option{
			tableOption,
			{Name: "create", Kind: connect.Bool, Default: "false", Help: "whether the table is created if it isn't there"},
		},
		Check: func(ctx context.Context, o connect.Options) error {
			c, err := dial(ctx, o)
			if err != nil {
				return err
			}
			return c.close()
		},
		Source:         sourceOptions,
		CaptureOptions: []string{"server_id"},
		OpenCapture: func(_ context.Context, spec connect.CaptureSpec) (connect.Capture, error) {
			return openCapture(spec, describing)
		},
		OpenSink: func(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) { return openSink(spec) },
	}
}

var tableOption = connect.Option{Name: "table", Aliases: []string{"table.name", "table-name"}, Required: true, Help: "its name, with its database unless that is the connection's: 'shop.orders'"}
