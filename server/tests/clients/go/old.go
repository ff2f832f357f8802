//go:build old

package main

// Replaces new.go for clientv3 3.5, which runs only the checks that both versions support.

import clientv3 "go.etcd.io/etcd/client/v3"

var newChecks []check

// observed normalizes the result of Election.Observe, which has a different type in clientv3 3.7.
func observed(answer clientv3.GetResponse) *clientv3.GetResponse { return &answer }
