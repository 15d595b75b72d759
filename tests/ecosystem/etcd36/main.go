// Command etcd36 is the released etcd 3.6 server, as a source for migrations.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
