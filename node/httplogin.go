package node

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// sentWith reads a request's. Browsers keep a cookie; clients of InfluxDB may have the name and password in the URL.
func (dr door) sentWith(r *http.Request) (s sent, err error) {
	s.from = r.RemoteAddr
	if r.TLS != nil {
		s.certificate = dr.n.certs.Role(*r.TLS)
	}
	if header := r.Header.Get("Authorization"); header != "" {
		return s, s.authorization(header)
	}
	if cookie, err := r.Cookie(loginCookie); err == nil {
		s.cookie = cookie.Value
		return s, nil
	}
	if influxRoutes[r.URL.Path] {
		if q := r.URL.Query(); q.Get("u") != "" {
			s.login(q.Get("u"), q.Get("p"))
		}
	}
	return s, nil
}

// influxRoutes are those of clients that may log in by their URL.
var influxRoutes = map[string]bool{"/write": true, "/query": true, "/ping": true}

// enterRequest finds out who asks, and returns the request with him in its context.
func (dr door) enterRequest(r *http.Request) (*http.Request, error) {
	if _, in := r.Context().Value(callerKey{}).(*caller); in {
		return r, nil
	}
	if dr.n.catalog() == nil {
		return r, fault.New(fault.Unavailable, "this node waits for the cluster's state; retry").WithReason("NOT_READY").WithRetryAfter(retry.Soon)
	}
	s, err := dr.sentWith(r)
	if err != nil && !dr.n.policy().Open() {
		return r, err
	}
	ctx, _, err := dr.admit(r.Context(), s)
	return r.WithContext(ctx), err
}

const (
	loginCookie = "millrace"
	// cookieLife is for how long a browser stays logged in.
	cookieLife = 12 * time.Hour
)

// cookieFor is what a browser shows after a login: the role and an end, signed so that all nodes know it. It ends with the role too, and with its
// password. Who came with a token goes on with that.
func (dr door) cookieFor(who access.Identity, s sent) string {
	if s.token != "" {
		return s.token
	}
	end := dr.n.policy().Time().Add(cookieLife).Unix()
	return fmt.Sprintf("%d.%d.%s", who.Role, end, dr.cookieSign(who.Role, end))
}

func (dr door) cookieSign(role uint64, end int64) string {
	p := dr.n.policy()
	return base64.RawURLEncoding.EncodeToString(p.Sign("console", fmt.Appendf(nil, "%d.%d.%s", role, end, p.RoleByID(role).GetPassword())))
}

// byCookie is the login of a browser that has logged in before.
func (dr door) byCookie(ctx context.Context, s sent) (access.Identity, error) {
	p := dr.n.policy()
	if access.IsToken(s.cookie) {
		return dr.n.logins.Token(ctx, s.from, s.cookie)
	}
	id, rest, _ := strings.Cut(s.cookie, ".")
	until, sign, _ := strings.Cut(rest, ".")
	role, err := strconv.ParseUint(id, 10, 64)
	end, eerr := strconv.ParseInt(until, 10, 64)
	r := p.RoleByID(role)
	switch {
	case p.Open():
		return dr.n.logins.Open(s.from, "")
	case errors.Join(err, eerr) != nil || p.Time().Unix() >= end || !r.GetLogin() || !sameText(sign, dr.cookieSign(role, end)):
		return access.Identity{}, fault.New(fault.Unauthenticated, "this browser's login has ended; log in again").WithReason("NO_LOGIN")
	}
	who := access.ByCookie(r, s.from)
	if err := p.Standing(who); err != nil {
		return access.Identity{}, err
	}
	return who, nil
}

// Enter implements console.Door.
func (b consoleBackend) Enter(r *http.Request) (*http.Request, error) {
	return b.n.door.enterRequest(r)
}

// Login implements console.Door.
func (b consoleBackend) Login(r *http.Request, name, password string) (*http.Cookie, error) {
	s := sent{from: r.RemoteAddr}
	s.login(name, password)
	who, err := b.n.door.login(r.Context(), s)
	if err != nil {
		return nil, err
	}
	if who.How == access.Unasked {
		return nil, nil
	}
	return &http.Cookie{Name: loginCookie, Value: b.n.door.cookieFor(who, s), Path: "/", MaxAge: int(cookieLife / time.Second), HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode}, nil
}

// Logout implements console.Door.
func (b consoleBackend) Logout(r *http.Request) *http.Cookie {
	return &http.Cookie{Name: loginCookie, Path: "/", MaxAge: -1, HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode}
}

// Who implements console.Door.
func (b consoleBackend) Who(ctx context.Context) (access.Identity, error) {
	who, err := b.n.door.who(ctx)
	if err == nil {
		err = b.n.policy().Standing(who)
	}
	return who, err
}

// refuseRequest answers who may not ask, in the words of the API that he has asked.
func refuseRequest(w http.ResponseWriter, r *http.Request, rule routeRule, err error) {
	status := http.StatusServiceUnavailable
	switch fault.KindOf(err) {
	case fault.Unauthenticated:
		status = http.StatusUnauthorized
		w.Header().Set("WWW-Authenticate", `Basic realm="millrace", charset="UTF-8"`)
	case fault.Denied:
		status = http.StatusForbidden
	case fault.Exhausted:
		status = http.StatusTooManyRequests
		w.Header().Set("Retry-After", "5")
	}
	var body any
	switch rule {
	case forElastic:
		body = map[string]any{"error": map[string]string{"type": "security_exception", "reason": err.Error()}, "status": status}
	case forRegistry:
		body = map[string]any{"error_code": status, "message": err.Error()}
	default:
		http.Error(w, err.Error(), status)
		return
	}
	text, _ := json.Marshal(body)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.Write(text) //nolint:errcheck // nobody is left to be told
}
