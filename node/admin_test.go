package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
)

// ReadAdmin explains why the data directory cannot be used to authenticate.
func TestReadAdmin(t *testing.T) {
	dir := t.TempDir()
	if _, err := ReadAdmin(dir); fault.KindOf(err) != fault.NotFound {
		t.Errorf("without a node: %v", err)
	}
	for text, kind := range map[string]fault.Kind{"{": fault.Corrupted, `{"grpc":"a:1"}`: fault.Corrupted} {
		if err := os.WriteFile(filepath.Join(dir, adminFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadAdmin(dir); fault.KindOf(err) != kind {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// A new cluster has a superuser from the start if it is given a password file or has certificates.
func TestFirstAccess(t *testing.T) {
	cfg := DefaultConfig()
	if a, err := cfg.firstAccess(); a != nil || err != nil {
		t.Fatalf("at home: %v, %v", a, err)
	}
	cfg.Certs = "certs"
	a, err := cfg.firstAccess()
	if err != nil || access.NewPolicy(a).Open() || !access.NewPolicy(a).Role(access.Admin).GetSuperuser() {
		t.Errorf("with certificates: %v, %v", a, err)
	}
	cfg.Certs, cfg.AdminPassword = "", filepath.Join(t.TempDir(), "password")
	if _, err := cfg.firstAccess(); err == nil {
		t.Error("a missing file is no matter")
	}
	for text, ok := range map[string]bool{"secret\n": true, "\n": false} {
		if err := os.WriteFile(cfg.AdminPassword, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := cfg.firstAccess()
		if (err == nil) != ok {
			t.Fatalf("%q: %v", text, err)
		}
		if !ok {
			continue
		}
		if v, is := access.ParseVerifier(a.Roles[0].Password); !is || !v.Is("secret") {
			t.Errorf("%q is kept as %v", text, a)
		}
	}
}
