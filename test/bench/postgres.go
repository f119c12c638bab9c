package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/test/kit/ports"
)

const postgresName = "PostgreSQL"

func postgresURL(address string) string {
	return "postgres://postgres@" + address + "/postgres?sslmode=disable"
}

// postgres is a PostgreSQL server with default settings, and perhaps its standby.
type postgres struct {
	ctx        context.Context
	tools, dir string
	owner      *syscall.Credential // nil unless the benchmark runs as root, which PostgreSQL refuses
	servers    []*exec.Cmd
	ports      []func() // releases them
}

// startPostgres starts a server with additional arguments. With replicated, its commits wait until a standby has flushed them.
func (b *bench) startPostgres(tools string, replicated bool, args ...string) (_ *sqlServer, err error) {
	pg := &postgres{ctx: b.ctx, tools: tools}
	if pg.dir, err = os.MkdirTemp("", "millrace-bench-postgres-"); err != nil { // another user cannot enter b.dir
		return nil, err
	}
	defer func() {
		if err != nil {
			pg.stop()
		}
	}()
	if err := pg.chooseOwner(); err != nil {
		return nil, err
	}
	if err := pg.run("initdb", "-D", "primary", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"); err != nil {
		return nil, err
	}
	if replicated {
		args = append(args, "-c", "synchronous_standby_names=*")
	}
	address, err := pg.serve("primary", args...)
	if err != nil {
		return nil, err
	}
	if replicated {
		if err := pg.run("pg_basebackup", "-D", "standby", "-d", postgresURL(address), "--write-recovery-conf", "--checkpoint=fast", "--no-sync"); err != nil {
			return nil, err
		}
		if _, err := pg.serve("standby"); err != nil {
			return nil, err
		}
	}
	return &sqlServer{name: postgresName, address: address, cpu: pg.cpu, stop: pg.stop}, nil
}

func (pg *postgres) chooseOwner() error {
	if os.Getuid() != 0 {
		return nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		return fmt.Errorf("PostgreSQL does not run as root: %w", err)
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	pg.owner = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return os.Chown(pg.dir, uid, gid)
}

func (pg *postgres) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(pg.tools, program), args...)
	cmd.Dir, cmd.SysProcAttr = pg.dir, &syscall.SysProcAttr{Credential: pg.owner, Pdeathsig: syscall.SIGQUIT}
	return cmd
}

func (pg *postgres) run(program string, args ...string) error {
	if out, err := pg.command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}

// serve starts a server on a data directory, and returns its address when it accepts connections.
func (pg *postgres) serve(data string, settings ...string) (string, error) {
	port, release, err := ports.Reserve()
	if err != nil {
		return "", err
	}
	pg.ports = append(pg.ports, release)
	cmd := pg.command("postgres", append(settings, "-D", data, "-p", fmt.Sprint(port), "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=")...)
	if err := cmd.Start(); err != nil {
		return "", err
	}
	pg.servers = append(pg.servers, cmd)
	address := fmt.Sprint("127.0.0.1:", port)
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		if err := pg.run("pg_isready", "-d", postgresURL(address)); err == nil || pg.ctx.Err() != nil || time.Since(began) > startTimeout {
			return address, err
		}
	}
}

// cpu returns the CPU time of the servers and of their running and finished children, in seconds.
func (pg *postgres) cpu() float64 {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	ticks := 0.0
	for _, path := range stats {
		stat, err := os.ReadFile(path)
		if err != nil || len(stat) == 0 {
			continue // the process has ended
		}
		pid, _, _ := strings.Cut(string(stat), " ")
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		if !slices.ContainsFunc(pg.servers, func(c *exec.Cmd) bool { id := strconv.Itoa(c.Process.Pid); return id == pid || id == fields[1] }) {
			continue
		}
		for _, field := range fields[11:15] { // utime, stime, cutime and cstime
			n, _ := strconv.ParseFloat(field, 64)
			ticks += n
		}
	}
	return ticks / clockTicks
}

func (pg *postgres) stop() {
	for _, cmd := range pg.servers {
		cmd.Process.Signal(syscall.SIGQUIT)
		cmd.Wait()
	}
	for _, release := range pg.ports {
		release()
	}
	os.RemoveAll(pg.dir)
}
