package access

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"strings"
	"sync"
	"time"

	"github.com/xdg-go/scram"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Logins finds out who clients are, for all protocols of a node. In an open cluster it takes whatever they say.
type Logins struct {
	// Ready returns an error while the policy may be outdated. Every way to log in, except Operator, asks it first, so a protocol needs no check
	// of its own.
	Ready func() error
	// Policy returns the newest one.
	Policy func() *Policy
	// Note hears of each login that was refused or succeeded, but once an hour of those that clients without a session repeat with each call. It mustn't block.
	Note func(Event)
	// JWTs is needed if the policy can have identity providers.
	JWTs JWTVerifier

	folder   [sha256.Size]byte // of the token in the node's data folder
	throttle throttle
	checked  checked
	told     told
}

// Event is something that the audit keeps.
type Event struct {
	Who     Identity
	Action  string // LOGIN, or the tag of a statement, such as CREATE ROLE
	Object  string // what it was about; of a login, what it was by, if that was no password; empty: nothing by name
	Outcome string // ok, or why not. No secret
}

// NewLogins makes a node's logins; folderToken is what its data folder has for who can read that.
func NewLogins(ready func() error, policy func() *Policy, note func(Event), folderToken string) *Logins {
	return &Logins{Ready: ready, Policy: policy, Note: note, folder: sha256.Sum256([]byte(folderToken)), checked: checked{key: random()}}
}

// errRefused is the same for a wrong name and a wrong password, so that nobody learns which names there are.
func errRefused(name string) error {
	return fault.SQL(fault.Unauthenticated, "28P01", `password authentication failed for user "%s"`, printableName(name)).WithReason("WRONG_PASSWORD")
}

var errTooMany = fault.SQL(fault.Exhausted, "53300", "too many failed logins from this address; wait a few seconds").WithRetryAfter(longestDelay)

// unasked is who somebody is in an open cluster.
func unasked(from, name string) Identity { return Identity{Name: name, How: Unasked, From: from} }

// Open returns who a client is that says no more than a name, if even that. Unauthenticated: the cluster wants to know.
func (l *Logins) Open(from, name string) (Identity, error) {
	if err := l.Ready(); err != nil {
		return Identity{}, err
	}
	if l.Policy().Open() {
		return unasked(from, name), nil
	}
	return Identity{}, fault.New(fault.Unauthenticated, "this cluster requires authentication; log in with a user name and password, a token or a certificate").WithReason("NO_LOGIN")
}

// Password logs in with a password in clear text. What was right once is remembered, as clients that have no session send it each time.
func (l *Logins) Password(ctx context.Context, from, name, password string) (Identity, error) {
	if err := l.Ready(); err != nil {
		return Identity{}, err
	}
	p := l.Policy()
	if p.Open() {
		return unasked(from, name), nil
	}
	if !l.throttle.admit(from, name) {
		return Identity{}, errTooMany
	}
	v, known := p.verifier(SHA256, name)
	if !known || !l.checked.has(name, password, v) {
		if right := v.Is(password); !right || !known {
			return l.refuse(ctx, Identity{Name: name, How: ByPassword, From: from}, errRefused(name))
		}
		l.checked.add(name, password, v)
	}
	if !l.throttle.answer(ctx, from, name, true) {
		return Identity{}, errTooMany
	}
	return l.back(of(p.Role(name), ByPassword, from), ""), nil
}

// Token logs in with a token.
func (l *Logins) Token(ctx context.Context, from, token string) (Identity, error) {
	if err := l.Ready(); err != nil {
		return Identity{}, err
	}
	if who, ok := l.Operator(from, token); ok {
		return who, nil
	}
	p := l.Policy()
	if p.Open() {
		return unasked(from, ""), nil
	}
	if len(p.Providers()) > 0 && IsJWT(token) {
		user, role, err := l.JWTs.Verify(ctx, token)
		return l.JWT(from, user, role, err)
	}
	// A token cannot be guessed, so a valid one is never throttled.
	t, ok := p.tokens[sha256.Sum256([]byte(token))]
	if !ok || !t.role.Login || !p.tokenValid(t.role.Id, t.def.Id) {
		if !l.throttle.admit(from, "") {
			return Identity{}, errTooMany
		}
		return l.refuse(ctx, Identity{How: ByToken, From: from}, fault.New(fault.Unauthenticated, "the token is unknown or has expired").WithReason("WRONG_TOKEN"))
	}
	id := of(t.role, ByToken, from)
	id.token = t.def.Id
	return l.back(id, "token "+t.def.Name), nil
}

// Operator logs in with the token in the node's data directory. That needs no catalog, so it also works on a node that is not Ready.
func (l *Logins) Operator(from, token string) (_ Identity, ok bool) {
	if sum := sha256.Sum256([]byte(token)); token == "" || !hmac.Equal(sum[:], l.folder[:]) {
		return Identity{}, false
	}
	return l.back(Identity{Name: Admin, How: ByFolder, From: from}, "data directory"), true
}

// Certificate logs in a client whose certificate, signed by the cluster's authority, has this name.
func (l *Logins) Certificate(ctx context.Context, from, name string) (Identity, error) {
	if err := l.Ready(); err != nil {
		return Identity{}, err
	}
	p := l.Policy()
	if p.Open() {
		return unasked(from, name), nil
	}
	if r := p.Role(name); r.GetLogin() {
		return l.back(of(r, ByCertificate, from), "certificate"), nil
	}
	return l.refuse(ctx, Identity{Name: name, How: ByCertificate, From: from},
		fault.New(fault.Unauthenticated, "the certificate is for %s, which is not a role that can log in", Quoted(name)).WithReason("WRONG_CERTIFICATE"))
}

func of(r *internalv1.RoleDef, how Method, from string) Identity {
	return Identity{Role: r.Id, Name: r.Name, How: how, From: from}
}

func (l *Logins) welcome(id Identity) Identity {
	l.Note(Event{Who: id, Action: "LOGIN", Outcome: "ok"})
	return id
}

// back is welcome for clients that may log in again and again.
func (l *Logins) back(id Identity, by string) Identity {
	if !l.Policy().Open() && l.told.due(host(id.From), toldLogin{id.Label(), by}, time.Now()) {
		l.Note(Event{Who: id, Action: "LOGIN", Object: by, Outcome: "ok"})
	}
	return id
}

// refuse audits a failed login, and returns once the throttle lets the client know.
func (l *Logins) refuse(ctx context.Context, who Identity, why error) (Identity, error) {
	l.Note(Event{Who: who, Action: "LOGIN", Outcome: why.Error()})
	l.told.forget(host(who.From))
	if !l.throttle.answer(ctx, who.From, who.Name, false) {
		return Identity{}, errTooMany
	}
	return Identity{}, why
}

// Conversation is a login by SCRAM, in which the password never comes here.
type Conversation struct {
	l     *Logins
	from  string
	name  string // empty until the client's first message says it
	known bool
	talk  interface {
		Step(message string) (string, error)
		Valid() bool
	}
	who Identity
}

// Converse begins a login. name is what the client has called itself already; empty: its first message says it. A client that speaks TLS may bind
// the login to that, so that nobody in between can use it: binding is of the server's certificate; the zero value: there is none.
func (l *Logins) Converse(from, name string, m Mechanism, binding scram.ChannelBinding) (*Conversation, error) {
	if !l.throttle.admit(from, name) {
		return nil, errTooMany
	}
	c := &Conversation{l: l, from: from, name: name}
	server, err := scram.HashGeneratorFcn(m.hash()).NewServer(func(said string) (scram.StoredCredentials, error) {
		if c.name == "" {
			c.name = said // PostgreSQL's clients leave it empty, or say another than in their greeting, which counts
		}
		var v Verifier
		v, c.known = l.Policy().verifier(m, c.name)
		return scram.StoredCredentials{KeyFactors: scram.KeyFactors{Salt: string(v.Salt), Iters: v.Iterations}, StoredKey: v.Stored, ServerKey: v.Server}, nil
	})
	if err != nil {
		return nil, fault.Wrap(fault.Internal, err, "starting authentication")
	}
	if binding.IsSupported() {
		c.talk = server.NewConversationWithChannelBinding(binding)
	} else {
		c.talk = server.NewConversation()
	}
	return c, nil
}

// ConverseKafka is Converse for Kafka's clients, some of which aren't quite right: see KafkaExchange.
func (l *Logins) ConverseKafka(from string, m Mechanism) *Conversation {
	c := &Conversation{l: l, from: from}
	c.talk = NewKafkaExchange(m, func(name string) (v Verifier, err error) {
		c.name = name
		v, c.known = l.Policy().verifier(m, name)
		return v, nil
	})
	return c
}

// Step takes a message of the client and returns the answer to it; done tells that the client has logged in, and Identity says who he is. An error ends
// the login; answer may be a last message all the same, for protocols that send one.
func (c *Conversation) Step(ctx context.Context, message string) (answer string, done bool, err error) {
	if err := c.l.Ready(); err != nil {
		return "", false, err
	}
	answer, err = c.talk.Step(message)
	switch {
	case err != nil && strings.HasPrefix(answer, "e=") && answer != scram.ErrInvalidProof:
		return answer, false, fault.New(fault.Unauthenticated, "authentication was interrupted: %v", err)
	case !c.l.throttle.admit(c.from, c.name):
		return "", false, errTooMany
	case err != nil || c.talk.Valid() && !c.known:
		if _, err = c.l.refuse(ctx, Identity{Name: c.name, How: ByPassword, From: c.from}, errRefused(c.name)); err == errTooMany {
			answer = "" // it would reveal the result
		}
		return answer, false, err
	case !c.talk.Valid():
		return answer, false, nil
	}
	role := c.l.Policy().Role(c.name)
	if !role.GetLogin() { // since a moment
		_, err = c.l.refuse(ctx, Identity{Name: c.name, How: ByPassword, From: c.from}, errRefused(c.name))
		return "", false, err
	}
	if !c.l.throttle.answer(ctx, c.from, c.name, true) {
		return "", false, errTooMany
	}
	c.who = c.l.welcome(of(role, ByPassword, c.from))
	return answer, true, nil
}

// Identity is who has logged in, once Step says done.
func (c *Conversation) Identity() Identity { return c.who }

// checked remembers which passwords were right, without keeping them: hashing one takes a millisecond on purpose.
type checked struct {
	key []byte // drawn for this process
	mu  sync.Mutex
	of  map[[sha256.Size]byte]struct{}
}

const maxChecked = 10_000

// mark stands for a name, a password, and the verifier that it fits: a changed password has another one.
func (c *checked) mark(name, password string, v Verifier) (out [sha256.Size]byte) {
	mac := hmac.New(sha256.New, c.key)
	for _, part := range []string{name, password, v.String()} {
		mac.Write([]byte{byte(len(part) >> 24), byte(len(part) >> 16), byte(len(part) >> 8), byte(len(part))})
		mac.Write([]byte(part))
	}
	mac.Sum(out[:0])
	return out
}

func (c *checked) has(name, password string, v Verifier) bool {
	mark := c.mark(name, password, v)
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.of[mark]
	return ok
}

func (c *checked) add(name, password string, v Verifier) {
	mark := c.mark(name, password, v)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil || len(c.of) >= maxChecked {
		c.of = map[[sha256.Size]byte]struct{}{}
	}
	c.of[mark] = struct{}{}
}
