// Package access decides who may do what. It is the only place that does, for all protocols.
//
// A client says who it is through Logins, which gives an Identity; that goes along with what the client asks for, in its context or its session.
// Policy, made from the catalog and never changed, tells whether an Identity may have what it asks for. Who reads or writes anything for a client
// calls Policy.Check before; a context without an Identity may do nothing.
//
// Rights are PostgreSQL's: roles, which may be members of others, hold privileges on objects; an object's owner and superusers may do everything with it.
// As long as no role can log in the cluster is open: nobody is asked who he is, and everybody may do everything.
package access
