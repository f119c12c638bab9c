package postgres

import (
	"context"

	"github.com/millrace/millrace/connect"
)

// Connector returns the connector of PostgreSQL, and of what speaks its protocol and has its ON CONFLICT.
func Connector() *connect.Connector {
	return &connect.Connector{
		Type:    "postgres",
		Aliases: []string{"postgresql", "postgres-cdc", "jdbc"},
		Example: "url = 'postgres://app@db:5432/shop', password = SECRET name",
		Connection: []connect.Option{
			{Name: "url", Aliases: []string{"jdbc.url", "uri"}, Help: "where it is: url = 'postgres://user@host:5432/database'"},
			{Name: "host", Aliases: []string{"hostname"}, Help: "instead of url"},
			{Name: "port", Kind: connect.Number, Help: "instead of url; 5432"},
			{Name: "database", Aliases: []string{"database.name", "database-name", "dbname"}, Help: "instead of url"},
			{Name: "user", Aliases: []string{"username"}, Help: "who logs in"},
			{Name: "password", Secret: true, Help: "of the user"},
			{Name: "sslmode", Aliases: []string{"ssl.mode"}, Choices: []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}, Help: "as PostgreSQL's clients have it; prefer"},
			{Name: "ca", Aliases: []string{"ssl.root.cert"}, Secret: true, Help: "certificates, as PEM, of those who vouch for the server's"},
		},
		Sink: []connect.Option{
			tableOption, schemaOption,
			{Name: "create", Kind: connect.Bool, Default: "false", Help: "whether the table is created if it isn't there"},
		},
		Source:         sourceOptions,
		Check:          check,
		CaptureOptions: []string{"slot", "publication"},
		OpenCapture:    func(_ context.Context, spec connect.CaptureSpec) (connect.Capture, error) { return openCapture(spec) },
		OpenSink:       func(_ context.Context, spec connect.SinkSpec) (connect.Sink, error) { return openSink(spec) },
	}
}

var tableOption = connect.Option{Name: "table", Aliases: []string{"table.name", "table-name"}, Required: true, Help: "its name, with its schema unless it is in the search path: 'public.orders'"}

// check logs in and out again.
func check(ctx context.Context, o connect.Options) error {
	cfg, err := config(o, "")
	if err != nil {
		return err
	}
	c, err := dial(ctx, cfg)
	if err != nil {
		return err
	}
	return c.close()
}
