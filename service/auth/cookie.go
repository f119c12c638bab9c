package auth

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

const (
	CookieName = "millrace"
	// cookieLife is how long a browser stays logged in.
	cookieLife = 12 * time.Hour
	// A value of more than cookieBytes continues in up to maxCookies numbered cookies. All its parts but the last end with continued.
	cookieBytes, maxCookies, continued = 3800, 8, "~"
	// sessionPrefix begins a cookie with an access.Session. Others have a token.
	sessionPrefix = "s."
)

// Login authenticates a browser and sets its cookie, unless authentication is off.
func (g *Gate) Login(w http.ResponseWriter, r *http.Request, name, password string) error {
	s := Credentials{From: r.RemoteAddr}
	s.setLogin(name, password)
	who, err := g.login(r.Context(), s)
	if err != nil || who.How == access.Unasked {
		return err
	}
	p := g.Applied.Policy()
	end := p.Time().Add(cookieLife)
	if who.User != nil && who.User.Expires < end.UnixMicro() {
		end = time.UnixMicro(who.User.Expires)
	}
	if who.Role != 0 {
		return g.beginSession(w, r, who, end)
	}
	g.setCookie(w, r, CookieName, s.token, cookieLife)
	return nil
}

func (g *Gate) beginSession(w http.ResponseWriter, r *http.Request, who access.Identity, end time.Time) error {
	p, session := g.Applied.Policy(), access.NewSession(who, end)
	value, err := seal(p, sessionPurpose(p, &session), session)
	if err == nil {
		g.setCookie(w, r, CookieName, sessionPrefix+value, end.Sub(p.Time())+time.Second)
	}
	return err
}

// sessionPurpose makes a change of the password invalidate the sessions that have used it.
func sessionPurpose(p *access.Policy, s *access.Session) string {
	if s.UsedPassword() {
		return "session " + p.RoleByID(s.Role).GetPassword()
	}
	return "session"
}

// Logout ends the session of an admitted request on all nodes, and deletes its cookie.
func (g *Gate) Logout(w http.ResponseWriter, r *http.Request) error {
	who := access.From(r.Context())
	if s := who.Session(); s != nil {
		end := &internalv1.AccessChange_EndSession{EndSession: &internalv1.EndSession{Role: s.Role, Session: &internalv1.EndedSession{Id: s.ID, ExpiresUs: s.Expires}}}
		ctx, cancel := context.WithTimeout(r.Context(), revokedRetry)
		defer cancel()
		_, err := g.Coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{Changes: []*internalv1.AccessChange{{What: end}}}}})
		if err := cmp.Or(err, g.Applied.Sync(ctx)); err != nil {
			return fault.Wrap(fault.Unavailable, err, "the session could not be ended; log out again")
		}
		g.Audit.Succeeded(who, "LOGOUT", "")
	}
	g.setCookie(w, r, CookieName, "", 0)
	return nil
}

// byCookie authenticates a browser by its cookie.
func (g *Gate) byCookie(ctx context.Context, s Credentials) (access.Identity, error) {
	p := g.Applied.Policy()
	switch {
	case access.IsToken(s.cookie):
		return g.Logins.Token(ctx, s.From, s.cookie)
	case p.Open():
		return g.Logins.Open(s.From, "")
	}
	var session access.Session
	sealed, ok := strings.CutPrefix(s.cookie, sessionPrefix)
	if !ok || !unseal(p, sealed, &session, func() string { return sessionPurpose(p, &session) }) {
		return access.Identity{}, access.ErrSessionEnded
	}
	return p.Resume(session, s.From)
}

func sign(p *access.Policy, purpose, text string) string {
	return base64.RawURLEncoding.EncodeToString(p.Sign(purpose, []byte(text)))
}

// seal encodes a value with a signature that every node can verify.
func seal(p *access.Policy, purpose string, value any) (string, error) {
	encoded, err := json.Marshal(value)
	text := base64.RawURLEncoding.EncodeToString(encoded)
	return text + "." + sign(p, purpose, text), err
}

// unseal decodes the result of seal, and reports whether it is authentic. The purpose may depend on the decoded value.
func unseal(p *access.Policy, sealed string, value any, purpose func() string) bool {
	text, signature, _ := strings.Cut(sealed, ".")
	encoded, err := base64.RawURLEncoding.DecodeString(text)
	return err == nil && json.Unmarshal(encoded, value) == nil && sameText(signature, sign(p, purpose(), text))
}

func sameText(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

func cookiePart(name string, i int) string { return name + strings.TrimPrefix(strconv.Itoa(i), "0") }

// overHTTPS reports whether the browser uses HTTPS, which a proxy may have ended.
func (g *Gate) overHTTPS(r *http.Request) (secure bool) {
	if scheme := cmp.Or(r.Header.Get("Origin"), r.Header.Get("X-Forwarded-Proto")); r.TLS != nil || strings.HasPrefix(scheme, "https") {
		return true
	} else if strings.HasPrefix(scheme, "http://") { // the browser bypasses the proxy, and would discard a secure cookie
		return false
	}
	for _, p := range g.Applied.Policy().Providers() {
		if strings.HasPrefix(p.Options["console_url"], "https:") {
			secure = true
		} else if p.Options["client_id"] != "" {
			return false
		}
	}
	return secure
}

// setCookie sets a cookie of any length, and deletes the parts that it no longer has.
func (g *Gate) setCookie(w http.ResponseWriter, r *http.Request, name, value string, life time.Duration) {
	for i := range maxCookies {
		n := min(len(value), cookieBytes)
		c := &http.Cookie{Name: cookiePart(name, i), Value: value[:n], Path: "/", MaxAge: int(life / time.Second), HttpOnly: true, Secure: g.overHTTPS(r), SameSite: http.SameSiteLaxMode}
		if value = value[n:]; value != "" {
			c.Value += continued
		} else if n == 0 {
			c.MaxAge = -1
		}
		if n > 0 || i == 0 || len(r.CookiesNamed(c.Name)) > 0 {
			http.SetCookie(w, c)
		}
	}
}

// cookieOf returns the value that setCookie has set, or "".
func cookieOf(r *http.Request, name string) (value string) {
	for i, more := 0, true; more && i < maxCookies; i++ {
		c, err := r.Cookie(cookiePart(name, i))
		if err != nil {
			return ""
		}
		value, more = strings.CutSuffix(value+c.Value, continued)
	}
	return value
}
