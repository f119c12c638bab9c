package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/rowtypes"
)

func (a *app) typesCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "types python|typescript [NAME...]",
		Short: "Generate row types for the Python or TypeScript client",
		Long: `Print a module with the type of the rows of each named stream, table or view, as the client library
returns them. Without names, it covers all visible relations whose names do not begin with "_".`,
		Example: "  millrace types typescript > rows.ts\n  millrace types python orders shop.totals > rows.py",
		Args:    cobra.MinimumNArgs(1),
	}
	addr := addrFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		generate := map[string]func([]rowtypes.Relation) string{"python": rowtypes.Python, "typescript": rowtypes.TypeScript}[args[0]]
		if generate == nil {
			return usagef("unknown language %q; use python or typescript", args[0])
		}
		relations, err := describeRelations(c.Context(), *addr, args[1:])
		if err == nil {
			_, err = io.WriteString(a.stdout, generate(relations))
		}
		return err
	}
	return c
}

// columnsQuery lists all columns. A domain has its base type, and an enum is text.
const columnsQuery = `SELECT CASE nspname WHEN 'public' THEN '' ELSE nspname || '.' END || relname, attname, attnotnull,
	CASE typtype WHEN 'd' THEN format_type(typbasetype, NULL) WHEN 'e' THEN 'text' ELSE format_type(atttypid, NULL) END
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid LEFT JOIN pg_type t ON t.oid = atttypid
WHERE nspname NOT IN ('pg_catalog', 'information_schema') AND relkind IN ('r', 'm', 'v') AND attnum > 0 AND NOT attisdropped ORDER BY 1, attnum`

func describeRelations(ctx context.Context, to target, names []string) (all []rowtypes.Relation, _ error) {
	c, err := connect(ctx, to)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	rows, err := c.Query(ctx, columnsQuery)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		name, column := "", rowtypes.Column{}
		if err := rows.Scan(&name, &column.Name, &column.NotNull, &column.Type); err != nil {
			return nil, err
		}
		if !slices.Contains(names, name) && (len(names) > 0 || name[0] == '_') {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Name != name {
			all = append(all, rowtypes.Relation{Name: name})
		}
		all[len(all)-1].Columns = append(all[len(all)-1].Columns, column)
	}
	for _, name := range names {
		if rows.Err() == nil && !slices.ContainsFunc(all, func(r rowtypes.Relation) bool { return r.Name == name }) {
			return nil, fmt.Errorf("unknown stream, table or view %q", name)
		}
	}
	return all, rows.Err()
}
