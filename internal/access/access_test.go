package access

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/xdg-go/scram"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// password makes what is kept of one.
func password(t *testing.T, m Mechanism, text string) string {
	t.Helper()
	v, err := NewVerifier(m, text)
	if err != nil {
		t.Fatal(err)
	}
	return v.String()
}

// office is a closed cluster: ann owns orders and is in sales, which may read visits; bob may do nothing; eve's password is out of date.
func office(t *testing.T) *internalv1.Access {
	member := func(of ...uint64) (out []*internalv1.Membership) {
		for _, id := range of {
			out = append(out, &internalv1.Membership{Role: id})
		}
		return out
	}
	return &internalv1.Access{
		Closed: true,
		Roles: []*internalv1.RoleDef{
			{Id: 100, Name: "admin", Superuser: true, Login: true, Password: password(t, SHA256, "root")},
			{Id: 101, Name: "sales", MemberOf: member(102)},
			{Id: 102, Name: "staff", MemberOf: member(101)}, // a ring must end
			{Id: 103, Name: "ann", Login: true, Password: password(t, SHA256, "päss word"), Password_512: password(t, SHA512, "päss word"), MemberOf: member(101)},
			{Id: 104, Name: "bob", Login: true, Password: password(t, SHA256, "b")},
			{Id: 105, Name: "eve", Login: true, Password: password(t, SHA256, "e"), ValidUntilUs: 1},
			{Id: 106, Name: "reader", Login: true, MemberOf: member(readAll, monitor)},
		},
		Objects: []*internalv1.ObjectAccess{
			{Class: Relation, Name: "orders", Owner: 103},
			{Class: Relation, Name: "visits", Grants: []*internalv1.Grant{{Role: 102, Privileges: uint32(Select)}}},
			{Class: Relation, Name: "news", Grants: []*internalv1.Grant{{Privileges: uint32(Select)}}},
		},
	}
}

// TestKafkaExchange logs in as older versions of librdkafka do, with their nonce twice.
func TestKafkaExchange(t *testing.T) {
	for _, m := range []Mechanism{SHA256, SHA512} {
		for _, c := range []struct {
			twice    string // in front of the nonce
			password string
			ok       bool
		}{{"", "pass", true}, {"abc", "pass", true}, {"abc", "other", false}} {
			v, err := NewVerifier(m, "pass")
			if err != nil {
				t.Fatal(err)
			}
			var asked string
			k := NewKafkaExchange(m, func(name string) (Verifier, error) { asked = name; return v, nil })
			first, err := k.Step("n,,n=a=2Cb,r=abc")
			if err != nil || asked != "a,b" {
				t.Fatal(first, asked, err)
			}
			bare := "c=biws,r=" + c.twice + strings.TrimPrefix(strings.Split(first, ",")[0], "r=")
			signed := []byte("n=a=2Cb,r=abc," + first + "," + bare)
			salted, err := pbkdf2.Key(m.hash(), c.password, v.Salt, v.Iterations, m.hash()().Size())
			if err != nil {
				t.Fatal(err)
			}
			sign := func(key, what []byte) []byte {
				mac := hmac.New(m.hash(), key)
				mac.Write(what)
				return mac.Sum(nil)
			}
			key := sign(salted, []byte("Client Key"))
			stored := m.hash()()
			stored.Write(key)
			for i, b := range sign(stored.Sum(nil), signed) {
				key[i] ^= b
			}
			last, err := k.Step(bare + ",p=" + base64.StdEncoding.EncodeToString(key))
			if want := "v=" + base64.StdEncoding.EncodeToString(sign(v.Server, signed)); (err == nil) != c.ok || k.Valid() != c.ok || c.ok && last != want {
				t.Errorf("%s %+v: %s, %v", m, c, last, err)
			}
		}
	}
	for _, bad := range []string{"", "n,,", "n,,n=a", "n,,r=a,n=b", "p=tls-unique,,n=a,r=b", "n,,n=a,r="} {
		if _, err := NewKafkaExchange(SHA256, func(string) (Verifier, error) { return Verifier{}, nil }).Step(bad); err == nil {
			t.Errorf("%q is taken", bad)
		}
	}
}

// TestValidUntil: passwords and tokens end by the cluster's clock, whatever this machine's says.
func TestValidUntil(t *testing.T) {
	now := time.Now().AddDate(-1, 0, 0)
	token := sha256.Sum256([]byte("mrt_key"))
	def := office(t)
	def.Roles[4].ValidUntilUs = now.UnixMicro() // bob's
	def.Roles[4].Tokens = []*internalv1.TokenDef{{Id: 1, Name: "key", Sha256: token[:], ValidUntilUs: now.UnixMicro()}}
	for _, c := range []struct {
		at time.Time
		ok bool
	}{{now.Add(-time.Second), true}, {now.Add(time.Second), false}} {
		l := NewLogins(func() error { return nil }, func() *Policy { return NewPolicy(def).By(func() time.Time { return c.at }) }, func(Event) {}, "folder")
		if _, err := l.Password(t.Context(), "10.0.0.1:1", "bob", "b"); (err == nil) != c.ok {
			t.Errorf("a password at %v: %v", c.at, err)
		}
		if _, err := l.Token(t.Context(), "10.0.0.2:1", "mrt_key"); (err == nil) != c.ok {
			t.Errorf("a token at %v: %v", c.at, err)
		}
	}
}

func TestPolicy(t *testing.T) {
	p := NewPolicy(office(t))
	as := func(name string) Identity { return of(p.Role(name), ByPassword, "") }
	on := func(name string) Object { return Object{Class: Relation, Name: name, Kind: "table"} }
	for _, c := range []struct {
		who  Identity
		want Privilege
		on   string
		ok   bool
	}{
		{as("admin"), All(Relation), "secrets", true},
		{as("ann"), All(Relation), "orders", true},
		{as("ann"), Select, "visits", true}, // by way of sales and staff
		{as("ann"), Select | Insert, "visits", false},
		{as("bob"), Select, "visits", false},
		{as("bob"), Select, "news", true},
		{as("bob"), Select, "orders", false},
		{as("reader"), Select, "orders", true},
		{as("reader"), Insert, "orders", false},
		{Node, Insert, "orders", true},
		{Founder(""), Insert, "orders", true},
		{Identity{}, Select, "news", false},
		{unasked("", "ann"), Select, "news", false},
	} {
		if err := p.Check(c.who, c.want, on(c.on)); (err == nil) != c.ok {
			t.Errorf("%s wants %s on %s: %v", c.who.Name, c.want, c.on, err)
		}
	}
	if err := p.Check(as("bob"), Select, on("orders")); err == nil || !strings.Contains(err.Error(), "GRANT SELECT ON orders TO bob") || fault.KindOf(err) != fault.Denied {
		t.Errorf("the refusal doesn't help: %v", err)
	}
	if p.Owns(as("ann"), on("orders")) != nil || p.Owns(as("bob"), on("orders")) == nil || p.Owns(as("reader"), on("visits")) == nil {
		t.Error("owners")
	}
	if p.Monitor(as("reader"), "x") != nil || p.Monitor(as("ann"), "x") == nil || p.Superuser(as("reader"), "x") == nil {
		t.Error("special roles")
	}
	def := office(t)
	def.Objects = append(def.Objects, &internalv1.ObjectAccess{Class: Relation, Name: "shop.news", Grants: []*internalv1.Grant{{Privileges: uint32(Select)}}},
		&internalv1.ObjectAccess{Class: Schema, Name: "shop", Grants: []*internalv1.Grant{{Role: 103, Privileges: uint32(Usage)}}})
	for _, schema := range []string{"shop", "other"} {
		p := NewPolicy(def, &internalv1.SchemaDef{Name: schema})
		for name, may := range map[string]bool{"ann": true, "bob": schema == "other", "reader": true, "admin": true} {
			if err := p.Check(as(name), Select, on("shop.news")); (err == nil) != may {
				t.Errorf("with schema %s %s reads shop.news: %v", schema, name, err)
			}
		}
	}
	if open := NewPolicy(nil); !open.Open() || open.Check(unasked("", "x"), All(Relation), on("orders")) != nil || open.Check(Identity{}, Select, on("orders")) == nil {
		t.Error("an open cluster lets all in who have an identity, and no others")
	}
}

// TestLogins: each way in, and what is said of a refused one.
func TestLogins(t *testing.T) {
	def := office(t)
	token, sum := NewToken()
	def.Roles[3].Tokens = []*internalv1.TokenDef{{Id: 7, Sha256: sum}}
	p := NewPolicy(def)
	var noted []Event
	l := NewLogins(func() error { return nil }, func() *Policy { return p }, func(e Event) { noted = append(noted, e) }, "folder")
	ctx := t.Context()
	said := map[string]bool{}
	for _, c := range []struct{ name, password string }{{"ann", "wrong"}, {"ann", ""}, {"nobody", "wrong"}, {"eve", "e"}, {"sales", ""}} {
		_, err := l.Password(ctx, "a:1", c.name, c.password)
		if err == nil {
			t.Fatalf("%s is in with %q", c.name, c.password)
		}
		said[strings.ReplaceAll(err.Error(), c.name, "X")] = true
	}
	if len(said) != 1 || len(noted) != 5 {
		t.Errorf("refusals differ, or aren't all noted: %v, %v", said, noted)
	}
	for range 2 { // the second time from memory
		if id, err := l.Password(ctx, "b:1", "ann", "päss word"); err != nil || id.Role != 103 {
			t.Errorf("ann isn't in: %v", err)
		}
	}
	id, err := l.Token(ctx, "b:1", token)
	if err != nil || id.Role != 103 || p.Standing(id) != nil {
		t.Errorf("a token: %v", err)
	}
	if id, err := l.Token(ctx, "b:1", "folder"); err != nil || !p.IsSuperuser(id) {
		t.Errorf("who reads the data folder: %v", err)
	}
	if _, err := l.Certificate(ctx, "b:1", "sales"); err == nil {
		t.Error("a group is in by a certificate")
	}
	def = office(t) // without the token
	p = NewPolicy(def)
	if p.Standing(id) == nil {
		t.Error("a dropped token still stands")
	}
}

// TestConversation logs in by SCRAM with another's client.
func TestConversation(t *testing.T) {
	p := NewPolicy(office(t))
	l := NewLogins(func() error { return nil }, func() *Policy { return p }, func(Event) {}, "")
	login := func(m Mechanism, name, password string) (Identity, error) {
		client, err := scram.HashGeneratorFcn(m.hash()).NewClient(name, password, "")
		if err != nil {
			t.Fatal(err)
		}
		talk := client.NewConversation()
		c, err := l.Converse("c:1", "", m, scram.ChannelBinding{})
		if err != nil {
			t.Fatal(err)
		}
		answer := ""
		for {
			say, err := talk.Step(answer)
			if err != nil {
				t.Fatalf("the client doesn't take %q: %v", answer, err)
			}
			var done bool
			if answer, done, err = c.Step(t.Context(), say); err != nil {
				return Identity{}, err
			}
			if done {
				if _, err := talk.Step(answer); err != nil || !talk.Valid() {
					t.Errorf("the client doesn't trust the server: %v", err)
				}
				return c.Identity(), nil
			}
		}
	}
	for _, m := range []Mechanism{SHA256, SHA512} {
		if id, err := login(m, "ann", "päss word"); err != nil || id.Role != 103 {
			t.Errorf("%s: %v", m, err)
		}
		_, wrong := login(m, "ann", "x")
		_, unknown := login(m, "bobby", "x")
		if fault.KindOf(wrong) != fault.Unauthenticated || strings.ReplaceAll(unknown.Error(), "bobby", "ann") != wrong.Error() {
			t.Errorf("%s: %v, but %v", m, wrong, unknown)
		}
	}
}

// TestVerifier: what PostgreSQL 15 stores is understood. The example is RFC 7677's.
func TestVerifier(t *testing.T) {
	v, err := derive(SHA256, "pencil", []byte{0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36, 0xfa, 0x81}, 4096)
	if err != nil {
		t.Fatal(err)
	}
	const want = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
	if v.String() != want {
		t.Errorf("%s", v)
	}
	if got, ok := ParseVerifier(want); !ok || !got.Is("pencil") || got.Is("Pencil") {
		t.Error("the stored form isn't understood")
	}
	for _, text := range []string{"", "secret", "SCRAM-SHA-256", "SCRAM-SHA-256$x:AA==$AA==:AA==", strings.Replace(want, "4096", "99999999", 1), want + "=", "SCRAM-SHA-1" + want[13:]} {
		if _, ok := ParseVerifier(text); ok {
			t.Errorf("%q is taken for a verifier", text)
		}
	}
}
