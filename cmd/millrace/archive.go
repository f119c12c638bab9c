package main

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/connect/hdfs"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage/objstore"
)

// openStore returns the store for backups or tiered storage that a URL names.
func openStore(url string) (objstore.Store, error) {
	if strings.HasPrefix(url, "hdfs://") {
		return hdfs.OpenArchive(url)
	}
	return objstore.Open(url)
}

// absoluteURL makes a path independent of the working directory, so that a node can open it.
func absoluteURL(url string) (string, error) {
	if strings.Contains(url, "://") {
		return url, nil
	}
	return filepath.Abs(url)
}

func (a *app) archiveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "archive [URL]",
		Short: "Set the archive for tiered storage, or show it and the upload backlog",
		Long: `Set the archive to which the cluster moves the old records of its streams. The URL is a directory
that all nodes share, s3://BUCKET/PREFIX or hdfs://HOST:PORT/PATH. The nodes use their own S3 keys.
The command succeeds once every node has written and read a file there.

Every stream is then uploaded, unless it has the option archive = false. Uploaded records leave the
local disks after the stream's local_retention, which defaults to 1 day. They stay readable until
its retention ends. An archive cannot be removed, and it can be changed only to a copy of itself.

Without a URL, the command shows the archive, how much each node has yet to upload, and how much
the pins of restored clusters keep.`,
		Example: `  millrace cluster archive s3://bucket/prod
  millrace cluster archive /mnt/archive
  millrace cluster archive --json | jq .backlog_bytes`,
		Args: cobra.MaximumNArgs(1),
	}
	addr := addrFlag(c)
	asJSON := c.Flags().Bool("json", false, "print the status as a JSON object")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		url := ""
		if len(args) == 1 {
			if _, err := openStore(args[0]); err != nil {
				return &usageError{err}
			}
			if url, err = absoluteURL(args[0]); err != nil {
				return err
			}
		}
		cl, err := connect(c.Context(), *addr)
		if err != nil {
			return err
		}
		defer cl.Close()
		status, err := cl.Cluster().Archive(c.Context(), url)
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSONLine(a.stdout, newArchiveStatus(status))
		}
		return writeArchive(a.stdout, status)
	}
	return c
}

// archiveStatus is what cluster archive --json prints.
type archiveStatus struct {
	URL           *string       `json:"url"`
	ArchivedBytes uint64        `json:"archived_bytes"`
	BacklogBytes  uint64        `json:"backlog_bytes"`
	Nodes         []nodeArchive `json:"nodes"`
	Pins          []archivePin  `json:"pins"`
	PinsError     *string       `json:"pins_error"`
}

type archivePin struct {
	Cluster  string `json:"cluster"`
	Segments uint64 `json:"segments"`
	Bytes    uint64 `json:"bytes"`
}

type nodeArchive struct {
	Name          string  `json:"name"`
	ArchivedBytes uint64  `json:"archived_bytes"`
	BacklogBytes  uint64  `json:"backlog_bytes"`
	Error         *string `json:"error"`
}

func newArchiveStatus(r *millracev1.ArchiveResponse) archiveStatus {
	s := archiveStatus{URL: orNull(r.Url), ArchivedBytes: r.ArchivedBytes, BacklogBytes: r.BacklogBytes, Nodes: []nodeArchive{}}
	for _, n := range r.Nodes {
		s.Nodes = append(s.Nodes, nodeArchive{n.Node, n.ArchivedBytes, n.BacklogBytes, orNull(n.Error)})
	}
	s.Pins, s.PinsError = []archivePin{}, orNull(r.PinsError)
	for _, p := range r.Pins {
		s.Pins = append(s.Pins, archivePin{p.Cluster, p.Segments, p.Bytes})
	}
	return s
}

func writeArchive(w io.Writer, r *millracev1.ArchiveResponse) error {
	if r.Url == "" {
		_, err := fmt.Fprintln(w, "the cluster has no archive; set one with millrace cluster archive URL")
		return err
	}
	fmt.Fprintf(w, "archive %s   archived %s   backlog %s\n\n", r.Url, humanBytes(r.ArchivedBytes), humanBytes(r.BacklogBytes))
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NODE\tARCHIVED\tBACKLOG\tERROR")
	for _, n := range r.Nodes {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", n.Node, humanBytes(n.ArchivedBytes), humanBytes(n.BacklogBytes), orDash(oneLine(n.Error)))
	}
	if len(r.Pins) > 0 {
		fmt.Fprintln(t, "\nPINNED BY CLUSTER\tSEGMENTS\tSIZE")
		for _, p := range r.Pins {
			fmt.Fprintf(t, "%s\t%d\t%s\n", p.Cluster, p.Segments, humanBytes(p.Bytes))
		}
		fmt.Fprintln(t, "\n"+retireAdvice)
	}
	if r.PinsError != "" {
		fmt.Fprintln(t, "\nthe pins cannot be listed:", oneLine(r.PinsError))
	}
	return t.Flush()
}
