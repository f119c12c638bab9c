package kafka

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/consumers"
	"github.com/millrace/millrace/server/kafka/fetch"
	"github.com/millrace/millrace/server/kafka/group"
)

// services are the parts that serve requests. Each owns its state, and none refers to the Server. DESIGN.md has their dependencies.
type services struct {
	journal      *journal.Journal // stores the state of both coordinators
	registration *registration
	metadata     *metadataService

	produce *produceService
	fetches *fetch.Service
	offsets *offsetService
	extents *extentService

	groups       *groupCoordinator
	shares       *shareGroupService
	shareFetches *shareFetchService
	transactions *transactionCoordinator
	participant  *participant

	groupAdmin    *groupAdmin
	topicAdmin    *topicAdmin
	configAdmin   *configAdmin
	clusterAdmin  *clusterAdmin
	securityAdmin *securityAdmin
}

// newServices connects the parts. Their goroutines join tasks, and end with ctx. turns counts the server's connections.
func newServices(ctx context.Context, d Deps, view *clusterView, log *clientLog, tasks *sync.WaitGroup, turns *atomic.Uint64) *services {
	s, now := &services{}, d.Logs.Time
	proposer := &proposer{view: view, consensus: d.Consensus, audit: d.Audit}

	groupConfig, consumersConfig := group.DefaultConfig(), consumers.DefaultConfig()
	groupConfig.Time, consumersConfig.Time = now, now
	s.groups = &groupCoordinator{view: view, now: now, log: log, groupConfig: groupConfig, consumersConfig: consumersConfig}
	s.transactions = &transactionCoordinator{
		ctx: ctx, tasks: tasks, view: view, peers: d.Peers, ends: d.Ends, turns: turns, now: now, chores: d.Chores, log: log,
		producerIDs: producerIDs{proposer: proposer},
	}
	// The journal opens the coordinators' state, and they find that state in the journal, so they receive it afterwards.
	s.journal = journal.New(journal.Config{
		Self: d.Self, Logs: d.Logs, State: d.State, Changed: d.NextState, Propose: proposer.proposeOwn, Log: d.Log,
		Kinds: []journal.Kind{s.transactions.journalKind(), s.groups.journalKind()},
		Peers: d.Peers, AdoptMethod: internalv1.Transactions_Adopt_FullMethodName,
		SnapshotBytes: d.JournalBytes,
		Urgent:        true, // ticks may wait for the decision of a transaction
	})
	s.groups.journal, s.transactions.journal = s.journal, s.journal
	// A participant asks the coordinator to join, and the coordinator sends it the decision, so each needs the other.
	s.participant = &participant{
		ctx: ctx, tasks: tasks, view: view, journal: s.journal, logs: d.Logs, offsets: s.groups, peers: d.Peers, coordinator: s.transactions,
		maxBytes: d.Config.MaxTransactionBytes,
	}
	s.transactions.participant = s.participant

	s.registration = &registration{view: view, proposer: proposer, status: d.Status, address: d.Address, log: log, wanted: make(chan struct{}, 1)}
	s.metadata = &metadataService{view: view, proposer: proposer, journal: s.journal, viewTopics: d.ViewTopics, log: log}
	s.produce = &produceService{
		ctx: ctx, view: view, logs: d.Logs, appender: d.Appender, participant: s.participant, refused: d.Refused, log: log,
		checks: make(chan struct{}, max(2, runtime.GOMAXPROCS(0))),
	}
	s.fetches = fetch.New(fetch.Config{Node: fetchNode{view}, Logs: d.Logs, Policy: d.Policy, Changed: d.NextState, Fresh: d.Fresh, MemoryBytes: d.Config.AnswerBytes})
	s.offsets = &offsetService{view: view, logs: d.Logs}
	s.extents = &extentService{view: view, logs: d.Logs, peers: d.Peers}
	s.shares = &shareGroupService{view: view, proposer: proposer, groups: s.groups, queues: d.Queues, now: now}
	s.shareFetches = &shareFetchService{view: view, queues: d.Queues, memory: s.fetches}

	s.groupAdmin = &groupAdmin{view: view, journal: s.journal, peers: d.Peers, groups: s.groups, shares: s.shares, extents: s.extents}
	s.topicAdmin = &topicAdmin{view: view, proposer: proposer, logs: d.Logs, log: log}
	s.configAdmin = &configAdmin{
		view: view, proposer: proposer, log: log,
		config: d.Config, address: d.Address, tls: d.TLS, groupConfig: groupConfig, consumersConfig: consumersConfig,
	}
	s.clusterAdmin = &clusterAdmin{view: view, logs: d.Logs, consensus: d.Consensus, status: d.Status, tls: d.TLS}
	s.securityAdmin = &securityAdmin{view: view, proposer: proposer, roles: d.Roles, log: log}
	return s
}
