package main

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/pflag"
)

// portsFile, in a data directory, has the addresses that the node has chosen because the defaults were in use. They must stay the same, because
// the node's default name includes a port, and because the node would otherwise take the ports of a neighbor that is restarting.
const portsFile = "ports.toml"

// A node chooses one of portBlocks blocks of ten ports, which are below the operating systems' ephemeral ranges.
const (
	firstChosenPort = 17000
	portBlocks      = 1000
	maxPortAttempts = 20
)

// portFlags are the flags of the listening addresses. The node itself finds other ports for the last two, so they never cause a choice.
var portFlags = []string{"listen", "gossip", "http", "pg", "kafka"}

// portChooser sets the listening addresses that the user has not set.
type portChooser struct {
	flags   *pflag.FlagSet
	dataDir string
	unset   []string
}

// newPortChooser applies the node's earlier choice, if there is one. Only a new node makes a choice, and only if mayChoose is set.
func newPortChooser(flags *pflag.FlagSet, dataDir string, mayChoose bool) (*portChooser, error) {
	p := &portChooser{flags: flags, dataDir: dataDir}
	if _, err := os.Stat(filepath.Join(dataDir, "log")); mayChoose && errors.Is(err, fs.ErrNotExist) {
		p.unset = slices.DeleteFunc(slices.Clone(portFlags), flags.Changed)
	}
	if _, err := os.Stat(filepath.Join(dataDir, portsFile)); err != nil {
		return p, nil
	}
	return p, readConfig(filepath.Join(dataDir, portsFile), flags)
}

// run calls serve with free ports. It tries again if another process has bound one of them first. join are the addresses of other nodes.
func (p *portChooser) run(join []string, serve func() error) error {
	for range maxPortAttempts {
		if !p.taken(join) {
			if err := serve(); !errors.Is(err, syscall.EADDRINUSE) || !p.taken(join) {
				return err
			}
		}
		if err := p.choose(); err != nil {
			return err
		}
	}
	return errors.New("could not find free ports; set --listen, --gossip and --http")
}

func (p *portChooser) taken(join []string) bool {
	return slices.ContainsFunc(p.unset, func(flag string) bool {
		address := p.flags.Lookup(flag).Value.String()
		if address == "" {
			return false
		}
		// The node to join may not have started yet.
		if slices.Contains(join, address) || slices.Contains(join, strings.Replace(address, "127.0.0.1", "localhost", 1)) {
			return true
		}
		l, err := net.Listen("tcp", address)
		if err == nil {
			l.Close()
		}
		return errors.Is(err, syscall.EADDRINUSE)
	})
}

func (p *portChooser) choose() error {
	text, first := "# The default ports were in use at this node's first start. Flags and --config override these addresses.\n", firstChosenPort+10*rand.IntN(portBlocks)
	for _, flag := range p.unset {
		address := fmt.Sprint("127.0.0.1:", first+slices.Index(portFlags, flag))
		if err := p.flags.Set(flag, address); err != nil {
			return err
		}
		text += fmt.Sprintf("%s = %q\n", flag, address)
	}
	if err := os.MkdirAll(p.dataDir, 0o700); err != nil {
		return err
	}
	return writeSynced(filepath.Join(p.dataDir, portsFile), text)
}

// writeSynced writes a small configuration file that must survive a power loss.
func writeSynced(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Sync(), f.Close())
}
