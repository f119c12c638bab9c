package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/projectdir"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// projectFlags are the flags that the commands about a project in a cluster share.
type projectFlags struct {
	addr    *target
	schemas []string
	keep    bool
	format  string
}

func addProjectFlags(c *cobra.Command) *projectFlags {
	o := &projectFlags{addr: addrFlag(c)}
	c.Flags().StringSliceVar(&o.schemas, "schema", nil, "schemas that the project covers, separated by commas (default: all objects that the role owns)")
	if c.Name() != "dump" {
		c.Flags().BoolVar(&o.keep, "keep", false, "do not drop the objects and columns that the project lacks")
		c.Flags().StringVar(&o.format, "format", "text", "output format: text, json or csv")
	}
	return o
}

// openProject is a project and a connection to its cluster.
type openProject struct {
	*app
	*client.Client
	*projectFlags
	files projectdir.Files
}

// withProject loads the project in a directory, connects, and calls run.
func (a *app) withProject(ctx context.Context, dir string, o *projectFlags, run func(*openProject) error) error {
	if !slices.Contains([]string{"text", "json", "csv"}, o.format) {
		return usagef("--format %q: use text, json or csv", o.format)
	}
	files, err := projectdir.Load(dir, os.LookupEnv)
	if err != nil {
		return err
	}
	c, err := connect(ctx, *o.addr)
	if err != nil {
		return err
	}
	defer c.Close()
	return run(&openProject{a, c, o, files})
}

// answer is the result of a statement.
type answer struct {
	columns record.Schema
	values  [][]record.Value
	rows    []map[string]string // the same as text, by column; NULL is empty
	tag     string
}

// ask runs a statement, and prints its notices.
func (a *app) ask(ctx context.Context, c *client.Client, statement string) (*answer, error) {
	rows, err := c.Query(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	out := &answer{}
	for rows.Next() {
		row := map[string]string{}
		for i, v := range rows.Values() {
			if !v.Null {
				row[rows.Columns()[i].Name] = string(record.AppendTextValue(nil, v))
			}
		}
		out.values, out.rows = append(out.values, slices.Clone(rows.Values())), append(out.rows, row)
	}
	for _, notice := range rows.Notices() {
		fmt.Fprintln(a.stderr, printable(notice))
	}
	out.columns, out.tag = rows.Columns(), rows.Tag()
	return out, rows.Err()
}

func (p *openProject) do(ctx context.Context, verb syntax.ProjectVerb, more map[string]string) (*answer, error) {
	options := map[string]string{"schemas": strings.Join(p.schemas, ","), "keep": strconv.FormatBool(p.keep)}
	maps.Copy(options, more)
	return p.ask(ctx, p.Client, p.files.Statement(verb, options))
}

// print writes an answer in the chosen format. text writes it for people.
func (p *openProject) print(result *answer, text func(io.Writer, []map[string]string)) error {
	if p.format == "text" {
		text(p.stdout, result.rows)
		return nil
	}
	w, err := newResultWriter(p.format, p.stdout)
	if err != nil {
		return err
	}
	err = w.begin(result.columns)
	for _, row := range result.values {
		err = cmp.Or(err, w.row(row))
	}
	return cmp.Or(err, w.end())
}

// directoryIn returns the first argument, or the current directory.
func directoryIn(args []string) string { return append(slices.Clip(args), ".")[0] }

func (a *app) initCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "init [DIR]",
		Short:   "Create a project with a stream, views, an alert, a test and a CI file",
		Example: "  millrace init shop\n  millrace test shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			paths, err := projectdir.Init(directoryIn(args))
			if err == nil {
				fmt.Fprintf(a.stdout, "created %s\nRun its test with millrace test %s, and deploy it with millrace apply %[2]s\n", strings.Join(paths, "\ncreated "), directoryIn(args))
			}
			return err
		},
	}
}

func (a *app) dumpCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "dump DIR",
		Short: "Write the definitions of a cluster as a project",
		Long: `Write one SQL file for each stream, table, view, alert and other object. The directory access has the
roles, privileges, policies and resource groups. The files have no rows, passwords or secret values.
millrace backup saves data.`,
		Example: "  millrace dump shop",
		Args:    cobra.ExactArgs(1),
	}
	o := addProjectFlags(c)
	overwrite := c.Flags().Bool("overwrite", false, "remove all .sql files in and below the directory first")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := connect(cmd.Context(), *o.addr)
		if err != nil {
			return err
		}
		defer c.Close()
		files := projectdir.Files{}
		dumped, err := a.ask(cmd.Context(), c, files.Statement(syntax.DumpProject, map[string]string{"schemas": strings.Join(o.schemas, ",")}))
		if err != nil {
			return err
		}
		for _, row := range dumped.rows {
			files[row["file"]] = row["sql"]
		}
		if err = files.Save(args[0], *overwrite); err == nil {
			fmt.Fprintf(a.stdout, "wrote %d files to %s\n", len(files), args[0])
		}
		return err
	}
	return c
}

func (a *app) rehearseCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "rehearse [DIR] [NAME...]",
		Short: "Replay the retained history through the changed views and alerts of a project",
		Long: `Show the rows in which each new or changed view would differ from its current version, and when
each alert would have fired and resolved. NAME selects views and alerts, also unchanged ones.
Nothing is deployed, and nobody is notified.`,
		Example: "  millrace rehearse shop\n  millrace rehearse shop big_spender --last '2 days'",
		Args:    cobra.ArbitraryArgs,
	}
	o := addProjectFlags(c)
	last := c.Flags().String("last", "", "replay only the records of this period, such as '6 hours' (default: all)")
	maxRows := c.Flags().Int("max-rows", 1000, "most rows to show for each version of a view or alert")
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.withProject(c.Context(), directoryIn(args), o, func(p *openProject) error {
			events, err := p.do(c.Context(), syntax.RehearseProject, map[string]string{
				"objects": strings.Join(args[min(1, len(args)):], ","), "last": *last, "max_rows": strconv.Itoa(*maxRows),
			})
			if err != nil {
				return err
			}
			return p.print(events, printRehearsal)
		})
	}
	return c
}

func printRehearsal(out io.Writer, events []map[string]string) {
	for i, e := range events {
		if i == 0 || e["name"] != events[i-1]["name"] {
			fmt.Fprintln(out, printable(e["name"]))
		}
		if e["count"] != "1" {
			e["row"] += " (" + e["count"] + " times)"
		}
		fmt.Fprintf(out, "  %-19.19s  %-7s  %-8s  %s\n", e["time"], e["version"], e["event"], printable(e["row"]))
	}
	if len(events) == 0 {
		fmt.Fprintln(out, "No row would differ, and no rehearsed alert would have fired.")
	}
}
