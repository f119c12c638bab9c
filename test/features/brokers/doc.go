// Package brokers tests the connectors for message brokers from outside: the real binary runs against real servers, through a proxy that injects faults.
//
// One oracle serves all connectors. Each broker contributes an endpoint, which reaches the server with its own client and not through Millrace. The oracle
// writes seeded random rows into sources and sinks while it kills both sides, pauses, cuts connections and loses replies, and then compares both sides with
// its model. Afterwards it tampers with the brokers to show that the comparison can fail, and recreates and trims topics, which must stop a source.
package brokers
