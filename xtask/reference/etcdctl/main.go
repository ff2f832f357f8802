// Command etcdctl is the upstream etcd 3.7.4 CLI. It must behave the same against Quorate as against etcd.
package main

import "go.etcd.io/etcd/etcdctl/v3/ctlv3"

func main() { ctlv3.MustStart() }
