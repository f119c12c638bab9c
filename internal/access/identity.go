package access

import (
	"context"
)

// Method is how somebody has shown who he is.
type Method uint8

const (
	Nobody        Method = iota // he hasn't; may do nothing
	Unasked                     // the cluster is open; ends with that
	ByPassword                  //
	ByToken                     //
	ByCertificate               // of a client, signed by the cluster's authority
	ByFolder                    // he can read the node's data folder: a superuser
	ByNode                      // another node, or this one itself: what it asks for was checked where a client asked for it
	ByJWT                       // with a token of an identity provider
)

// Identity is who asks for something. The zero value may do nothing.
type Identity struct {
	Role  uint64 // id; 0 for ByFolder and ByNode, and in an open cluster
	Name  string // of the role; in an open cluster as the client calls itself
	How   Method
	From  string // where the client is: its address
	token uint64 // the one that it came with
	login uint64 // after SET ROLE: the role that has logged in, if it was one
	acts  bool   // after SET ROLE: it has the rights of Role alone

	User *User // set for ByJWT

	session   *Session // of the console, or nil
	maintains bool     // see ForMaintenance
}

// ForMaintenance returns the identity for checking or rewriting a table, which would be wrong on a subset of its rows. It is exempt from FORCE ROW
// LEVEL SECURITY, and is refused wherever else policies apply.
func (id Identity) ForMaintenance() Identity {
	id.maintains = true
	return id
}

// Label names the client in the audit log and in lists: its role, followed by the user of a JWT.
func (id Identity) Label() string {
	if id.User == nil {
		return id.Name
	}
	return id.Name + " (" + printableName(id.User.Name) + ")"
}

// Admin is the name of the superuser that each cluster has from the moment when clients have to log in.
const Admin = "admin"

// Node is who asks for what a node does by itself.
var Node = Identity{Name: "millrace", How: ByNode}

// Founder is who has made the first role that can log in: he stays what he was, a superuser, until his session ends.
func Founder(from string) Identity { return Identity{Name: Admin, How: ByFolder, From: from} }

type identityKey struct{}

// With returns a context in which id asks.
func With(ctx context.Context, id Identity) context.Context {
	return context.WithValue(ctx, identityKey{}, id)
}

// WithNode returns a context for what a node does by itself.
func WithNode(ctx context.Context) context.Context { return With(ctx, Node) }

// From returns who asks; the zero Identity, which may do nothing, if that isn't known.
func From(ctx context.Context) Identity {
	id, _ := ctx.Value(identityKey{}).(Identity)
	return id
}

type clientKey struct{}

// ForClient returns a context that remembers the client for which the node acts, even after WithNode.
func ForClient(ctx context.Context, id Identity) context.Context {
	return context.WithValue(ctx, clientKey{}, id)
}

// Client returns the identity given to ForClient, or else otherwise.
func Client(ctx context.Context, otherwise Identity) Identity {
	if id, ok := ctx.Value(clientKey{}).(Identity); ok {
		return id
	}
	return otherwise
}

// Key is equal for all requests of one user. Identities cannot be compared for that, because they have pointers and the client's address.
type Key struct {
	Role uint64

	identity Identity
	provider uint64
	claims   string // users who share a role can see different rows
}

// Key returns the identity's key.
func (id Identity) Key() Key {
	key := Key{Role: id.Role}
	if id.User != nil {
		key.provider, key.claims = id.User.Provider, string(id.User.Claims)
	}
	id.From, id.User, id.session = "", nil, nil
	key.identity = id
	return key
}
