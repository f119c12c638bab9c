package access

import (
	"context"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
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
)

// Identity is who asks for something. The zero value may do nothing.
type Identity struct {
	Role  uint64 // id; 0 for the last two methods, and in an open cluster
	Name  string // of the role; in an open cluster as the client calls itself
	How   Method
	From  string // where the client is: its address
	token uint64 // the one that it came with
	login uint64 // after SET ROLE: the role that has logged in, if it was one
	acts  bool   // after SET ROLE: it has the rights of Role alone

	// A console login stands for the password on each request, so it ends when that password changes or expires.
	cookie   bool
	verifier string
}

// ByCookie returns the identity of a browser whose cookie for a role has been verified.
func ByCookie(r *internalv1.RoleDef, from string) Identity {
	return Identity{Role: r.Id, Name: r.Name, How: ByPassword, From: from, cookie: true, verifier: r.Password}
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
