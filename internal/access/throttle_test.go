package access

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

func officeLogins(t *testing.T) *Logins {
	p := NewPolicy(office(t))
	return NewLogins(func() error { return nil }, func() *Policy { return p }, func(Event) {}, "folder")
}

// A client that gives up on late answers must not learn more than one that waits, whether or not the right password is cached.
func TestThrottleAppliesToClientsThatDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, port := officeLogins(t), 0
		guess := func(name, password string) (answered bool) {
			ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
			defer cancel()
			port++
			_, err := l.Password(ctx, fmt.Sprint("10.0.0.1:", port), name, password)
			return fault.KindOf(err) != fault.Exhausted
		}
		const established = "10.0.0.1:60000"
		if _, err := l.Password(t.Context(), established, "bob", "b"); err != nil {
			t.Fatal(err)
		}
		for range 11 {
			_, _ = l.Password(t.Context(), "10.0.0.1:0", "bob", "wrong")
		}
		if guess("bob", "b") {
			t.Error("the right password is confirmed while wrong ones are delayed")
		}
		answers := 0
		for began := time.Now(); time.Since(began) < 4*longestDelay; {
			if guess("bob", "wrong") {
				answers++
				guess("admin", "root") // knowing another password must not reset the delay
			}
		}
		if answers > 4 {
			t.Errorf("%d guesses were answered within four delays", answers)
		}
		began := time.Now()
		for from, login := range map[string][2]string{established: {"bob", "b"}, "10.0.0.2:1": {"bob", "b"}, "10.0.0.1:1": {"admin", "root"}} {
			if _, err := l.Password(t.Context(), from, login[0], login[1]); err != nil || time.Since(began) > 0 {
				t.Errorf("%s from %s was delayed by %v: %v", login[0], from, time.Since(began), err)
			}
		}
		if _, err := l.Password(t.Context(), "10.0.0.1:2", "bob", "b"); err != nil {
			t.Errorf("a client that waits: %v", err)
		}
	})
}

func TestThrottleLimitsParallelGuessesAndSpraying(t *testing.T) {
	for name, c := range map[string]struct {
		name func(int) string
		most int
	}{
		"one name":   {func(int) string { return "bob" }, perName.free + 8},
		"many names": {func(i int) string { return fmt.Sprint("user", i) }, perAddress.free + int(longestWait/perAddress.longest) + 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			var th throttle
			answered := make(chan struct{}, 500)
			var all sync.WaitGroup
			for i := range cap(answered) {
				all.Go(func() {
					if th.answer(t.Context(), fmt.Sprint("10.0.0.1:", i), c.name(i), false) {
						answered <- struct{}{}
					}
				})
			}
			if all.Wait(); len(answered) > c.most {
				t.Errorf("%s: %d guesses were answered, want at most %d", name, len(answered), c.most)
			}
		})
	}
}

func TestThrottleIsBounded(t *testing.T) {
	var th throttle
	for i := range maxCounters + 10 {
		th.answer(t.Context(), fmt.Sprint("host", i), "bob", i%2 == 0)
	}
	if len(th.counters) > maxCounters || len(th.proven) > maxCounters {
		t.Errorf("%d counters and %d connections are kept", len(th.counters), len(th.proven))
	}
}

// The first SCRAM answer must look alike for roles that exist and those that do not.
func TestSaltsDoNotRevealRoles(t *testing.T) {
	l := officeLogins(t)
	salt := func(m Mechanism, name string) string {
		answer, _, err := l.ConverseKafka("10.0.0.1:1", m).Step(t.Context(), "n,,n="+name+",r=abcdefgh")
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(answer, ",s=")
		return rest
	}
	for _, name := range []string{"ann", "bob", "eve", "unknown"} {
		a, b := salt(SHA256, name), salt(SHA512, name)
		if a == b || a != salt(SHA256, name) || len(a) != len(salt(SHA256, "admin")) {
			t.Errorf("%s has the salts %s and %s", name, a, b)
		}
	}
}
