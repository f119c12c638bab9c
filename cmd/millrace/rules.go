package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/sample"
	"github.com/millrace/millrace/service/rules"
	"github.com/millrace/millrace/sql/syntax"
)

// rulesOptions are the flags of rules load.
type rulesOptions struct {
	name, stream string
	notify       []string
}

func (a *app) rulesCommand() *cobra.Command {
	var o rulesOptions
	load := &cobra.Command{
		Use:   "load FILE...",
		Short: "Load files of Prometheus alerting and recording rules",
		Long: `Load rule files in Prometheus's format. The cluster stores and evaluates them. A file replaces the
one that was loaded under the same name, and its alerts keep their state. If any file is invalid,
none is loaded. SHOW RULES lists the rules with their health, and DROP RULES removes a file.`,
		Example: "  millrace rules load /etc/prometheus/rules/*.yml",
		Args:    cobra.MinimumNArgs(1),
	}
	f := load.Flags()
	f.StringVar(&o.name, "name", "", "name under which a single file is stored (default: its name without the directory)")
	f.StringVar(&o.stream, "stream", sample.DefaultStream, "stream that the rules read and write")
	f.StringSliceVar(&o.notify, "notify", nil, "receivers of the alerts, separated by commas (default: all receivers)")
	addr := addrFlag(load)
	load.RunE = func(c *cobra.Command, paths []string) error { return a.loadRules(c.Context(), *addr, paths, o) }
	c := &cobra.Command{Use: "rules", Short: "Manage Prometheus alerting and recording rules", Example: load.Example, Args: cobra.NoArgs}
	c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	c.AddCommand(load)
	return c
}

// loadRules validates all files, and then stores one after another.
func (a *app) loadRules(ctx context.Context, to target, paths []string, o rulesOptions) error {
	files, counts := make([]*internalv1.RuleFileDef, len(paths)), map[string]int{}
	for i, path := range paths {
		name := cmp.Or(o.name, filepath.Base(path))
		if _, taken := counts[name]; taken {
			return usagef("two files would be stored as %q; load them one at a time, each with its own --name", name)
		}
		var err error
		if files[i], counts[name], err = readRules(path, name); err != nil {
			return err
		}
	}
	c, err := connect(ctx, to)
	if err != nil {
		return err
	}
	defer c.Close()
	options := "stream = " + syntax.LiteralText(o.stream)
	if o.notify != nil {
		options += ", notify = " + syntax.LiteralText(syntax.NameList(o.notify))
	}
	for _, f := range files {
		statement := fmt.Sprintf("CREATE OR REPLACE RULES %s WITH (%s) AS %s", syntax.LiteralText(f.Name), options, syntax.LiteralText(f.Content))
		if err := runWithNotices(ctx, c, statement, func(notice string) { fmt.Fprintln(a.stderr, "warning:", notice) }); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		fmt.Fprintf(a.stdout, "%s: loaded %d rules\n", f.Name, counts[f.Name])
	}
	return nil
}

// readRules returns a valid file, and the number of its rules.
func readRules(path, name string) (def *internalv1.RuleFileDef, count int, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	text, err := charset.NewReader(bufio.NewReaderSize(f, datafile.BufferBytes), charset.Encoding{})
	var content []byte
	if err == nil {
		content, err = io.ReadAll(io.LimitReader(text, catalog.MaxRuleFileBytes+1))
	}
	if err == nil && len(content) > catalog.MaxRuleFileBytes {
		err = fmt.Errorf("the file has more than %d bytes; split it", catalog.MaxRuleFileBytes)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", path, err)
	}
	def = &internalv1.RuleFileDef{Name: name, Content: string(content)}
	groups, err := rules.Parse(def)
	for _, g := range groups {
		count += len(g.Rules)
	}
	return def, count, err
}
