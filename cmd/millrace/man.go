package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/version"
)

// manCommand writes manual pages from the commands themselves, for packages.
func (a *app) manCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Write the manual pages",
		Example: "  millrace man ./man",
		Hidden:  true,
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			return writeManuals(args[0], c.Root())
		},
	}
}

// writeManuals writes the page of a command and of those below it: millrace-cluster-drain.1.
func writeManuals(dir string, c *cobra.Command) error {
	if c.Hidden || c.Name() == "help" {
		return nil
	}
	c.InitDefaultHelpFlag()
	name := strings.ReplaceAll(c.CommandPath(), " ", "-")
	if err := os.WriteFile(filepath.Join(dir, name+".1"), []byte(manual(name, c)), 0o644); err != nil {
		return err
	}
	for _, sub := range c.Commands() {
		if err := writeManuals(dir, sub); err != nil {
			return err
		}
	}
	return nil
}

// manual is a command's page in man(7)'s macros.
func manual(name string, c *cobra.Command) string {
	var b strings.Builder
	section := func(title string) { fmt.Fprintf(&b, ".SH %s\n", title) }
	fmt.Fprintf(&b, ".TH %s 1 \"\" %s \"Millrace\"\n", quoteRoff(strings.ToUpper(name)), quoteRoff(version.Number))
	section("NAME")
	fmt.Fprintf(&b, "%s \\- %s\n", roff(name), roff(c.Short))
	section("SYNOPSIS")
	if c.HasAvailableSubCommands() {
		fmt.Fprintf(&b, ".B %s\n.I command\n[options]\n", roff(c.CommandPath()))
	} else {
		fmt.Fprintf(&b, ".B %s\n%s\n", roff(c.CommandPath()), roff(strings.TrimSpace(strings.TrimPrefix(c.UseLine(), c.CommandPath()))))
	}
	section("DESCRIPTION")
	text := c.Long
	if text == "" {
		text = c.Short + "."
	}
	b.WriteString(paragraphs(text))
	if c.HasAvailableSubCommands() {
		section("COMMANDS")
		for _, sub := range c.Commands() {
			if !sub.Hidden && sub.Name() != "help" {
				fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", roff(name+"-"+sub.Name()), roff(sub.Short))
			}
		}
	}
	section("OPTIONS")
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			b.WriteString(manualOption(f))
		}
	})
	if c.Example != "" {
		section("EXAMPLES")
		fmt.Fprintf(&b, ".nf\n%s\n.fi\n", roff(c.Example))
	}
	if name == "millrace" {
		section("EXIT STATUS")
		b.WriteString("0 on success, 1 if the operation failed, 2 on a usage error, 3 if the plan command was asked to fail on a loss of data and found one.\n")
	}
	section("SEE ALSO")
	above := "millrace"
	if c.HasParent() {
		above = strings.ReplaceAll(c.Parent().CommandPath(), " ", "-")
	}
	if name == "millrace" {
		above = "millrace-serve"
	}
	fmt.Fprintf(&b, ".BR %s (1)\n", roff(above))
	return b.String()
}

func manualOption(f *pflag.Flag) string {
	option := "\\fB" + roff("--"+f.Name) + "\\fR"
	if f.Shorthand != "" {
		option = "\\fB" + roff("-"+f.Shorthand) + "\\fR, " + option
	}
	value, usage := pflag.UnquoteUsage(f)
	if value != "" {
		option += " \\fI" + roff(value) + "\\fR"
	}
	switch f.DefValue {
	case "", "[]", "false", "0", "0s":
	default:
		if !strings.Contains(usage, "(default") {
			usage += " (default " + f.DefValue + ")"
		}
	}
	return ".TP\n" + option + "\n" + roff(usage) + "\n"
}

// paragraphs sets running text; lines that are indented stand as they are.
func paragraphs(text string) string {
	var b strings.Builder
	for i, p := range strings.Split(strings.Trim(text, "\n"), "\n\n") {
		switch {
		case strings.HasPrefix(p, "  "):
			fmt.Fprintf(&b, ".PP\n.nf\n%s\n.fi\n", roff(p))
		case i > 0:
			fmt.Fprintf(&b, ".PP\n%s\n", roff(p))
		default:
			fmt.Fprintf(&b, "%s\n", roff(p))
		}
	}
	return b.String()
}

// roff has text printed as it is: signs that are commands, and minus signs that a reader may want to copy.
func roff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `'`, `\(aq`, "`", "\\(ga", `^`, `\(ha`, `~`, `\(ti`).Replace(s)
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		if strings.HasPrefix(l, ".") {
			lines[i] = `\&` + l
		}
	}
	return strings.Join(lines, "\n")
}

func quoteRoff(s string) string { return `"` + strings.ReplaceAll(s, `"`, `\(dq`) + `"` }
