package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/millrace/millrace/test/oracles/clients/driver"
)

func admin(do func(*kadm.Client) (any, error)) (any, error) {
	c, err := connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return do(kadm.NewClient(c))
}

func create(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		configs := map[string]*string{}
		for name, value := range r.Configs {
			configs[name] = &value
		}
		_, err := a.CreateTopic(ctx, r.Partitions, -1, configs, r.Topic)
		return nil, err
	})
}

func grow(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		answer, err := a.UpdatePartitions(ctx, int(r.Partitions), r.Topic)
		if err == nil {
			err = answer.Error()
		}
		return nil, err
	})
}

func partitions(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		topics, err := a.ListTopics(ctx, r.Topic)
		return map[string]any{"partitions": len(topics[r.Topic].Partitions)}, err
	})
}

func configure(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		var changes []kadm.AlterConfig
		for name, value := range r.Configs {
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value})
		}
		answer, err := a.AlterTopicConfigs(ctx, changes, r.Topic)
		if err == nil {
			err = answer[0].Err
		}
		return nil, err
	})
}

func configs(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		answer, err := a.DescribeTopicConfigs(ctx, r.Topic)
		if err == nil {
			err = answer[0].Err
		}
		if err != nil {
			return nil, err
		}
		configs := map[string]string{}
		for _, c := range answer[0].Configs {
			configs[c.Key] = c.MaybeValue()
		}
		return map[string]any{"configs": configs}, nil
	})
}

func groups(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		groups, err := a.ListGroups(ctx)
		return map[string]any{"groups": groups.Groups()}, err
	})
}

func remove(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		_, err := a.DeleteTopic(ctx, r.Topic)
		return nil, err
	})
}

func lag(ctx context.Context, r driver.Request) (any, error) {
	return admin(func(a *kadm.Client) (any, error) {
		groups, err := a.Lag(ctx, r.Group)
		if err == nil {
			err = groups.Error()
		}
		return map[string]any{"lag": groups[r.Group].Lag.Total()}, err
	})
}
