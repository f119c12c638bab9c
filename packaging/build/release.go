package main

import (
	"bytes"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// release is what packages are made of.
type release struct {
	root    string // the checkout
	work    string // folder of what was built: millrace, millrace-pod, LICENSES, man/, completion/
	version string // as the binary tells it, without the v
	commit  string // "": not known
	time    time.Time
	arch    string // as Go calls it
}

// static links everything into the binary, so that it runs on any Linux, with another C library too, or none. Names of hosts and
// users are then looked up by Go itself, as glibc's way needs its shared files.
var static = []string{"-tags=netgo,osusergo,pebblegozstd", "-ldflags=-s -w -buildid= -linkmode=external -extldflags=-static"}

// build builds the programs, or takes a binary that is there, and has it write its manual pages and completion.
func build(root, work, binary string) (*release, error) {
	r := &release{root: root, work: work, arch: runtime.GOARCH}
	if binary != "" {
		data, err := os.ReadFile(binary)
		if err != nil {
			return nil, err
		}
		if err := os.WriteFile(r.built("millrace"), data, 0o755); err != nil {
			return nil, err
		}
	} else if err := r.goBuild("millrace", "./cmd/millrace", "CGO_ENABLED=1", static...); err != nil {
		return nil, fmt.Errorf("%w\n(it is linked statically: that needs a C compiler and the C library's static files: libc6-dev on Debian, glibc-static on Fedora)", err)
	}
	if err := r.goBuild("millrace-pod", "./packaging/pod", "CGO_ENABLED=0", "-ldflags=-s -w -buildid="); err != nil {
		return nil, err
	}
	if err := r.identify(); err != nil {
		return nil, err
	}
	licenses, err := r.output("go", "run", "./packaging/licenses")
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(r.built("LICENSES"), licenses, 0o644); err != nil {
		return nil, err
	}
	if _, err := r.output(r.built("millrace"), "man", r.built("man")); err != nil {
		return nil, err
	}
	if err := os.Mkdir(r.built("completion"), 0o755); err != nil {
		return nil, err
	}
	for shell, name := range map[string]string{"bash": "millrace.bash", "zsh": "_millrace", "fish": "millrace.fish"} {
		script, err := r.output(r.built("millrace"), "completion", shell)
		if err != nil {
			return nil, err
		}
		if err := os.WriteFile(r.built("completion", name), script, 0o644); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// built is the path of something that was built.
func (r *release) built(parts ...string) string {
	return filepath.Join(append([]string{r.work}, parts...)...)
}

// source is the path of a file of the checkout's folder packaging.
func (r *release) source(parts ...string) string {
	return filepath.Join(append([]string{r.root, "packaging"}, parts...)...)
}

func (r *release) goBuild(name, program, env string, flags ...string) error {
	args := append([]string{"build", "-trimpath", "-buildvcs=auto", "-o", r.built(name)}, flags...)
	cmd := exec.Command("go", append(args, program)...)
	cmd.Dir, cmd.Stderr = r.root, os.Stderr
	cmd.Env = append(os.Environ(), env)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("building %s: %w", program, err)
	}
	return nil
}

func (r *release) output(name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	var failed bytes.Buffer
	cmd.Dir, cmd.Stderr = r.root, &failed
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(failed.Bytes()))
	}
	return out, nil
}

// identify reads the version from the binary, so that the packages and `millrace version` can't differ. The time of all files is
// the commit's.
func (r *release) identify() error {
	info, err := buildinfo.ReadFile(r.built("millrace"))
	if err != nil {
		return err
	}
	line, err := r.output(r.built("millrace"), "version")
	if err != nil {
		return err
	}
	if _, err := fmt.Sscanf(string(line), "millrace %s", &r.version); err != nil {
		return fmt.Errorf("reading the version in %q: %w", line, err)
	}
	r.time = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) // of sources without their history
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			r.commit = s.Value
		case "vcs.time":
			if r.time, err = time.Parse(time.RFC3339, s.Value); err != nil {
				return err
			}
		}
	}
	return nil
}
