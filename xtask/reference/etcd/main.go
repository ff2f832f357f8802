// Command etcd is the upstream etcd 3.7.4 server. Tests compare Quorate against it.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
