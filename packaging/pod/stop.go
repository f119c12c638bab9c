package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

const (
	sparedWithin = 5 * time.Minute // how long a restart waits for replicas elsewhere; then it goes on, as it may be what mends them
	mostErrors   = 10              // in a row: a cluster that doesn't answer has nothing to wait for
)

// stop prepares the node for SIGTERM, which hands its primaries over.
func (p *pod) stop(ctx context.Context) error {
	replicas, gone, err := p.api.replicas(ctx, p.set)
	switch {
	case err != nil:
		log.Printf("treating this as a restart: %v", err)
	case gone || replicas == 0: // all stop, and their volumes stay
		return nil
	case p.ordinal >= replicas:
		return p.leave(ctx)
	}
	return p.awaitSpared(ctx)
}

// leave moves everything off the node and takes it out of the cluster, which ends it.
func (p *pod) leave(ctx context.Context) error {
	log.Printf("the StatefulSet is scaling down: draining %s", p.name)
	if _, err := p.millrace(ctx, p.cluster("drain", p.name)...); err != nil {
		return fmt.Errorf("draining %s: %w", p.name, err)
	}
	// Before the removal, since that ends this program too, with its container.
	if err := writeDurably(p.left(), ""); err != nil {
		return err
	}
	if _, err := p.millrace(ctx, p.cluster("remove", p.name)...); err != nil {
		return fmt.Errorf("removing %s: %w", p.name, err)
	}
	return nil
}

// cluster is a command to the node of this pod, as the superuser that whoever can read its folder is.
func (p *pod) cluster(args ...string) []string {
	return append(append([]string{"cluster"}, args...), "--data", p.data())
}

// status is what is needed of `millrace cluster status --json`.
type status struct {
	Nodes []struct {
		Name  string `json:"name"`
		State string `json:"state"`
	} `json:"nodes"`
	Partitions []struct {
		ID       uint32   `json:"id"`
		Replicas []string `json:"replicas"`
		InSync   []string `json:"in_sync"`
	} `json:"partitions"`
}

// behind names a replica that isn't in sync although its node lives: the pod that was restarted before this one, mostly.
func (s *status) behind() string {
	for _, n := range s.Nodes {
		for _, p := range s.Partitions {
			if n.State == "alive" && slices.Contains(p.Replicas, n.Name) && !slices.Contains(p.InSync, n.Name) {
				return fmt.Sprintf("partition %d on %s", p.ID, n.Name)
			}
		}
	}
	return ""
}

// awaitSpared waits until the others have all that this node has, so that pods that are restarted one after the other never leave a
// partition with too few replicas.
func (p *pod) awaitSpared(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sparedWithin)
	defer cancel()
	said, failed := "", 0
	for {
		var s status
		text, err := p.millrace(ctx, p.cluster("status", "--json")...)
		if err == nil {
			err = json.Unmarshal(text, &s)
		}
		behind := s.behind()
		switch {
		case err != nil:
			if failed++; failed == mostErrors {
				log.Printf("could not get the cluster's state; stopping anyway: %v", err)
				return nil
			}
		case behind == "":
			return nil
		default:
			failed = 0
			if behind != said {
				log.Printf("waiting for %s, which is not in sync yet", behind)
				said = behind
			}
		}
		if retry.Pause(ctx, p.askEvery) != nil {
			log.Printf("%s is still not in sync after %v; stopping anyway", said, sparedWithin)
			return nil
		}
	}
}
